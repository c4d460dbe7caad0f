//! The request for sums of deltas. The core that runs the query builds it, so that all cores
//! compute their partial results with the same parameters.

use tributary_model::{Family, METRIC_NAME, Metric};
use tributary_query::source::Grouping;
use tributary_store::RetentionCutoffs;
use tributary_time::{Millis, Timestamp};

use super::deleted::DeletedServices;
use crate::reading::Reading;
use crate::selector::requested_series::named_metric;
use crate::span_source::AggregateRequest;

#[derive(Clone, Debug)]
pub(crate) struct SumsRequest {
    pub(crate) aggregate: AggregateRequest,
    pub(crate) reading: Reading,
    /// The latest retention cutoffs of all shards. They determine the width of the windows at each
    /// time, and so where ranges begin and end.
    pub(crate) cutoffs: RetentionCutoffs,
    pub(crate) target: Target,
    pub(crate) content: Content,
    pub(crate) origin: Origin,
    /// Additional ranges that end at the request's only evaluation time, in descending order of
    /// length. Each is computed as one more step.
    pub(crate) shorter_ranges: Vec<Millis>,
}

/// The kind of groups that a request reads. Its matchers select among them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Target {
    /// The groups of the span metric whose exact name is among the matchers.
    Named,
    /// The sums of attributes, whose names tenants choose.
    AttributeSums,
    /// The counters of OTLP metrics with delta temporality, and the parts of their histograms.
    OtlpDeltas,
}

/// The parts of the windows that are added up.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Content {
    /// The values of the metric. For `_bucket`, these are all classic buckets.
    Values,
    FineBuckets,
    /// The fine buckets, the calls, the spans that were seen, and the sum.
    Histograms,
}

/// The groups from which the sums are read.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Origin {
    LabelSets,
    /// The aggregates by service. For the services and periods that these deletes affect, label
    /// sets are read instead.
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
        named_metric(&self.aggregate.matchers, &self.reading.naming)
    }

    pub(super) fn metric(&self) -> Metric {
        self.named().map_or(Metric::Total, |(_, metric)| metric)
    }

    /// The labels that outputs keep. `None` if each group is an output of its own.
    pub(super) fn grouping(&self) -> Option<&Grouping> {
        self.aggregate.aggregation.as_ref().map(|aggregation| &aggregation.grouping)
    }

    /// Whether outputs keep their metric name. `rate` and `increase` drop it before an aggregation
    /// could group by it.
    pub(super) fn keeps_name(&self) -> bool {
        let is_latest = self.aggregate.function.is_latest();
        self.grouping().is_none_or(|grouping| is_latest && grouping.keeps(METRIC_NAME))
    }
}
