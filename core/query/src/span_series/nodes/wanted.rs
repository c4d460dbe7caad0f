//! Decides which shards a read skips, because they have nothing for it (decision 0125).

use tributary_model::Naming;
use tributary_store::{NameFilter, TenantContent};

use crate::source::Selection;
use crate::span_series::selects_span_metrics;
use crate::span_series::sums::exact_name;

/// The data that a read looks for.
#[derive(Clone, Copy)]
pub(in crate::span_series) enum Wanted {
    /// Any data of the tenant.
    Anything,
    /// The deltas of spans and of OTLP metrics.
    Deltas,
    /// The stored series that the selection matches.
    Stored,
    /// The stored series and the deltas that the selection matches.
    Series,
}

impl Wanted {
    /// Returns the test of whether a shard has to be read.
    pub(super) fn test(
        self,
        selection: &Selection,
        naming: &Naming,
    ) -> impl Fn(&TenantContent) -> bool + use<> {
        let name = exact_name(&selection.matchers).filter(|name| !name.is_empty());
        let name = name.map(|name| NameFilter::for_name(name.as_bytes()));
        let start = selection.start;
        let selects_spans =
            matches!(self, Wanted::Series) && selects_span_metrics(&selection.matchers, naming);
        move |content| {
            let has_stored = || name.is_none_or(|name| content.may_have_metric(name, start));
            match self {
                Wanted::Anything => true,
                Wanted::Deltas => content.has_groups,
                Wanted::Stored => has_stored(),
                Wanted::Series if selects_spans => content.has_groups || has_stored(),
                Wanted::Series => content.has_otlp_counters || has_stored(),
            }
        }
    }
}
