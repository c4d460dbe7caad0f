//! The data that a read looks for. It skips the shards that have none of it (decision 0125).

use std::hash::{DefaultHasher, Hash, Hasher};

use tributary_query::source::{Aggregation, Grouping};
use tributary_store::{NameFilter, TenantContent, TimeRange};

use crate::reading::Sources;
use crate::selector::Selector;

#[derive(Clone, Copy)]
pub(crate) struct Wanted<'a> {
    pub(crate) selector: &'a Selector,
    pub(crate) sources: Sources,
    pub(crate) range: TimeRange,
    /// The aggregation that the shards compute. Only with one is a heavy read shared with the other
    /// cores, since sending all series would cost as much as reading them.
    pub(crate) aggregation: Option<&'a Aggregation>,
}

impl<'a> Wanted<'a> {
    /// A read without an aggregation.
    pub(crate) fn new(selector: &'a Selector, sources: Sources, range: TimeRange) -> Self {
        Wanted { selector, sources, range, aggregation: None }
    }

    /// Returns the test of whether a shard has to be read.
    pub(super) fn test(&self) -> impl Fn(&TenantContent) -> bool + use<> {
        let name = self.selector.exact_name().filter(|name| !name.is_empty());
        let name = name.map(|name| NameFilter::for_name(name.as_bytes()));
        let Wanted { sources, range, .. } = *self;
        move |content| {
            (sources.span_metrics && content.has_groups)
                || (sources.otlp_deltas && content.has_otlp_counters)
                || (sources.stored
                    && name.is_none_or(|name| content.may_have_metric(name, range.from)))
        }
    }

    /// The hash by which a repeated aggregation is recognised. It does not depend on the time, and
    /// is equal for ranges of about the same length. `None` without an aggregation.
    pub(super) fn aggregation_key(&self, tenant: &impl Hash) -> Option<u64> {
        let (Grouping::By(labels) | Grouping::Without(labels)) = &self.aggregation?.grouping;
        let mut hasher = DefaultHasher::new();
        for matcher in &self.selector.matchers {
            (matcher.name(), matcher.value()).hash(&mut hasher);
        }
        let length = self.range.to.abs_diff(self.range.from);
        (tenant, labels, length.as_ms().checked_ilog2()).hash(&mut hasher);
        Some(hasher.finish())
    }
}
