//! Tells a reader what a tenant has in a shard, and what has changed in its past, without a search.

use tributary_model::{METRIC_NAME, SeriesId, Tenant};
use tributary_selection::{MatchOp, Matcher};
use tributary_time::Timestamp;

use crate::definition::SeriesRef;
use crate::delete::TimeRange;
use crate::late_periods::{LATE_BATCH, LateKind, LatePeriod, LatePeriods};
use crate::run::SeriesKind;
use crate::shard::model::contents::{NameFilter, TenantContent, TenantSummary};
use crate::shard::model::view::View;

/// The maximum number of series that are read from the index of a tenant's last days to learn its
/// metric names. A tenant with more is assumed to have every metric.
const MAX_READ_SERIES: u64 = 4096;

impl View {
    /// Returns a summary of what the tenant has in this shard, or `None` if it has nothing. The
    /// first call after the shard was opened may read the index.
    pub async fn tenant_content(&self, tenant: &Tenant) -> Option<TenantContent> {
        let TenantSummary { content, lacks_old_metrics, .. } = self.contents.get(tenant)?;
        if !lacks_old_metrics {
            return Some(content);
        }
        match Box::pin(self.metrics_after(tenant, content.metrics_from)).await {
            Ok(old) => Some(self.contents.add_old_metrics(tenant, old)),
            // The content claims every metric, so the search meets that error too.
            Err(_) => Some(TenantContent { metrics: NameFilter::FULL, ..content }),
        }
    }

    /// The periods for which the tenant's data has arrived late, in the order of their revisions.
    pub fn late_periods(&self, tenant: &Tenant) -> &[LatePeriod] {
        self.late_periods.get(tenant).map_or(&[], LatePeriods::as_slice)
    }

    /// A number that changes when a delete changes the tenant's past, or spans that are more than
    /// [`LATE_BATCH`] late.
    pub fn history_revision(&self, tenant: &Tenant) -> u64 {
        let mut periods = self.late_periods(tenant).iter();
        let late = periods.rfind(|late| late.kind == LateKind::Spans && late.delay > LATE_BATCH);
        let revision = late.map_or(0, |late| late.revision.as_ms() as u64);
        revision.wrapping_add(self.deletes.last_entry(tenant))
    }

    /// The ranges in which clients have deleted a recorded series.
    pub fn deleted_ranges(&self, tenant: &Tenant, series: SeriesId) -> Vec<TimeRange> {
        self.deletes.for_series(tenant, SeriesRef::Series(series)).ranges_of_results().collect()
    }

    async fn metrics_after(
        &self,
        tenant: &Tenant,
        from: Timestamp,
    ) -> tributary_disk::Result<NameFilter> {
        let days =
            self.retained_days(tenant, SeriesKind::Series, TimeRange { from, to: Timestamp::MAX });
        let parts = days
            .iter()
            .flat_map(|days| self.catalogue.index_parts(tenant, SeriesKind::Series, days));
        if parts.map(|part| part.entries).sum::<u64>() > MAX_READ_SERIES {
            return Ok(NameFilter::FULL);
        }
        let has_name = Matcher::new(METRIC_NAME, MatchOp::NotEqual, "").expect("it is no pattern");
        let mut metrics = NameFilter::default();
        for labels in self.find_series(tenant, &[&has_name], from, Timestamp::MAX).await?.values() {
            let name = labels.get(METRIC_NAME).unwrap_or_default();
            metrics.add(NameFilter::for_name(name.as_bytes()));
        }
        Ok(metrics)
    }
}
