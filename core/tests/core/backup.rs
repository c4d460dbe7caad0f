//! Backups of a single core in a bucket in memory. The simulator covers several cores, edges and
//! failing buckets.

use std::sync::Arc;
use std::time::Duration;

use futures::TryStreamExt;
use object_store::memory::InMemory;
use object_store::path::Path;
use object_store::{ObjectStore, ObjectStoreExt};
use tokio::task::JoinHandle;
use tokio::time::{sleep, timeout};
use tributary_admin_proto::VerificationStatus;
use tributary_backup::{BackupError, Bucket, EncryptionKey, Restore, RestoreTarget};
use tributary_core::testing::{SHARDS, batch, watermark};
use tributary_core::{Core, CoreHandle, Environment, Options};
use tributary_journal::disk::memory::MemoryDisk;
use tributary_metadata::ClusterMetadata;
use tributary_proto::testing::TokioClock;
use tributary_proto::{Ack, Clock, DAY_MS, ShardId};

/// The bucket and the clock, which outlive the cores.
struct Site {
    objects: Arc<InMemory>,
    clock: Arc<TokioClock>,
}

struct Node {
    core: Core,
    backups: JoinHandle<()>,
}

impl Site {
    fn new() -> Self {
        Site {
            objects: Arc::default(),
            clock: Arc::new(TokioClock::starting_at_ns(20_000 * DAY_MS as u64 * 1_000_000)),
        }
    }

    fn bucket(&self, secret: &str) -> Bucket {
        Bucket::new(
            "memory://".into(),
            self.objects.clone(),
            EncryptionKey::new(&secret.repeat(32)).expect("it is long enough"),
        )
    }

    /// Starts a core that runs only the backup, so that no retention removes the batches of 1970.
    async fn start(&self, disk: MemoryDisk) -> Node {
        let mut options = Options::default();
        // A checkpoint after each entry, and a log that keeps only some hundred entries of each
        // shard.
        options.member.shards = SHARDS;
        options.store.head_bytes = 0;
        options.store.log.segment_bytes = 64 << 10;
        options.store.log.max_bytes = 24 * (64 << 10);
        options.backup.point_in_time = Duration::from_millis(2 * DAY_MS as u64);
        options.backup.daily = Duration::from_millis(5 * DAY_MS as u64);
        let usual = Environment::new(disk, self.clock.clone());
        let core = Core::start(Environment { backup: Some(self.bucket("a")), ..usual }, options)
            .await
            .expect("the core starts");
        Node { backups: tokio::spawn(core.handle().backups.clone().run()), core }
    }

    async fn prepare(
        &self,
        source: &Bucket,
        until_ms: Option<i64>,
    ) -> Result<MemoryDisk, BackupError> {
        let disk = MemoryDisk::new();
        let target = RestoreTarget::Cluster { backup: Some(source) };
        Restore { source, until_ms, target }.prepare(&disk).await.map(|_| disk)
    }

    async fn restore(&self, old: Node, until_ms: Option<i64>) -> Node {
        old.backups.abort();
        old.core.stop().await.expect("the core stops");
        self.start(self.prepare(&self.bucket("a"), until_ms).await.expect("the backup is sound"))
            .await
    }

    async fn names(&self, folder: &str) -> Vec<Path> {
        self.objects
            .list(Some(&folder.into()))
            .map_ok(|object| object.location)
            .try_collect()
            .await
            .expect("the bucket is in memory")
    }
}

impl Node {
    fn handle(&self) -> &CoreHandle {
        self.core.handle()
    }

    fn state(&self) -> Arc<ClusterMetadata> {
        self.handle().cluster.metadata()
    }

    async fn send(&self, seqs: impl IntoIterator<Item = u64>) {
        for (seq, shard) in
            seqs.into_iter().flat_map(|seq| (0..SHARDS).map(move |shard| (seq, shard)))
        {
            assert_eq!(
                self.handle().cluster.store().propose(ShardId(shard), batch(shard, seq)).await,
                Ok(Ack::Applied)
            );
        }
    }

