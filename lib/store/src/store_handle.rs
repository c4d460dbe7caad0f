//! Access to all shards of a node from other tasks.

use std::sync::Arc;

use async_trait::async_trait;
use futures::future::join_all;
use tributary_model::Tenant;
use tributary_proto::{Ack, ProducerMessage, ProposeError, ShardId, Shards};
use tributary_runtime::{Clock, Histogram, Metric, NamedBudget};
use tributary_time::Timestamp;
use tributary_wal::streams::{StreamReader, Usage};

use crate::command::{ShardCommand, TimestampedCommand};
use crate::delete::{DeleteRequest, PartlyDeleted};
use crate::expire_series::ExpireSeries;
use crate::export::{ExportError, Exports, Manifest, Part, ReadExported};
use crate::metrics::StoreMetrics;
use crate::shard::{ScrubCursor, ScrubPage, ShardFailure, ShardHandle, View};

/// A cheap handle through which other tasks use all shards of a node.
#[derive(Clone)]
pub struct StoreHandle {
    pub(crate) shards: Arc<[ShardHandle]>,
    pub(crate) log: StreamReader,
    pub(crate) log_seconds: Arc<Histogram>,
    pub(crate) exports: Arc<Exports>,
    pub(crate) metrics: Arc<StoreMetrics>,
    pub(crate) budgets: Arc<[NamedBudget]>,
    /// The clock that gives each command its time of receipt. Without a clock, that is the latest
    /// possible time.
    pub(crate) clock: Option<Arc<dyn Clock>>,
}

impl StoreHandle {
    pub fn metrics(&self) -> &Arc<StoreMetrics> {
        &self.metrics
    }

    pub fn collect(&self) -> Vec<Metric> {
        self.metrics.collect(self.failed_shards().len(), self.log.usage(), &self.log_seconds)
    }

    pub fn budgets(&self) -> Vec<NamedBudget> {
        self.budgets.to_vec()
    }

    /// Disk usage of the shards' log.
    pub fn log(&self) -> Usage {
        self.log.usage()
    }

    pub fn shards(&self) -> u16 {
        self.shards.len() as u16
    }

    /// Returns a handle that gives proposed commands their time of receipt. Samples more than ten
    /// minutes after it are dropped. A handle without a clock drops none.
    #[must_use]
    pub fn with_clock(&self, clock: Arc<dyn Clock>) -> Self {
        StoreHandle { clock: Some(clock), ..self.clone() }
    }

    pub async fn propose(
        &self,
        shard: ShardId,
        proposed: impl Into<ShardCommand>,
    ) -> Result<Ack, ProposeError> {
        self.shard(shard)?.propose(self.timestamped(proposed.into())).await
    }

    /// Proposes messages in order, without waiting in between, so that they share entries of the
    /// log.
    pub async fn propose_in_order(
        &self,
        shard: ShardId,
        messages: &[ProducerMessage],
    ) -> Vec<Result<Ack, ProposeError>> {
        let shard = match self.shard(shard) {
            Ok(shard) => shard,
            Err(error) => return vec![Err(error); messages.len()],
        };
        let mut queued = Vec::new();
        for message in messages {
            queued.push(shard.enqueue(self.timestamped(message.clone().into())).await);
        }
        join_all(queued).await
    }

    fn timestamped(&self, command: ShardCommand) -> TimestampedCommand {
        let received = self.clock.as_ref().map_or(Timestamp::MAX, |clock| clock.now());
        TimestampedCommand { command, received }
    }

    /// Deletes the matching data in a range of event time: windows of groups, and samples of
    /// series. Only data that was applied before the delete is affected.
    ///
    /// Queries return no samples in the range any more. Counters still include the deleted deltas,
    /// so they do not go down, and values outside the range stay the same.
    ///
    /// On success every shard has the delete in its log. On error some may not have it: repeat the
    /// call with the same id until it succeeds.
    pub async fn delete(&self, deletion: DeleteRequest) -> Result<(), PartlyDeleted> {
        let deletion = Arc::new(deletion);
        let responses = join_all(self.shards.iter().map(|shard| shard.delete(deletion.clone())));
        let errors: Vec<_> = responses.await.into_iter().filter_map(Result::err).collect();
        if errors.is_empty() {
            return Ok(());
        }
        Err(PartlyDeleted { shards: self.shards.len(), errors })
    }

    /// Deletes the matching data of one shard, of which this node has a replica.
    pub async fn delete_in(
        &self,
        shard: ShardId,
        deletion: DeleteRequest,
    ) -> Result<Ack, ProposeError> {
        self.shard(shard)?.delete(Arc::new(deletion)).await
    }

    /// Removes the groups and series of a tenant that have no retained data, along with their
    /// counter sums. If one receives data again, its counters start at zero. Has work to do once a
    /// month.
    pub async fn expire_series(&self, tenant: &Tenant) -> Result<(), ProposeError> {
        let mut done = Ok(());
        for shard in &*self.shards {
            done = done.and(expire_series_in_shard(shard, tenant).await);
        }
        done
    }

    /// Has every shard write its data in memory as rows, so that the next start has less log to
    /// apply.
    pub async fn checkpoint(&self) -> Result<(), ProposeError> {
        let shards = self.shards.iter().filter(|shard| shard.is_here());
        let shards = shards.map(ShardHandle::checkpoint);
        join_all(shards).await.into_iter().collect()
    }

