//! A shard that cannot write checkpoints still accepts entries, since the log holds them. It writes
//! the checkpoint when the disk recovers, without a restart. A shard that cannot write its log
//! accepts nothing.

use std::time::Duration;

use tributary_disk::memory::{Fault, MemoryDisk, Operation};
use tributary_disk::{Disk, ErrorKind, Files};
use tributary_model::{
    Delta, DeltaSet, Group, GroupContent, Labels, Layout, SPAN_WEIGHT, SeriesId, Tenant, WindowEnd,
};
use tributary_proto::{Ack, ProducerMessage, ProposeError, ShardId};
use tributary_store::{Options, Projection, TimeRange, View};
use tributary_time::{Millis, Timestamp};
use tributary_wal::streams;

use crate::support::{RunningStore, batch_of};

const SHARD: ShardId = ShardId(0);
const DIR: &str = "shards/00000";

fn series() -> Labels {
    Labels::from_pairs([("__name__", "m")])
}

fn group() -> Group {
    Group { service: "cart".into(), ..Group::default() }
}

/// Returns a batch with one sample and one span, whose time depends on `seq`.
fn batch(seq: u64) -> ProducerMessage {
    let tenant = Tenant::default();
    let layout = Layout::default();
    let mut content = DeltaSet::default();
    let time = Timestamp::from_secs(seq as i64);
    let value = seq as f64;
    content.tenant(&tenant).sample(&tenant, series(), time, value);
    let mut delta = Delta::default();
    delta.observe(&layout, seq);
    let windows =
        [(WindowEnd::at(Timestamp::EPOCH + seq as i64 * layout.window_width()), delta)].into();
    let group_content = GroupContent { group: group(), windows };
    let layout_content = content.tenant(&tenant).layout(layout.id(), &layout);
    layout_content.groups.insert(group().id(&tenant), group_content);
    batch_of(SHARD, seq, time, &content)
}

struct Shard {
    handle: RunningStore,
}

impl Shard {
    async fn open(disk: &(impl Disk + Clone)) -> Self {
        Self::open_with(disk, Options { shards: 1, head_bytes: 4 << 10, ..Options::default() })
            .await
    }

    async fn open_with(disk: &(impl Disk + Clone), options: Options) -> Self {
        Shard { handle: RunningStore::start(disk, options).await.expect("opens") }
    }

    async fn propose(&self, seq: u64) -> Result<Ack, ProposeError> {
        self.handle.propose(SHARD, batch(seq)).await
    }

    async fn refused(&self, seq: u64) -> String {
        self.propose(seq).await.expect_err("it cannot be made durable").to_string()
    }

    async fn checkpoint(&self) -> Result<(), String> {
        self.handle.checkpoint().await.map_err(|error| error.to_string())
    }

    fn view(&self) -> View {
        self.handle.views().remove(0)
    }

    /// The times of the samples that a reader gets, in seconds.
    async fn seconds(&self) -> Vec<i64> {
        seconds(&self.view()).await.expect("the shard can be read")
    }

    async fn spans(&self) -> u128 {
        let tenant = Tenant::default();
        let ids = [group().id(&tenant)];
        let read = self
            .view()
            .group_histories(&tenant, &ids, TimeRange::ALL, &Projection::default())
            .await;
        let layouts = read.expect("the shard can be read").remove(0).layouts.into_values();
        let units = layouts.flat_map(|layout_history| layout_history.windows.counts().to_vec());
        units.map(u128::from).sum::<u128>() / u128::from(SPAN_WEIGHT)
    }

    fn reopened(&self) -> u64 {
        self.handle.metrics().reopened.get()
    }

    async fn end(self) {
        self.handle.stop().await;
    }
}

async fn seconds(view: &View) -> Result<Vec<i64>, String> {
    let tenant = Tenant::default();
    let id = SeriesId::from_labels(&tenant, &series());
    let read = view.samples(&tenant, &[id], Timestamp::MIN, Timestamp::MAX - Millis::ONE).await;
    let times = read.map_err(|error| error.to_string())?.remove(0).into_iter();
    Ok(times.map(|(time, _)| time.as_secs()).collect())
}

fn flushes_fail(disk: &MemoryDisk) {
    disk.fail(Fault::always(Operation::Flush).under(DIR));
}

