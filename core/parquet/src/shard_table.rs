//! The part of the table that one shard writes: finds the days that have changed, and replaces
//! their files.

use object_store::ObjectStoreExt;
use object_store::path::Path;
use tributary_model::Tenant;
use tributary_proto::ShardId;
use tributary_raft::Cluster;
use tributary_runtime::off_runtime;
use tributary_store::{TimeRange, View, date};
use tributary_time::{Millis, Timestamp};

use crate::day::{Day, DayCounts};
use crate::encoder::Encoder;
use crate::error::ExportError;
use crate::manifest::Manifest;
use crate::metrics::ParquetMetrics;
use crate::options::Options;
use crate::upload::Upload;

/// The number of groups whose rows are built together. A busy group's day takes about 1 MiB.
const GROUPS_PER_PAGE: usize = 8;

pub(crate) struct ShardTable<'a> {
    pub(crate) cluster: &'a Cluster,
    pub(crate) options: &'a Options,
    pub(crate) metrics: &'a ParquetMetrics,
    pub(crate) shard: ShardId,
}

impl ShardTable<'_> {
    pub(crate) async fn update(&self) -> Result<(), ExportError> {
        let tenants = {
            let view = self.view()?;
            let has_groups = |tenant: &Tenant| view.layouts(tenant).next().is_some();
            view.tenants().into_iter().filter(has_groups).collect::<Vec<_>>()
        };
        for tenant in tenants {
            self.update_tenant(&tenant).await?;
        }
        Ok(())
    }

    /// Rewrites the files of a tenant's days that have changed. The manifest is saved after the
    /// files, so it never claims more than they hold.
    async fn update_tenant(&self, tenant: &Tenant) -> Result<(), ExportError> {
        let bucket = &*self.options.bucket;
        let path = Path::from(format!("_manifests/{tenant}/shard-{:02}.json", self.shard.0));
        let mut manifest = Manifest::load(bucket, &path).await?;
        let months = self.view()?.month_revisions(tenant);
        for (TimeRange { from, to }, revision) in months {
            if manifest.months.insert(from, revision) == Some(revision) {
                continue;
            }
            let day_starts = (0..).map(|days| from + Millis::from_days(days));
            for start in day_starts.take_while(|start| *start < to) {
                self.update_day(tenant, start, &mut manifest).await?;
            }
            manifest.forget_days_before(self.view()?.cutoffs(tenant).minutes);
            manifest.save(bucket, &path).await?;
        }
        Ok(())
    }

    async fn update_day(
        &self,
        tenant: &Tenant,
        start: Timestamp,
        manifest: &mut Manifest,
    ) -> Result<(), ExportError> {
        // Each day gets a new view, so that none keeps old data in memory and on disk for long.
        let Some(day) = Day::open(self.view()?, tenant, start).await? else { return Ok(()) };
        let counts = day.counts().await?;
        if counts == DayCounts::default() || manifest.days.insert(start, counts) == Some(counts) {
            return Ok(());
        }
        let path = format!("tenant={tenant}/day={}/shard-{:02}.parquet", date(start), self.shard.0);
        if counts.visible > 0 {
            return self.write(&day, path.into()).await;
        }
        match self.options.bucket.delete(&path.into()).await {
            Ok(()) | Err(object_store::Error::NotFound { .. }) => Ok(()),
            Err(error) => Err(error.into()),
        }
    }

    async fn write(&self, day: &Day<'_>, path: Path) -> Result<(), ExportError> {
        let mut upload = Upload::new(self.options, path);
        let written = async {
            let mut encoder = Encoder::new()?;
            for groups in day.groups.chunks(GROUPS_PER_PAGE) {
                let rows = day.rows(groups).await?;
                upload.write(off_runtime(|| encoder.add(rows))?).await?;
            }
            upload.write(off_runtime(|| encoder.finish())?).await?;
            // A new leader may have written a newer file in the meantime.
            self.check_leadership()?;
            self.metrics.bytes_written.add(upload.finish().await?);
            self.metrics.files_written.add(1);
            Ok(())
        };
        let written = written.await;
        if written.is_err() {
            upload.abort().await;
        }
        written
    }

    fn view(&self) -> Result<View, ExportError> {
        self.check_leadership()?;
        let mut views = self.cluster.store().views().into_iter();
        views.find(|view| view.shard() == self.shard).ok_or(ExportError::NotLeader)
    }

    fn check_leadership(&self) -> Result<(), ExportError> {
        let cluster = self.cluster;
        if cluster.leader(self.shard) != Some(cluster.id()) || !cluster.is_current(self.shard) {
            return Err(ExportError::NotLeader);
        }
        Ok(())
    }
}
