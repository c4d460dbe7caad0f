//! The scrubber finds damaged rows. Their shard fails, until its data is replaced.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::watch;
use tokio::task::JoinHandle;
use tributary_disk::memory::MemoryDisk;
use tributary_disk::{ErrorKind, Files};
use tributary_model::{Delta, DeltaSet, Group, GroupContent, GroupId, Layout, Tenant, WindowEnd};
use tributary_proto::{Ack, ProducerMessage, ShardId};
use tributary_runtime::Shutdown;
use tributary_runtime::testing::ManualClock;
use tributary_store::{Options, ScrubHandle, Scrubber};
use tributary_time::{Millis, Timestamp};

use crate::support::{RunningStore, batch_of, everything, producer, since};

const NOW: Timestamp = Timestamp::from_secs(1000);
const PARTITION: Millis = Millis::from_hours(8);
const GROUPS: u8 = 6;
const PATIENCE: Duration = Duration::from_secs(60);
const SHARD_DIR: &str = "shards/00000";

struct Running {
    store: RunningStore,
    scrub: ScrubHandle,
    stop: watch::Sender<bool>,
    scrubber: JoinHandle<()>,
}

impl Running {
    async fn open(disk: &MemoryDisk) -> Self {
        Self::open_with(disk, Options { shards: 1, head_bytes: 0, ..Options::default() }).await
    }

    async fn open_with(disk: &MemoryDisk, options: Options) -> Self {
        let store = RunningStore::start(disk, options).await.expect("opens");
        let clock = Arc::new(ManualClock::at(NOW));
        let (scrubber, scrub) =
            Scrubber::new(store.clone(), Arc::new(disk.clone()), Duration::ZERO, clock);
        let (stop, stopped) = Shutdown::channel();
        Running { store, scrub, stop, scrubber: tokio::spawn(scrubber.run(stopped)) }
    }

    async fn end(self) {
        self.stop.send_replace(true);
        self.scrubber.await.expect("the scrubber does not panic");
        self.store.stop().await;
    }

    async fn apply(&self, seq: u64, partition: i64) {
        assert_eq!(self.store.propose(ShardId(0), batch(seq, partition)).await, Ok(Ack::Applied));
        self.store.checkpoint().await.expect("writes");
    }

    /// Returns each group's count up to `from`, and its number of windows after that time.
    async fn counts(&self, from: Timestamp) -> Vec<(u128, usize)> {
        let ids: Vec<_> = (0..GROUPS).map(id).collect();
        let view = self.store.views().remove(0);
        let histories =
            view.group_histories(&Tenant::default(), &ids, since(from), &everything()).await;
        let histories = histories.expect("the shard can be read").into_iter();
        histories
            .map(|history| {
                let layout_history = history.layouts.into_values().next().expect("it has spans");
                (layout_history.opening.count / 1024, layout_history.windows.len())
            })
            .collect()
    }
}

fn group(number: u8) -> Group {
    Group { service: format!("s{number}"), ..Group::default() }
}

fn id(number: u8) -> GroupId {
    group(number).id(&Tenant::default())
}

/// One span of each group.
fn batch(seq: u64, partition: i64) -> ProducerMessage {
    let tenant = Tenant::default();
    let layout = Layout::default();
    let mut content = DeltaSet::default();
    for number in 0..GROUPS {
        let mut delta = Delta::default();
        delta.observe(&layout, 5_000_000);
        let end = WindowEnd::at(Timestamp::from_secs(seq as i64 * 10) + partition * PARTITION);
        let group_content =
            GroupContent { group: group(number), windows: BTreeMap::from([(end, delta)]) };
        let layout_content = content.tenant(&tenant).layout(layout.id(), &layout);
        layout_content.groups.insert(id(number), group_content);
    }
    batch_of(ShardId(0), seq, Timestamp::from_ms(seq as i64), &content)
}