#[tokio::test(start_paused = true)]
async fn a_checkpoint_that_failed_costs_nothing() {
    for seed in 0..20 {
        let disk = MemoryDisk::new();
        let shard = Shard::open(&disk).await;
        assert_eq!(shard.propose(1).await, Ok(Ack::Applied));
        shard.checkpoint().await.expect("the disk is well");
        flushes_fail(&disk);
        assert_eq!(shard.propose(2).await, Ok(Ack::Applied));
        shard.checkpoint().await.expect_err("the flush fails");
        assert_eq!(shard.propose(3).await, Ok(Ack::Applied));
        assert_eq!(shard.seconds().await, [1, 2, 3]);
        if seed % 2 == 0 {
            disk.clear_faults();
            shard.checkpoint().await.expect("the disk is well again");
            assert_eq!((shard.seconds().await, shard.reopened()), (vec![1, 2, 3], 1));
            assert_eq!(shard.propose(2).await, Ok(Ack::Duplicate));
        }
        disk.crash(seed);
        let shard = Shard::open(&disk.reopen()).await;
        assert_eq!(shard.seconds().await, [1, 2, 3], "seed {seed}");
        assert_eq!(shard.propose(3).await, Ok(Ack::Duplicate));
    }
}

#[tokio::test(start_paused = true)]
async fn an_old_reader_keeps_what_it_has_and_the_checkpoint_waits_for_it() {
    let disk = MemoryDisk::new();
    let shard = Shard::open(&disk).await;
    assert_eq!(shard.propose(1).await, Ok(Ack::Applied));
    shard.checkpoint().await.expect("the disk is well");
    assert_eq!(shard.propose(2).await, Ok(Ack::Applied));
    let old = shard.view();
    flushes_fail(&disk);
    shard.checkpoint().await.expect_err("the flush fails");
    disk.clear_faults();
    shard.checkpoint().await.expect_err("a reader holds what it would close");
    assert_eq!(seconds(&old).await.expect("it reads on"), [1, 2]);
    let closed = seconds(&shard.view()).await.expect_err("it is closed to new readers");
    assert!(closed.contains("ask again"), "{closed}");
    assert_eq!(shard.propose(3).await, Ok(Ack::Applied));
    drop(old);
    shard.checkpoint().await.expect("nobody holds it any more");
    assert_eq!((shard.seconds().await, shard.reopened()), (vec![1, 2, 3], 1));
}

