//! Applies the policies of a tenant to the spans of a request.

use std::collections::BTreeMap;

use tributary_model::{Duration, Limit, Signal, TailSampling, Threshold};
use tributary_receivers::IngestError;
use tributary_time::Timestamp;

use super::record::{Decision, Summary, hash};
use crate::message::filter::Filter;
use crate::message::span::each_span;

pub(crate) struct Policies {
    pub(crate) config: TailSampling,
    /// The policies that have conditions, by ascending threshold.
    conditional: Vec<Policy>,
    baseline: Threshold,
    spans_per_second: u64,
}

struct Policy {
    threshold: Threshold,
    needs_error: bool,
    slower_than_ns: Option<u64>,
    filter: Filter,
}

impl Policies {
    pub(crate) fn new(config: TailSampling) -> Self {
        let mut conditional = Vec::new();
        let mut baseline = Threshold::NEVER;
        let mut spans_per_second = 0;
        for policy in &config.policies {
            let threshold = policy
                .keep
                .map_or(Threshold::NEVER, |keep| Threshold::from_probability(keep.probability()));
            if policy.has_conditions() {
                conditional.push(Policy {
                    threshold,
                    needs_error: policy.errors.is_some(),
                    slower_than_ns: policy.slower_than.map(Duration::as_ns),
                    // The cores have checked the expressions. If this build disagrees, it had
                    // better keep too much.
                    filter: Filter::from_policy(policy).unwrap_or_default(),
                });
            } else {
                baseline = threshold;
                spans_per_second = policy.spans_per_second.unwrap_or(0);
            }
        }
        conditional.sort_by_key(|policy| policy.threshold);
        Policies { config, conditional, baseline, spans_per_second }
    }

    /// The threshold of the traces that match no condition, when all edges together receive `rate`
    /// spans per second.
    pub(crate) fn threshold_at(&self, rate: f64) -> Threshold {
        self.baseline.min(Threshold::from_probability(self.spans_per_second as f64 / rate.max(1.0)))
    }

    /// Applies the sampling policies to the spans of a request, and returns which traces are kept.
    /// `rate` is the spans per second of all edges.
    ///
    /// The threshold that follows from a `spans_per_second` budget differs between edges and over
    /// time. So it is not part of the baseline, which all edges compute alike: each trace that
    /// passes only this threshold gets a decision, which is shared with the other edges.
    pub(crate) fn apply(
        &self,
        request: &[u8],
        rate: f64,
        time: Timestamp,
    ) -> Result<Summary, IngestError> {
        let usual = self.threshold_at(rate);
        let baseline = self.baseline;
        let mut decisions = BTreeMap::new();
        let mut traces = Vec::new();
        let filters = |resource: &[u8]| {
            self.conditional
                .iter()
                .map(|policy| policy.filter.for_resource(resource))
                .collect::<Vec<_>>()
        };
        each_span(request, filters, |filters, span| {
            let randomness = span.randomness();
            let candidates = self.conditional.iter().zip(filters);
            let matched = candidates
                .take_while(|(policy, _)| policy.threshold.keeps(randomness))
                .find(|(policy, filter)| {
                    policy.slower_than_ns.is_none_or(|bound_ns| span.duration_ns() > bound_ns)
                        && (!policy.needs_error || span.has_failed())
                        && filter.matches(Signal::Traces, span.encoded)
                });
            let threshold = matched.map_or(usual, |(policy, _)| usual.min(policy.threshold));
            if threshold < baseline
                && threshold.keeps(randomness)
                && decisions.len() <= Limit::SAMPLED_TRACES.allowed
            {
                let lowest = decisions.entry(span.trace).or_insert(threshold);
                *lowest = threshold.min(*lowest);
            }
            if !baseline.keeps(randomness) && traces.last() != Some(&hash(span.trace)) {
                traces.push(hash(span.trace));
            }
        })
        .map_err(|error| {
            IngestError::BadData(format!("the request is not valid protobuf: {error}"))
        })?;
        Limit::SAMPLED_TRACES
            .check(decisions.len())
            .map_err(|error| IngestError::TooLarge(format!("{error}: split the request")))?;
        traces.sort_unstable();
        traces.dedup();
        let decisions =
            decisions.into_iter().map(|(trace, threshold)| Decision { trace, threshold }).collect();
        Ok(Summary { is_own: true, time, baseline, decisions, traces })
    }
}