    /// Waits until the bucket has all that was sent, and returns that time.
    async fn await_backup(&self) -> i64 {
        let cluster = &self.handle().cluster;
        let now_ms = cluster.now_ms();
        until(|| {
            self.handle().control.status.backup().is_some_and(|backup| {
                backup.complete_ms > Some(now_ms) && backup.pending_shards == 0
            })
        })
        .await;
        cluster.now_ms()
    }

    /// The number of batches in each shard, each of which has one span.
    async fn spans(&self) -> Vec<u64> {
        let mut spans = Vec::new();
        for view in self.handle().cluster.store().views() {
            let content = view.content().await.expect("the shard is readable");
            let groups = content
                .tenants
                .values()
                .flat_map(|tenant| tenant.layouts.values())
                .flat_map(|layout| layout.groups.values());
            spans.push(
                groups.flat_map(|group| group.windows.values()).map(|delta| delta.spans).sum(),
            );
        }
        spans
    }

    async fn verify(&self) -> Vec<String> {
        let round = self.handle().backups.verify().await.expect("the verification begins");
        let last = || {
            self.handle()
                .control
                .status
                .backup()
                .and_then(|status| status.verification)
                .expect("it has begun")
        };
        until(|| matches!(last(), VerificationStatus { round: found, is_finished: true, .. } if found == round)).await;
        last().problems
    }
}

async fn until(is_met: impl Fn() -> bool) {
    let wait = async {
        while !is_met() {
            sleep(Duration::from_millis(100)).await;
        }
    };
    timeout(Duration::from_secs(300), wait).await.expect("the condition is met in time");
}

#[tokio::test(start_paused = true)]
async fn any_earlier_time_can_be_restored_and_the_restored_cluster_has_a_backup_of_its_own() {
    let site = Site::new();
    let node = site.start(MemoryDisk::new()).await;
    let before_ms = node.await_backup().await - 5_000;
    node.send(1..=3).await;
    let third_ms = node.await_backup().await;
    node.send(4..=5).await;
    node.await_backup().await;
    let cluster = node.state().membership.cluster.clone();
    let too_early = site.prepare(&site.bucket("a"), Some(before_ms)).await;
    assert!(matches!(too_early, Err(BackupError::TooEarly { .. })));

    let node = site.restore(node, Some(third_ms)).await;
    assert_eq!((node.spans().await, &node.state().membership.cluster), (vec![3; 4], &cluster));
    assert_eq!(
        watermark(&node.handle().cluster.store().views()[0]),
        None,
        "queries do not wait for a producer that may have ended"
    );
    node.send(4..=4).await;
    node.await_backup().await;
    let node = site.restore(node, None).await;
    assert_eq!(node.spans().await, [4; 4]);
}