#[tokio::test(start_paused = true)]
async fn a_closed_database_opens_soon_after_its_last_reader_although_the_disk_is_bad_again() {
    let disk = MemoryDisk::new();
    let shard = Shard::open(&disk).await;
    assert_eq!(shard.propose(1).await, Ok(Ack::Applied));
    shard.checkpoint().await.expect("the disk is well");
    assert_eq!(shard.propose(2).await, Ok(Ack::Applied));
    let disk_fails = || {
        flushes_fail(&disk);
        disk.fail(Fault::always(Operation::Replace).under("shards/"));
    };
    disk_fails();
    // These attempts raise the backoff to its maximum.
    for _ in 0..6 {
        shard.checkpoint().await.expect_err("the disk is bad");
    }
    let old = shard.view();
    disk.clear_faults();
    shard.checkpoint().await.expect_err("a reader holds what it would close");
    disk_fails();
    drop(old);
    let reopened = async {
        while seconds(&shard.view()).await.is_err() {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };
    tokio::time::timeout(Duration::from_millis(100), reopened).await.expect("it is open again");
    assert_eq!(shard.seconds().await, [1, 2]);
}

#[tokio::test(start_paused = true)]
async fn readers_go_on_while_the_disk_stays_bad() {
    let disk = MemoryDisk::new();
    let shard = Shard::open(&disk).await;
    assert_eq!(shard.propose(1).await, Ok(Ack::Applied));
    flushes_fail(&disk);
    disk.fail(Fault::always(Operation::Replace).under("shards/"));
    for _ in 0..3 {
        shard.checkpoint().await.expect_err("the disk is bad");
        assert_eq!(shard.seconds().await, [1]);
    }
    disk.clear_faults();
    shard.checkpoint().await.expect("the disk is well again");
    assert_eq!((shard.seconds().await, shard.reopened()), (vec![1], 1));
    assert!(disk.list("shards").await.expect("lists").iter().all(|name| !name.contains("probe")));
}

#[tokio::test(start_paused = true)]
async fn a_head_that_no_checkpoint_empties_takes_no_more_until_one_does() {
    let disk = MemoryDisk::new();
    let shard = Shard::open(&disk).await;
    flushes_fail(&disk);
    let mut seq = 1;
    while shard.propose(seq).await.is_ok() {
        seq += 1;
        assert!(seq < 10_000, "the head has no limit");
    }
    assert_eq!(shard.seconds().await.len() as u64, seq - 1);
    disk.clear_faults();
    // The shard tries again by itself, and then applies the entry that waits in its log.
    while shard.handle.metrics().checkpoints.get() == 0 {
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    assert_eq!(shard.propose(seq).await, Ok(Ack::Duplicate));
    assert_eq!(shard.seconds().await, (1..=seq as i64).collect::<Vec<_>>());
}

#[tokio::test(start_paused = true)]
async fn an_entry_is_applied_only_after_the_log_has_synced_it_and_only_once() {
    for seed in 0..20 {
        let disk = MemoryDisk::new();
        let shard = Shard::open(&disk).await;
        assert_eq!(shard.propose(1).await, Ok(Ack::Applied));
        disk.fail(Fault::always(Operation::Sync).under("log"));
        shard.refused(2).await;
        assert_eq!(shard.seconds().await, [1]);
        disk.clear_faults();
        assert_eq!(shard.propose(2).await, Ok(Ack::Duplicate), "the entry has waited for the disk");
        for seq in 3..=4 {
            assert_eq!(shard.propose(seq).await, Ok(Ack::Applied));
        }
        disk.crash(seed);
        let shard = Shard::open(&disk.reopen()).await;
        assert_eq!(shard.seconds().await, [1, 2, 3, 4], "seed {seed}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_full_disk_closes_nothing() {
    let disk = MemoryDisk::new();
    let shard = Shard::open(&disk).await;
    assert_eq!(shard.propose(1).await, Ok(Ack::Applied));
    disk.set_capacity(Some(0));
    shard.refused(2).await;
    shard.checkpoint().await.expect_err("the disk is full");
    assert_eq!(shard.seconds().await, [1]);
    disk.set_capacity(None);
    assert_eq!(shard.propose(2).await, Ok(Ack::Duplicate));
    shard.checkpoint().await.expect("there is free space again");
    assert_eq!((shard.seconds().await, shard.reopened()), (vec![1, 2], 0));
    shard.end().await;
}

#[tokio::test(start_paused = true)]
async fn a_disk_that_stays_full_though_it_has_free_space_is_not_believed() {
    let disk = MemoryDisk::new();
    let shard = Shard::open(&disk).await;
    assert_eq!(shard.propose(1).await, Ok(Ack::Applied));
    let full = Fault { kind: ErrorKind::Full, ..Fault::always(Operation::Flush) };
    disk.fail(full.under(DIR));
    for _ in 0..3 {
        shard.checkpoint().await.expect_err("no flush goes well");
        assert_eq!((shard.seconds().await, shard.reopened()), (vec![1], 0));
    }
    disk.clear_faults();
    shard.checkpoint().await.expect("it was opened anew");
    assert_eq!((shard.seconds().await, shard.reopened()), (vec![1], 1));
}

#[tokio::test(start_paused = true)]
async fn a_full_log_takes_entries_again_after_a_checkpoint() {
    let disk = MemoryDisk::new();
    let log =
        streams::Options { segment_bytes: 16 << 10, max_bytes: 384 << 10, ..Default::default() };
    let options = Options { shards: 1, log, ..Options::default() };
    let shard = Shard::open_with(&disk, options).await;
    flushes_fail(&disk);
    let mut seq = 0;
    while shard.propose(seq + 1).await.is_ok() {
        seq += 1;
        assert!(seq < 10_000, "it is never full");
    }
    shard.checkpoint().await.expect_err("no flush goes well");
    disk.clear_faults();
    shard.checkpoint().await.expect("the disk is well again");
    // The entry that found the log full has waited for free space.
    assert_eq!(shard.propose(seq + 1).await, Ok(Ack::Duplicate));
    let total = u128::from(seq + 1);
    assert_eq!((shard.seconds().await.len() as u128, shard.spans().await), (total, total));
    disk.crash(1);
    let shard = Shard::open_with(&disk.reopen(), options).await;
    assert_eq!((shard.seconds().await.len() as u128, shard.spans().await), (total, total));
}

#[tokio::test(start_paused = true)]
async fn a_sole_member_that_restarts_with_a_full_log_is_elected_and_takes_entries() {
    restart_with_a_full_log(false).await;
}

#[tokio::test(start_paused = true)]
async fn a_sole_member_with_a_full_log_recovers_from_a_crash_during_its_election() {
    restart_with_a_full_log(true).await;
}

async fn restart_with_a_full_log(was_being_elected: bool) {
    let with_log_limit = |max_bytes| Options {
        shards: 1,
        log: streams::Options { segment_bytes: 16 << 10, max_bytes, ..Default::default() },
        ..Options::default()
    };
    let disk = MemoryDisk::new();
    let shard = Shard::open_with(&disk, with_log_limit(400 << 10)).await;
    flushes_fail(&disk);
    let mut seq = 0;
    while shard.propose(seq + 1).await.is_ok() {
        seq += 1;
        assert!(seq < 10_000, "it is never full");
    }
    if was_being_elected {
        // The first metadata of a Raft group is its vote, whose last byte says that it has won.
        let replica = shard.handle.groups.replica(SHARD);
        let stream = replica.state.borrow().expect("the shard is open").stream;
        let key = streams::MetadataKey(0);
        let vote = replica.log.reader().metadata(stream, key).expect("is intact");
        let mut vote = vote.expect("it has voted").to_vec();
        *vote.last_mut().expect("is not empty") = 0;
        replica.log.put_metadata(stream, key, vote.into()).await.expect("metadata has a reserve");
    }
    disk.crash(1);
    disk.clear_faults();
    // With the lower limit, not even the empty entry of the election fits.
    let shard = Shard::open_with(&disk.reopen(), with_log_limit(384 << 10)).await;
    assert_eq!(shard.propose(seq + 1).await, Ok(Ack::Applied));
    assert_eq!(shard.spans().await, u128::from(seq + 1));
}

#[tokio::test(start_paused = true)]
async fn rows_without_the_log_behind_them_are_refused() {
    let disk = MemoryDisk::new();
    let shard = Shard::open(&disk).await;
    assert_eq!(shard.propose(1).await, Ok(Ack::Applied));
    shard.end().await;
    let disk = disk.reopen();
    disk.remove_dir("log").await.expect("removes");
    let options = Options { shards: 1, ..Options::default() };
    let refused = RunningStore::start(&disk, options).await.map(drop).expect_err("the log is gone");
    assert!(refused.to_string().contains("come from the same data folder"), "{refused}");
}

/// Tests on RocksDB. The shard's folder is missing when RocksDB writes an SST file, which RocksDB
/// handles like EIO.
#[cfg(feature = "rocksdb")]
mod real {
    use std::path::PathBuf;

    use tributary_disk::real::RealDisk;

    use super::*;

    struct Folder(tempfile::TempDir);

    impl Folder {
        fn new() -> (Folder, RealDisk) {
            let folder = Folder(tempfile::tempdir().expect("a folder"));
            let disk = RealDisk::open(folder.0.path().to_owned(), Default::default());
            (folder, disk.expect("opens"))
        }

        fn here(&self) -> PathBuf {
            self.0.path().join(DIR)
        }

        fn away(&self) -> PathBuf {
            self.0.path().join("away")
        }

        fn take(&self) {
            std::fs::rename(self.here(), self.away()).expect("renames");
        }

        fn bring_back(&self) {
            std::fs::rename(self.away(), self.here()).expect("renames");
        }
    }

    #[tokio::test]
    async fn a_shard_of_rocksdb_heals_with_its_disk() {
        let (folder, disk) = Folder::new();
        let shard = Shard::open(&disk).await;
        let mut taken = vec![];
        for seq in (1..6).step_by(2) {
            assert_eq!(shard.propose(seq).await, Ok(Ack::Applied));
            folder.take();
            shard.checkpoint().await.expect_err("its folder was moved");
            assert_eq!(shard.propose(seq + 1).await, Ok(Ack::Applied));
            folder.bring_back();
            shard.checkpoint().await.expect("its folder is back");
            taken.extend([seq as i64, seq as i64 + 1]);
            assert_eq!(shard.seconds().await, taken);
        }
        assert_eq!(shard.reopened(), 3);
        shard.end().await;
        let shard = Shard::open(&disk).await;
        assert_eq!(shard.seconds().await, taken);
    }

    #[tokio::test]
    async fn a_shard_that_comes_back_empty_is_not_taken_for_what_it_was() {
        let (folder, disk) = Folder::new();
        let shard = Shard::open(&disk).await;
        assert_eq!(shard.propose(1).await, Ok(Ack::Applied));
        shard.checkpoint().await.expect("the disk is well");
        assert_eq!(shard.propose(2).await, Ok(Ack::Applied));
        folder.take();
        shard.checkpoint().await.expect_err("its folder was moved");
        let reason = shard.checkpoint().await.expect_err("another folder");
        assert!(reason.contains("see docs/guides/backup.md"), "{reason}");
        shard.checkpoint().await.expect("a failed shard has nothing to write");
        assert_eq!(shard.handle.failed_shards().len(), 1);
    }
}