/// Flips a bit in each row of the archive, which has the first partition.
fn damage_the_archive(disk: &MemoryDisk) {
    assert!(disk.flip(SHARD_DIR, "archive", &(Vec::new(), vec![0xff])) > 0);
}

async fn filled(disk: &MemoryDisk) -> Running {
    let running = Running::open(disk).await;
    for seq in 1..=24 {
        running.apply(seq, (seq as i64 - 1) / 8).await;
    }
    tokio::time::sleep(Duration::from_millis(300)).await;
    running
}

#[tokio::test]
async fn a_damaged_row_makes_its_shard_fail_until_the_data_is_replaced() {
    let disk = MemoryDisk::new();
    let running = filled(&disk).await;
    running.store.export("before", &[ShardId(0)]).await.expect("the disk is well");
    assert_eq!(running.counts(Timestamp::EPOCH).await, [(0, 24); GROUPS as usize]);
    damage_the_archive(&disk);
    assert!(running.store.failed_shards().is_empty(), "nobody has read it yet");
    let progress = running.scrub.round(PATIENCE).await;
    assert_eq!((progress.rounds, progress.shard, progress.ended), (1, None, NOW));
    let failed = running.store.failed_shards();
    let [failed] = &failed[..] else { panic!("{failed:?}") };
    assert!(failed.to_string().contains("docs/guides/backup.md"), "{failed}");
    let refused = running.store.propose(ShardId(0), batch(25, 3)).await.expect_err("it has failed");
    assert!(refused.is_retryable(), "{refused}");
    running.store.import(ShardId(0), &running.store, "before").await.expect("the disk is well");
    running.apply(25, 3).await;
    assert_eq!(running.counts(Timestamp::EPOCH).await, [(0, 25); GROUPS as usize]);
    running.end().await;
}

#[tokio::test]
async fn a_reader_that_meets_a_damaged_row_makes_the_shard_fail() {
    let disk = MemoryDisk::new();
    let running = filled(&disk).await;
    damage_the_archive(&disk);
    let tenant = Tenant::default();
    let view = running.store.views().remove(0);
    let read =
        view.group_histories(&tenant, &[id(2)], since(Timestamp::EPOCH), &everything()).await;
    assert_eq!(read.map(drop).expect_err("it is damaged").kind, ErrorKind::Corrupt);
    let failed = async {
        while running.store.failed_shards().is_empty() {
            tokio::task::yield_now().await;
        }
    };
    tokio::time::timeout(PATIENCE, failed).await.expect("the shard notices");
    running.end().await;
}

#[tokio::test]
async fn what_is_damaged_in_the_log_becomes_rows_while_memory_has_it() {
    let disk = MemoryDisk::new();
    let options = Options { shards: 1, ..Options::default() };
    let running = Running::open_with(&disk, options).await;
    assert_eq!(running.store.propose(ShardId(0), batch(1, 0)).await, Ok(Ack::Applied));
    for name in disk.list("log").await.expect("it is there") {
        let file = disk.open(&format!("log/{name}")).await.expect("opens");
        let mut bytes = file.read_at(0, file.len() as usize).await.expect("reads").to_vec();
        let in_batch = bytes.windows(16).rposition(|part| part == producer(1).edge.0);
        bytes[in_batch.expect("the log has the batch")] ^= 1;
        file.truncate(0).await.expect("empties");
        file.append_sync(bytes.into()).await.expect("writes");
    }
    let checkpoints = || running.store.metrics().checkpoints.get();
    assert_eq!(checkpoints(), 0);
    running.scrub.round(PATIENCE).await;
    let written = async {
        while checkpoints() == 0 {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };
    tokio::time::timeout(PATIENCE, written).await.expect("nobody else asked for it");
    running.end().await;
    let running = Running::open(&disk).await;
    assert_eq!(running.counts(Timestamp::EPOCH).await, [(0, 1); GROUPS as usize]);
    running.end().await;
}
