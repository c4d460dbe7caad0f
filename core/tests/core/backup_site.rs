//! A single core with a backup in a bucket in memory.

use std::sync::Arc;
use std::time::Duration;

use futures::TryStreamExt;
use object_store::memory::InMemory;
use object_store::path::Path;
use object_store::{ObjectStore, ObjectStoreExt};
use tokio::task::JoinHandle;
use tokio::time::{sleep, timeout};
use tributary_admin_proto::VerificationStatus;
use tributary_backup::{BackupError, Bucket, EncryptionKeys, Restore, RestoreTarget};
use tributary_core::testing::{SHARDS, batch};
use tributary_core::{Core, CoreError, CoreHandle, Environment, Options};
use tributary_disk::memory::MemoryDisk;
use tributary_metadata::ClusterMetadata;
use tributary_proto::{Ack, ShardId};
use tributary_runtime::Clock;
use tributary_runtime::testing::TokioClock;
use tributary_time::{Millis, Timestamp};

/// The bucket and the clock, which outlive the cores.
pub(crate) struct Site {
    url: String,
    pub(crate) objects: Arc<InMemory>,
    pub(crate) clock: Arc<TokioClock>,
}

pub(crate) struct Node {
    core: Core,
    pub(crate) backups: JoinHandle<()>,
}

#[derive(Default)]
pub(crate) struct Flags {
    pub(crate) until: Option<Timestamp>,
    pub(crate) accepts_loss: bool,
    pub(crate) takes_over: bool,
}

impl Site {
    pub(crate) fn new() -> Self {
        Site {
            url: "memory://".into(),
            objects: Arc::default(),
            clock: Arc::new(TokioClock::starting_at(
                (Timestamp::EPOCH + Millis::from_days(20_000)).into(),
            )),
        }
    }

    /// Another bucket, with the same clock.
    pub(crate) fn beside(&self, name: &str) -> Self {
        Site { url: format!("memory://{name}"), objects: Arc::default(), clock: self.clock.clone() }
    }

    pub(crate) fn bucket(&self, secret: &str) -> Bucket {
        Bucket::new(
            self.url.clone(),
            self.objects.clone(),
            EncryptionKeys::new(&secret.repeat(32)).expect("it is long enough"),
        )
    }

    /// Starts a core that runs only the backup, so that no retention removes the batches of 1970.
    pub(crate) async fn start(&self, disk: MemoryDisk) -> Node {
        self.start_from(self, disk).await.expect("the core starts")
    }

    /// Starts a core that runs only the backup, on a disk that may be prepared for a restore from
    /// another bucket.
    pub(crate) async fn start_from(
        &self,
        source: &Site,
        disk: MemoryDisk,
    ) -> Result<Node, CoreError> {
        let mut options = Options::default();
        // A checkpoint after each entry, and a log that keeps only some hundred entries of each
        // shard.
        options.member.shards = SHARDS;
        options.store.head_bytes = 0;
        options.store.log.segment_bytes = 64 << 10;
        options.store.log.max_bytes = 24 * (64 << 10);
        options.backup.point_in_time = Millis::from_days(2).to_duration();
        options.backup.daily = Millis::from_days(5).to_duration();
        let usual = Environment::new(disk, self.clock.clone());
        let backup = Some(self.bucket("a"));
        let restore_from = Some(source.bucket("a"));
        let core = Core::start(Environment { backup, restore_from, ..usual }, options).await?;
        Ok(Node { backups: tokio::spawn(core.handle().backups.clone().run()), core })
    }

    pub(crate) async fn prepare(
        &self,
        source: &Bucket,
        until: Option<Timestamp>,
    ) -> Result<MemoryDisk, BackupError> {
        self.prepare_with(source, Flags { until, ..Flags::default() }).await
    }

    /// Prepares the restore of a cluster that uploads to this bucket.
    pub(crate) async fn prepare_with(
        &self,
        source: &Bucket,
        Flags { until, accepts_loss, takes_over }: Flags,
    ) -> Result<MemoryDisk, BackupError> {
        let disk = MemoryDisk::new();
        let target = RestoreTarget::Cluster { backup: Some(&self.bucket("a")), takes_over };
        let restore = Restore { source, until, accepts_loss, target };
        restore.prepare(&disk, self.clock.now()).await.map(|_| disk)
    }

    pub(crate) async fn restore(&self, old: Node, until: Option<Timestamp>) -> Node {
        old.stop().await;
        self.start(self.prepare(&self.bucket("a"), until).await.expect("the backup is sound")).await
    }

    /// Starts a core, and uploads each of three batches in a log object of its own.
    pub(crate) async fn with_three_batches(&self) -> Node {
        let node = self.start(MemoryDisk::new()).await;
        for seq in 1..=3 {
            node.await_backup().await;
            node.send([seq]).await;
        }
        node.await_backup().await;
        node
    }

    /// The log object with the second of the batches that `with_three_batches` has sent.
    pub(crate) async fn second_log_object(&self) -> Path {
        self.names("log").await.into_iter().nth_back(1).expect("there are three")
    }

    /// Deletes an object, and returns its content.
    pub(crate) async fn take(&self, path: &Path) -> Vec<u8> {
        let content = self.objects.get(path).await.expect("it exists").bytes().await;
        self.objects.delete(path).await.expect("the bucket is in memory");
        content.expect("the bucket is in memory").into()
    }

    /// Flips a bit at the end of an object, which no listing shows. A second call repairs it.
    pub(crate) async fn flip(&self, path: &Path) {
        let mut content = self.take(path).await;
        if let Some(last) = content.last_mut() {
            *last ^= 1;
        }
        self.objects.put(path, content.into()).await.expect("the bucket is in memory");
    }

    pub(crate) async fn names(&self, folder: &str) -> Vec<Path> {
        self.objects
            .list(Some(&folder.into()))
            .map_ok(|object| object.location)
            .try_collect()
            .await
            .expect("the bucket is in memory")
    }
}

impl Node {
    pub(crate) async fn stop(self) {
        self.backups.abort();
        self.core.stop().await.expect("the core stops");
    }

    pub(crate) fn handle(&self) -> &CoreHandle {
        self.core.handle()
    }

    pub(crate) fn state(&self) -> Arc<ClusterMetadata> {
        self.handle().cluster.metadata()
    }

    pub(crate) async fn send(&self, seqs: impl IntoIterator<Item = u64>) {
        for seq in seqs {
            for shard in 0..SHARDS {
                assert_eq!(
                    self.handle().cluster.store().propose(ShardId(shard), batch(shard, seq)).await,
                    Ok(Ack::Applied)
                );
            }
        }
    }

    /// Waits until the bucket has all that was sent, and returns that time.
    pub(crate) async fn await_backup(&self) -> Timestamp {
        let cluster = &self.handle().cluster;
        let now = cluster.now();
        until(|| {
            self.handle().control.status.backup().is_some_and(|backup| {
                backup.complete_ms > Some(now.as_ms()) && backup.pending_shards == 0
            })
        })
        .await;
        cluster.now()
    }

    /// The number of batches in each shard, each of which has one span.
    pub(crate) async fn spans(&self) -> Vec<u64> {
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

    pub(crate) async fn verify(&self) -> Vec<String> {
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

pub(crate) async fn until(is_met: impl Fn() -> bool) {
    let wait = async {
        while !is_met() {
            sleep(Duration::from_millis(100)).await;
        }
    };
    timeout(Duration::from_secs(300), wait).await.expect("the condition is met in time");
}
