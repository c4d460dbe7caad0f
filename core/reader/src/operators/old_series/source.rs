//! The old series that one selector reads, and where each of them ends.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use tributary_model::Labels;
use tributary_time::Timestamp;

use super::conversion::Conversion;
use crate::migration::increases::OldCounters;
use crate::migration::old_metrics::OldMetrics;
use crate::migration::service::Service;
use crate::migration::subject::OldMetric;

/// The time at which the old series of each service end.
pub(crate) type Ends = BTreeMap<Service, Timestamp>;

#[derive(Clone)]
pub(crate) struct OldSource {
    pub(crate) conversion: Conversion,
    /// All that the tenant has on the days of the query.
    pub(crate) found: Arc<OldMetrics>,
    /// The metrics that are read, the preferred one first.
    pub(crate) metrics: Vec<OldMetric>,
    /// The selected services whose old series count in the query. A service whose spans have not
    /// taken over has the greatest time.
    pub(crate) ends: Ends,
}

impl OldSource {
    /// The service of an old series, if it is among the selected ones.
    pub(super) fn service(&self, labels: &Labels) -> Option<&Service> {
        let service = Service::from_labels(labels, self.conversion.subject)?;
        let listed = service.replaced(&self.found.services).into_iter().next()?;
        self.ends.contains_key(listed).then_some(listed)
    }

    /// The series of one metric that some services have, added up by `kept`.
    pub(super) fn counters<'a>(
        &'a self,
        metric: &'a OldMetric,
        services: impl Iterator<Item = &'a Service>,
        kept: Option<&'a [String]>,
    ) -> OldCounters<'a> {
        let names: BTreeSet<_> = services.map(|service| &*service.name).collect();
        OldCounters {
            subject: self.conversion.subject,
            name: &metric.name,
            spellings: self.found.spellings_for(&names),
            matchers: self.conversion.unconverted_matchers(),
            kept,
        }
    }
}
