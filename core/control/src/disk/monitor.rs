//! Applies the measurements of a core's disk, and keeps its forecast up to date.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::sleep;
use tracing::{debug, info, warn};
use tributary_admin_proto::DiskStatus;
use tributary_raft::Cluster;
use tributary_runtime::{Metric, metric_specs};
use tributary_store::DayBytes;
use tributary_time::Millis;

use super::forecast::{Forecast, TenantData, forecast};
use super::overhead::Overhead;
use super::space::DiskSpace;

metric_specs! {
    /// The [forecast](../guides/operations.md#tributarydiskfillingup) of the time until the core's
    /// disk is nearly full, in whole days. It is absent if retention frees space in time, and
    /// during the first day of data.
    Gauge "tributary_store_disk_remaining_seconds" => REMAINING;
}

const FORECAST_EVERY: Duration = Duration::from_secs(60);
const NEARLY_FULL: &str = "the disk is nearly full. If that is true for most replicas of a shard, the shard refuses writes and the edges buffer their counts. \
    Queries still work, and writes continue once there is space: enlarge the disk, add cores, delete data or shorten the retention";

pub struct DiskMonitor {
    cluster: Cluster,
    /// The latest measurement of the disk. `None` before the first.
    space: Mutex<Option<DiskSpace>>,
    forecast: Mutex<Forecast>,
}

impl DiskMonitor {
    pub(crate) fn new(cluster: Cluster) -> Self {
        DiskMonitor { cluster, space: Mutex::default(), forecast: Mutex::default() }
    }

    /// Takes a measurement, and tells the other cores whether the disk is nearly full.
    pub fn observe(&self, space: DiskSpace) {
        let earlier = self.space.lock().replace(space);
        match (earlier.is_some_and(DiskSpace::is_nearly_full), space.is_nearly_full()) {
            (false, true) => warn!(free_bytes = space.free_bytes, "{NEARLY_FULL}"),
            (true, false) => {
                info!("the disk has free space again");
                *self.forecast.lock() = Forecast::Unknown;
            }
            _ => {}
        }
        self.cluster.set_low_on_space(space.is_nearly_full());
        self.cluster.set_free_bytes(space.free_bytes.saturating_sub(space.margin_bytes()));
    }

    /// Says what is wrong and what to do, as long as the disk is nearly full.
    pub fn problem(&self) -> Option<&'static str> {
        self.cluster.is_low_on_space(self.cluster.id()).then_some(NEARLY_FULL)
    }

    pub(crate) fn status(&self) -> Option<DiskStatus> {
        let space = (*self.space.lock())?;
        let forecast =
            if space.is_nearly_full() { Forecast::FullInDays(0) } else { *self.forecast.lock() };
        Some(DiskStatus {
            size_bytes: space.size_bytes,
            free_bytes: space.free_bytes,
            has_forecast: forecast != Forecast::Unknown,
            full_in_days: match forecast {
                Forecast::FullInDays(days) => Some(days),
                Forecast::Unknown | Forecast::Never => None,
            },
        })
    }

    pub(crate) fn metric(&self) -> Option<Metric> {
        let days = self.status()?.full_in_days?;
        Some(REMAINING.with_value(&[], f64::from(days) * 86_400.0))
    }

    pub(crate) async fn run(&self) -> Infallible {
        let mut overhead = Overhead::default();
        loop {
            if let Err(error) = self.update_forecast(&mut overhead).await {
                // The shard reports its failure itself.
                debug!(%error, "the forecast for the disk cannot be updated");
            }
            sleep(FORECAST_EVERY).await;
        }
    }

    async fn update_forecast(&self, overhead: &mut Overhead) -> tributary_disk::Result<()> {
        let Some(space) = *self.space.lock() else { return Ok(()) };
        if space.is_nearly_full() {
            // What the operator removes now must not count afterwards.
            *overhead = Overhead::default();
            return Ok(());
        }
        let tenants = self.tenants().await?;
        let mut stored = DayBytes::default();
        for day in tenants.iter().flat_map(|tenant| tenant.days.values()) {
            stored += *day;
        }
        let stored_bytes =
            stored.raw + stored.minutes + stored.hours + stored.exemplars + stored.samples;
        let used_bytes = space.size_bytes.saturating_sub(space.free_bytes);
        let overhead_bytes = overhead.add(used_bytes.saturating_sub(stored_bytes));
        let available_bytes =
            space.size_bytes.saturating_sub(stored_bytes + overhead_bytes + space.margin_bytes());
        let today = self.cluster.now().as_ms().div_euclid(Millis::DAY.as_ms());
        *self.forecast.lock() = forecast(&tenants, today, available_bytes);
        Ok(())
    }

    /// The stored bytes of each tenant by day, summed over the replicas on this core.
    async fn tenants(&self) -> tributary_disk::Result<Vec<TenantData>> {
        let usual = self.cluster.membership().settings.retention;
        let metadata = self.cluster.metadata();
        let mut tenants = BTreeMap::new();
        for view in self.cluster.store().views() {
            for (tenant, days) in view.daily_bytes().await? {
                let own = metadata.tenant_registry.tenants.get(&tenant).map(|spec| spec.retention);
                let data = tenants.entry(tenant).or_insert_with(|| TenantData {
                    retention: usual.effective(own.unwrap_or_default()),
                    days: BTreeMap::new(),
                });
                for (day, bytes) in days {
                    *data.days.entry(day).or_default() += bytes;
                }
            }
        }
        Ok(tenants.into_values().collect())
    }
}
