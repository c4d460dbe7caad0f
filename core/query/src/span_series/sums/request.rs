//! What the shards are asked to add up. The core that runs the query decides it, so that all cores
//! compute their parts alike.

use tributary_model::{Family, METRIC_NAME, Metric};
use tributary_selection::MatchOp;
use tributary_store::RetentionCutoffs;
use tributary_time::{Millis, Timestamp};

use super::deleted::DeletedServices;
use crate::eval::KeyOf;
use crate::source::AggregateRequest;
use crate::span_series::reading::Reading;

#[derive(Clone, Debug)]
pub(in crate::span_series) struct SumsRequest {
    pub(in crate::span_series) aggregate: AggregateRequest,
    pub(in crate::span_series) reading: Reading,
    /// The latest cutoffs of all shards, which decide where ranges begin and end.
    pub(in crate::span_series) cutoffs: RetentionCutoffs,
    pub(in crate::span_series) target: Target,
    pub(in crate::span_series) content: Content,
    pub(in crate::span_series) origin: Origin,
    /// Further ranges that end at the only evaluation time, each shorter than the one before. They
    /// are added up like further steps.
    pub(in crate::span_series) shorter_ranges: Vec<Millis>,
}

/// The kind of groups that a request reads, as far as its matchers select them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::span_series) enum Target {
    /// The groups of the span metric whose exact name is among the matchers.
    Named,
    /// The sums of attributes, whose names tenants choose.
    AttributeSums,
    /// The counters of OTLP metrics with delta temporality, and the parts of their histograms.
    OtlpDeltas,
}

/// The parts of the windows that are added up.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::span_series) enum Content {
    /// The values of the metric. For `_bucket`, these are all classic buckets.
    Values,
    FineBuckets,
    /// The fine buckets, the calls, the spans that were seen, and the sum.
    Histograms,
}

#[derive(Clone, Debug, PartialEq)]
pub(in crate::span_series) enum Origin {
    LabelSets,
    /// Aggregates, but label sets for the services and periods that these deletes have touched.
    Aggregates(Vec<DeletedServices>),
}

impl SumsRequest {
    /// The evaluation time and the length of the range of each step.
    pub(super) fn ranges(&self) -> impl Iterator<Item = (Timestamp, Millis)> {
        let AggregateRequest { steps, function, .. } = &self.aggregate;
        let shorter = self.shorter_ranges.iter().map(|range| (steps.start, *range));
        steps.iter().map(|time| (time, function.range())).chain(shorter)
    }

    pub(super) fn steps(&self) -> usize {
        self.aggregate.steps.count() + self.shorter_ranges.len()
    }

    /// The family and the metric of [`Target::Named`].
    pub(super) fn named(&self) -> Option<(Family, Metric)> {
        if self.target != Target::Named {
            return None;
        }
        let mut matchers = self.aggregate.matchers.iter();
        let name = matchers.find(|one| one.name() == METRIC_NAME && one.op() == MatchOp::Equal)?;
        self.reading.naming.parse(name.value())
    }

    /// Whether `Reading::first_counted` applies: to the spans at a cutover, and to one sum of
    /// tokens at a change of prices.
    pub(super) fn has_first_counted_time(&self) -> bool {
        match self.target {
            Target::AttributeSums => super::exact_name(&self.aggregate.matchers).is_some(),
            _ => matches!(self.named(), Some((Family::Spans, _))),
        }
    }

    pub(super) fn metric(&self) -> Metric {
        self.named().map_or(Metric::Total, |(_, metric)| metric)
    }

    /// The labels that outputs keep. `None` if each group is an output of its own.
    pub(super) fn grouping(&self) -> Option<KeyOf<'_>> {
        self.aggregate.aggregation.as_ref().map(|aggregation| KeyOf::from(&aggregation.grouping))
    }

    /// Whether outputs have the name of their metric. `rate` drops it before an aggregation could
    /// keep it.
    pub(super) fn keeps_name(&self) -> bool {
        let is_latest = self.aggregate.function.is_latest();
        self.grouping().is_none_or(|grouping| is_latest && grouping.keeps(METRIC_NAME))
    }
}