    /// Checks a page of a shard's rows for damage.
    pub(crate) async fn scrub(
        &self,
        shard: u16,
        cursor: ScrubCursor,
    ) -> Result<ScrubPage, ProposeError> {
        match self.shards.get(usize::from(shard)) {
            Some(handle) if handle.is_here() => handle.scrub(cursor).await,
            Some(_) | None => Ok(ScrubPage::default()),
        }
    }

    /// Reads all rows of a shard at full speed. If any is damaged, the shard fails.
    pub async fn check(&self, shard: ShardId) -> Result<(), ProposeError> {
        let mut cursor = Some(ScrubCursor::default());
        while let Some(next) = cursor {
            cursor = self.scrub(shard.0, next).await?.next;
        }
        Ok(())
    }

    /// Writes a shard's head to its tables, and waits until no step of compaction is due. Under a
    /// backfill, that may never be.
    pub async fn compact(&self, shard: ShardId) -> Result<(), ProposeError> {
        self.shard(shard)?.compact().await
    }

    /// Exports shards into files under `name`, where they stay until [`release`](Self::release) is
    /// called. Shards accept data meanwhile. The export contains everything that was acknowledged
    /// before the call. If a shard fails or the future is dropped, there is no export.
    pub async fn export(&self, name: &str, shards: &[ShardId]) -> Result<Manifest, ExportError> {
        let draft = self.exports.begin(name).await?;
        let part = |shard: &ShardId| {
            let shard = *shard;
            let dir = draft.dir(shard);
            async move {
                let row = self.shard(shard)?.export(dir).await?;
                Ok(Part {
                    shard,
                    entries: row.applied,
                    leader: row.leader,
                    commit: row.id,
                    files: Vec::new(),
                })
            }
        };
        let exported = async {
            let parts: Vec<Result<Part, ExportError>> = join_all(shards.iter().map(part)).await;
            let mut parts = parts.into_iter().collect::<Result<Vec<_>, _>>()?;
            for part in &mut parts {
                part.files = draft.hash_files(part.shard).await?;
            }
            let manifest = Manifest { shards: self.shards(), parts };
            draft.finish(&manifest).await?;
            Ok(manifest)
        };
        let exported = exported.await;
        if exported.is_err() {
            draft.discard().await;
        }
        exported
    }

    /// All exports that were not released yet, with their names.
    pub async fn exports(&self) -> Result<Vec<(String, Manifest)>, ExportError> {
        self.exports.list().await
    }

    /// Returns the function that reads the files of a shard in an export.
    pub async fn read_export(
        &self,
        name: &str,
        shard: ShardId,
    ) -> Result<ReadExported, ExportError> {
        self.exports.reader(name, shard).await
    }

    pub async fn release(&self, name: &str) -> Result<(), ExportError> {
        self.exports.release(name).await
    }

    fn shard(&self, shard: ShardId) -> Result<&ShardHandle, ProposeError> {
        self.shards.get(usize::from(shard.0)).ok_or_else(|| {
            let reason = format!("the store has {} shards", self.shards.len());
            ProposeError::Malformed { shard, reason }
        })
    }

    /// Returns a view of each shard that is open here, in order, and the failed shards. Views
    /// contain no data of the latter.
    pub fn views_and_failures(&self) -> (Vec<View>, Vec<ShardFailure>) {
        let mut views = Vec::new();
        let mut failed = Vec::new();
        for shard in &*self.shards {
            match shard.view() {
                Some(Ok(view)) => views.push(view),
                Some(Err(error)) => failed.push(error),
                None => {}
            }
        }
        (views, failed)
    }

    /// Views of all shards that are open.
    pub fn views(&self) -> Vec<View> {
        self.views_and_failures().0
    }

    /// The view of one shard, if it is open.
    pub fn view(&self, shard: ShardId) -> Option<View> {
        self.shard(shard).ok()?.view()?.ok()
    }

    pub fn failed_shards(&self) -> Vec<ShardFailure> {
        self.views_and_failures().1
    }
}

/// Lets the tests of the edge propose to a store that belongs to no cluster.
#[async_trait]
impl Shards for StoreHandle {
    async fn count(&self) -> u16 {
        self.shards()
    }

    async fn propose(&self, shard: ShardId, message: ProducerMessage) -> Result<Ack, ProposeError> {
        StoreHandle::propose(self, shard, message).await
    }

    async fn propose_batch_range(
        &self,
        shard: ShardId,
        batches: &[ProducerMessage],
    ) -> Vec<Result<Ack, ProposeError>> {
        self.propose_in_order(shard, batches).await
    }
}

async fn expire_series_in_shard(shard: &ShardHandle, tenant: &Tenant) -> Result<(), ProposeError> {
    // Skip a failed shard: it is scanned once it is open again.
    let Some(Ok(view)) = shard.view() else { return Ok(()) };
    if !view.has_expired_months(tenant) {
        return Ok(());
    }
    let until = view.cutoffs(tenant).first_month();
    drop(view);
    let mut is_complete = true;
    let mut from = Some(0);
    while let Some(first) = from {
        // Take a new view for each page, so that none keeps old rows on disk for long.
        let Some(Ok(view)) = shard.view() else { return Ok(()) };
        let scanned = view.expired_page(tenant, first).await;
        drop(view);
        let (expired, next) = scanned.map_err(|error| shard.unavailable(error))?;
        if !expired.is_empty() {
            is_complete &= shard.expire_series(tenant.clone(), expired).await? == Ack::Applied;
        }
        from = next;
    }
    // The next round tries the other pages again.
    if !is_complete {
        return Ok(());
    }
    let completion =
        ExpireSeries { tenant: tenant.clone(), groups: Vec::new(), until, after: None };
    shard.propose(ShardCommand::from(completion).into()).await.map(drop)
}