#[tokio::test(start_paused = true)]
async fn another_cluster_and_another_key_are_refused() {
    let site = Site::new();
    assert!(matches!(
        site.prepare(&site.bucket("a"), None).await,
        Err(BackupError::NoBackup { .. })
    ));
    site.start(MemoryDisk::new()).await.await_backup().await;
    assert!(matches!(
        site.prepare(&site.bucket("b"), None).await,
        Err(BackupError::OtherKey { .. })
    ));
    let second = site.start(MemoryDisk::new()).await;
    until(|| {
        second.handle().backups.problem().is_some_and(|problem| problem.contains("another cluster"))
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn the_log_is_kept_during_an_outage_and_new_tables_follow_if_that_does_not_suffice() {
    let site = Site::new();
    let mut node = site.start(MemoryDisk::new()).await;
    for (seqs, has_gap) in [(1..=50, false), (51..=1200, true)] {
        node.await_backup().await;
        node.backups.abort();
        node.send(seqs).await;
        node.backups = tokio::spawn(node.handle().backups.clone().run());
        node.await_backup().await;
        assert_eq!(node.state().backup.gap.is_some(), has_gap);
    }
    assert_eq!(site.restore(node, None).await.spans().await, [1200; 4]);
}

#[tokio::test(start_paused = true)]
async fn a_single_core_repairs_a_damaged_shard_by_itself() {
    let node = Site::new().start(MemoryDisk::new()).await;
    node.send(1..=3).await;
    node.await_backup().await;
    let cluster = &node.handle().cluster;
    cluster.replica(ShardId(2)).log_is_damaged("a test says so".into()).await;
    until(|| !cluster.store().failed_shards().is_empty()).await;
    until(|| cluster.is_current(ShardId(2))).await;
    node.send(4..=4).await;
    assert_eq!(node.spans().await, [4; 4]);
}

#[tokio::test(start_paused = true)]
async fn a_verification_finds_damage_and_new_tables_make_up_for_it() {
    let site = Site::new();
    let node = site.start(MemoryDisk::new()).await;
    for seq in 1..=3 {
        node.await_backup().await;
        node.send([seq]).await;
    }
    node.await_backup().await;
    assert_eq!(node.verify().await, [""; 0]);
    let table = site.names("tables/00001").await.remove(0);
    let log = site.names("log").await;
    site.objects.put(&table, "damaged".into()).await.unwrap();
    site.objects.delete(&log[log.len() - 2]).await.unwrap();

    let problems = node.verify().await;
    assert!(
        problems[0].contains(table.as_ref()) && problems[1].contains("the log of shard 0 lacks"),
        "{problems:?}"
    );
    node.await_backup().await;
    assert_eq!(site.restore(node, None).await.spans().await, [3; 4]);
}

#[tokio::test(start_paused = true)]
async fn expired_objects_are_deleted_and_each_listed_time_can_still_be_restored() {
    let site = Site::new();
    let node = site.start(MemoryDisk::new()).await;
    for day in 1..=10 {
        site.clock.set_ahead(Duration::from_millis(day * DAY_MS as u64));
        until(|| {
            node.state()
                .backup
                .shards
                .values()
                .filter(|shard| site.clock.now_ms() - shard.tables_ms < DAY_MS / 2)
                .count()
                == 4
        })
        .await;
        node.send([day]).await;
        node.await_backup().await;
    }
    assert_eq!(site.names("manifests/00000").await.len(), 5);
    assert!(site.names("log").await[0] > Path::from(format!("log/{}", 20_006 * DAY_MS)));
    assert_eq!(node.verify().await, [""; 0]);

    let periods = node.handle().backups.list().await.unwrap().periods;
    assert_eq!(periods[0].from_ms / DAY_MS, 20_006);
    // The tables of the sixth day are from before that day's batch.
    assert_eq!(site.restore(node, Some(periods[0].from_ms)).await.spans().await, [5; 4]);
}

#[tokio::test(start_paused = true)]
async fn nothing_is_lost_after_a_clock_that_was_ahead_is_set_back() {
    let site = Site::new();
    let node = site.start(MemoryDisk::new()).await;
    for (seq, days) in [(1, 0), (2, 1), (3, 0), (4, 0)] {
        site.clock.set_ahead(Duration::from_millis(days * DAY_MS as u64));
        node.send([seq]).await;
        let applied =
            || node.handle().cluster.store().views().into_iter().map(|view| view.entries());
        until(|| applied().eq(node.state().backup.shards.values().map(|shard| shard.entries)))
            .await;
    }
    assert_eq!(site.restore(node, None).await.spans().await, [4; 4]);
}

#[tokio::test(start_paused = true)]
async fn a_shard_without_tables_waits_for_the_operator_and_the_others_are_restored() {
    let site = Site::new();
    let node = site.start(MemoryDisk::new()).await;
    node.send(1..=2).await;
    node.await_backup().await;
    node.await_backup().await;
    for manifest in site.names("manifests/00001").await {
        site.objects.delete(&manifest).await.unwrap();
    }

    let node = site.restore(node, None).await;
    let CoreHandle { cluster, control, backups, .. } = node.handle();
    until(|| backups.problem().is_some_and(|text| text.contains("tables of shard 1"))).await;
    assert!(node.state().membership.rebuilds.keys().eq([&1]));
    control.repairs.rebuild(&[1], true).await.unwrap();
    until(|| cluster.is_current(ShardId(1))).await;
    assert_eq!(node.spans().await, [2, 0, 2, 2]);
}
