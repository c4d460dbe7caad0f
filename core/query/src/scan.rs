//! A request for the pushdown of a function of stored samples, with its aggregation.

use tributary_model::Tenant;
use tributary_store::Matcher;

use crate::plan::RangeFunction;
use crate::source::{Aggregation, Selection};
use crate::steps::{Steps, TimeMs};

/// A request for what a query computes from the stored samples of one selector, with Prometheus's
/// semantics: a function of each series, and an aggregation over the series.
#[derive(Clone, Debug)]
pub struct SamplesRequest {
    pub tenant: Tenant,
    pub matchers: Vec<Matcher>,
    pub(crate) steps: Steps,
    /// How far the evaluation times are moved back.
    pub(crate) offset: TimeMs,
    /// The length of the selector's range, or the lookback of an instant selector.
    pub(crate) range_ms: TimeMs,
    /// It takes no scalar. `None` stands for an instant selector.
    pub(crate) function: Option<RangeFunction>,
    /// `None` returns the result for each series.
    pub(crate) aggregation: Option<Aggregation>,
}

impl SamplesRequest {
    /// The samples that the request reads.
    pub(crate) fn selection(&self) -> Selection {
        Selection {
            tenant: self.tenant.clone(),
            matchers: self.matchers.clone(),
            start: self.steps.start - self.offset - self.range_ms,
            end: self.steps.last() - self.offset,
        }
    }

    /// Whether the function removes the metric name.
    pub(crate) fn drops_name(&self) -> bool {
        self.function.is_some_and(|function| !function.keeps_name())
    }
}
