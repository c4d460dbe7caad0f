//! A core with one shard, its disk and its bucket.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures::TryStreamExt;
use object_store::memory::InMemory;
use object_store::{ObjectStore, ObjectStoreExt};
use parquet::file::reader::{FileReader, SerializedFileReader};
use parquet::record::{Row, RowAccessor};
use tokio::time::timeout;
use tributary_core::{Core, Environment, Options};
use tributary_disk::memory::MemoryDisk;
use tributary_model::{Delta, DeltaSet, Group, GroupContent, Layout, Naming, Tenant, WindowEnd};
use tributary_proto::{
    Ack, BootId, DeltaBatch, Digest, EdgeId, ProducerId, ProducerMessage, Seq, ShardId,
};
use tributary_runtime::testing::ManualClock;
use tributary_selection::{MatchOp, Matcher};
use tributary_store::{
    DeleteId, DeleteRequest, RetentionCutoffs, SetRetention, StoreHandle, TimeRange,
};
use tributary_time::{Millis, Timestamp};

const EVERY: Duration = Duration::from_secs(10);
const SHARD: ShardId = ShardId(0);
const CALLS_COLUMN: usize = 6;

pub(crate) struct World {
    core: Core,
    disk: MemoryDisk,
    bucket: Arc<InMemory>,
    batches: u64,
    /// The files that the core had written at the end of the last update.
    files_written: u64,
}

impl World {
    pub(crate) async fn start() -> Self {
        World::open(MemoryDisk::new(), Arc::default(), 0).await
    }

    pub(crate) async fn restart(self) -> Self {
        self.store().checkpoint().await.expect("succeeds");
        self.core.stop().await.expect("succeeds");
        World::open(self.disk, self.bucket, self.batches).await
    }

    async fn open(disk: MemoryDisk, bucket: Arc<InMemory>, batches: u64) -> Self {
        let table =
            tributary_parquet::Options { bucket: bucket.clone(), is_folder: false, every: EVERY };
        let mut options = Options { table: Some(table), ..Options::default() };
        options.member.shards = 1;
        let clock = Arc::new(ManualClock::at(midnight(40)));
        let environment = Environment::new(disk.clone(), clock);
        let core = Core::start(environment, options).await.expect("succeeds");
        World { core, disk, bucket, batches, files_written: 0 }
    }

    /// Lets the core update the table twice, and returns the number of files that it has written
    /// since the last call.
    pub(crate) async fn update(&mut self) -> u64 {
        let metrics = self.core.handle().parquet_metrics.clone();
        let updates = metrics.shard_updates.get();
        timeout(3 * EVERY, Box::pin(self.core.run())).await.expect_err("the core keeps running");
        assert!(metrics.shard_updates.get() >= updates + 2);
        let before = std::mem::replace(&mut self.files_written, metrics.files_written.get());
        self.files_written - before
    }

    /// Sends deltas, each with the end of its window.
    pub(crate) async fn send(
        &mut self,
        deltas: impl IntoIterator<Item = (Group, Timestamp, Delta)>,
    ) {
        let tenant = Tenant::default();
        let layout = Layout::default();
        let mut content = DeltaSet::default();
        let groups = &mut content.tenant(&tenant).layout(layout.id(), &layout).groups;
        for (group, end, delta) in deltas {
            let group_content = groups
                .entry(group.id(&tenant))
                .or_insert(GroupContent { group, windows: BTreeMap::new() });
            group_content.windows.insert(WindowEnd::at(end), delta);
        }
        let content = content.with_aggregates();
        self.batches += 1;
        let batch = ProducerMessage::Batch(DeltaBatch {
            producer: ProducerId { edge: EdgeId([1; 16]), boot: BootId([1; 8]) },
            shard: SHARD,
            seq: Seq(self.batches),
            digest: Digest(content.digest()),
            watermark_ms: midnight(40).as_ms(),
            payload: content.encode().into(),
        });
        assert_eq!(self.store().propose(SHARD, batch).await, Ok(Ack::Applied));
    }

    pub(crate) async fn send_at_noon(
        &mut self,
        service: &str,
        days: impl IntoIterator<Item = i64>,
    ) {
        let noon = |day| midnight(day) + Millis::from_hours(12);
        self.send(days.into_iter().map(|day| (group(service), noon(day), span(1)))).await;
    }

    pub(crate) async fn delete(&self, service: &str, from: Timestamp, to: Timestamp) {
        let matchers =
            vec![Matcher::new("service_name", MatchOp::Equal, service).expect("succeeds")];
        let request = DeleteRequest {
            id: DeleteId(self.batches.into()),
            tenant: Tenant::default(),
            groups: Some(matchers.clone()),
            naming: Naming::default(),
            series: matchers,
            range: TimeRange { from, to },
        };
        self.store().delete(request).await.expect("succeeds");
    }

    /// Sets the first day that is retained at full resolution, by the minute and by the hour.
    pub(crate) async fn retain_days(&self, raw: i64, minutes: i64, hours: i64) {
        let [raw, minutes, hours] = [raw, minutes, hours].map(midnight);
        let cutoffs =
            RetentionCutoffs { raw, minutes, hours, exemplars: midnight(0), samples: midnight(0) };
        let command = SetRetention { tenant: Tenant::default().to_string(), cutoffs };
        assert_eq!(self.store().propose(SHARD, command).await, Ok(Ack::Applied));
    }

    /// The calls in each file of the table.
    pub(crate) async fn calls_by_day(&self) -> BTreeMap<String, f64> {
        let files: Vec<_> =
            self.bucket.list(Some(&"tenant=default".into())).try_collect().await.expect("succeeds");
        let mut calls = BTreeMap::new();
        for file in files {
            let day = &file.location.as_ref()["tenant=default/day=".len()..][..10];
            let rows = self.rows(day).await;
            calls.insert(
                day.into(),
                rows.iter().map(|row| row.get_double(CALLS_COLUMN).expect("succeeds")).sum(),
            );
        }
        calls
    }

    pub(crate) async fn rows(&self, day: &str) -> Vec<Row> {
        self.file(day)
            .await
            .get_row_iter(None)
            .expect("succeeds")
            .map(|row| row.expect("can be decoded"))
            .collect()
    }

    pub(crate) async fn row_groups(&self, day: &str) -> usize {
        self.file(day).await.num_row_groups()
    }

    async fn file(&self, day: &str) -> impl FileReader {
        let path = format!("tenant=default/day={day}/shard-00.parquet").into();
        let bytes =
            self.bucket.get(&path).await.expect("succeeds").bytes().await.expect("succeeds");
        SerializedFileReader::new(bytes).expect("succeeds")
    }

    fn store(&self) -> &StoreHandle {
        self.core.handle().cluster.store()
    }
}

/// The start of a day, counted from the epoch.
pub(crate) fn midnight(day: i64) -> Timestamp {
    Timestamp::EPOCH + Millis::from_days(day)
}

pub(crate) fn group(service: &str) -> Group {
    Group { service: service.into(), ..Group::default() }
}

pub(crate) fn span(duration_ns: u64) -> Delta {
    let mut delta = Delta::default();
    delta.observe(&Layout::default(), duration_ns);
    delta
}

pub(crate) fn calls<const N: usize>(by_day: [(&str, f64); N]) -> BTreeMap<String, f64> {
    by_day.map(|(day, calls)| (day.to_owned(), calls)).into()
}
