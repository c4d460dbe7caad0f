//! Reads the exemplars from which the service names of addresses are learned. It first reads the
//! end of the time range for all addresses, and then some earlier hours for those that still have
//! no name.

use std::ops::Range;

use tributary_model::{Family, METRIC_NAME, Metric, Naming, PEER, PEER_KIND, Tenant};
use tributary_query::Steps;
use tributary_query::source::{
    AggregateOp, Aggregation, ExemplarSet, Grouping, Selection, SourceError,
};
use tributary_selection::{MatchOp, Matcher};
use tributary_time::{Millis, Timestamp};

use super::Callees;
use super::unnamed::UnnamedAddresses;
use crate::span_source::{AggregateRequest, SampleFunction, SpanSource};

/// The longest time range in which the service names of addresses are looked up. If a range is
/// longer, only its end is searched.
const MAX_RANGE: Millis = Millis::from_days(14);
/// The maximum number of earlier hours whose exemplars one search reads.
const MAX_EARLIER_HOURS: usize = 12;
/// The maximum number of steps in the query that finds the hours in which each address had calls.
const MAX_STEPS: i64 = 48;
/// The maximum number of addresses in one matcher. With more, the exemplars of all addresses are
/// read.
const MAX_LISTED: usize = 500;

pub(super) struct Search<'a> {
    pub(super) source: &'a dyn SpanSource,
    pub(super) tenant: &'a Tenant,
    pub(super) naming: &'a Naming,
}

impl Search<'_> {
    /// Learns the names of the addresses that were called in a time range, and adds them to
    /// `callees`. After an error, `callees` has what was learned until then.
    pub(super) async fn run(
        &self,
        range: Range<Timestamp>,
        callees: &mut Callees,
    ) -> Result<(), SourceError> {
        let recent_start = start_of_hour(range.end.saturating_sub(Millis::HOUR));
        let recent = self.exemplars(recent_start..range.end, None).await?;
        callees.learn(&recent, self.naming);
        let mut unnamed = UnnamedAddresses::default();
        for address in recent.series.iter().filter_map(|series| series.labels.get(PEER)) {
            if !callees.is_named(address) {
                unnamed.add(address, [recent_start.saturating_sub(Millis::HOUR)]);
            }
        }
        drop(recent);
        let start = range.start.max(range.end.saturating_sub(MAX_RANGE));
        if start < recent_start {
            self.add_earlier_addresses(start..recent_start, &mut unnamed).await?;
        }
        for _ in 0..MAX_EARLIER_HOURS {
            let next = unnamed.next_hour(|address| callees.is_named(address));
            let Some((hour, addresses)) = next else { break };
            let found = self.exemplars(hour..hour + Millis::HOUR, any_of(&addresses)).await?;
            callees.learn(&found, self.naming);
        }
        Ok(())
    }

    pub(super) async fn exemplars(
        &self,
        Range { start, end }: Range<Timestamp>,
        addresses: Option<Matcher>,
    ) -> Result<ExemplarSet, SourceError> {
        let matchers = addresses.into_iter().collect();
        let selection = Selection { tenant: self.tenant.clone(), matchers, start, end };
        self.source.call_exemplars(&selection).await
    }

    /// Adds to `unnamed` the addresses that had calls in a range, which ends on a full hour. The
    /// hour before the range is read too, for pods that ended right after its start.
    async fn add_earlier_addresses(
        &self,
        range: Range<Timestamp>,
        unnamed: &mut UnnamedAddresses,
    ) -> Result<(), SourceError> {
        let hours = (range.end - start_of_hour(range.start)) / Millis::HOUR + 1;
        let hours_per_step = (hours + MAX_STEPS - 1) / MAX_STEPS;
        let count = (hours + hours_per_step - 1) / hours_per_step;
        let step = hours_per_step * Millis::HOUR;
        let steps = Steps { start: range.end - (count - 1) * step, end: range.end, step };
        let calls = self.naming.metric(&Family::Dependencies, Metric::Calls);
        let matchers = vec![Matcher::equal(METRIC_NAME, calls), Matcher::equal(PEER_KIND, "")];
        let grouping = Grouping::By(vec![PEER.into()]);
        let request = AggregateRequest {
            tenant: self.tenant.clone(),
            matchers,
            steps,
            offset: Millis::ZERO,
            function: SampleFunction::Increase { range: step },
            aggregation: Some(Aggregation { op: AggregateOp::Sum, grouping }),
            only_complete: false,
        };
        let found = self.source.aggregate(&request).await?;
        let first = request.steps.start;
        let middle_hour = |at: i64| start_of_hour(first + at * step - step / 2);
        for (labels, calls) in found.labels.iter().zip(found.values.chunks(count as usize)) {
            let active = (0..count).zip(calls).filter(|(_, calls)| **calls > 0.0);
            if let Some(address) = labels.get(PEER) {
                unnamed.add(address, active.map(|(at, _)| middle_hour(at)));
            }
        }
        Ok(())
    }
}

/// Rounds a time down to the start of its hour. The search goes by hours, since the exemplars of a
/// group are stored by the hour.
fn start_of_hour(time: Timestamp) -> Timestamp {
    time.saturating_sub(time.offset_in(Millis::HOUR))
}

/// Returns a matcher for the `peer` label that matches any of the addresses, or `None` if there are
/// too many for one matcher.
pub(super) fn any_of(addresses: &[String]) -> Option<Matcher> {
    if addresses.len() > MAX_LISTED {
        return None;
    }
    let escaped: Vec<_> = addresses.iter().map(|address| regex_syntax::escape(address)).collect();
    Matcher::new(PEER, MatchOp::Regex, escaped.join("|")).ok()
}
