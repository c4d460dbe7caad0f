//! Tells a query what a tenant has in a shard, before it searches there.

use tributary_model::{METRIC_NAME, Tenant};
use tributary_selection::{MatchOp, Matcher};
use tributary_time::Timestamp;

use crate::delete::TimeRange;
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

    /// A number that grows when a late batch or a delete changes the tenant's past. It begins at 0
    /// when the shard is opened.
    pub fn history_revision(&self, tenant: &Tenant) -> u64 {
        // All views share the summary, so it may know of an entry that this view lacks.
        self.contents.get(tenant).map_or(0, |summary| summary.history_changed_by.min(self.applied))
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
