//! Tests that invalid exports, imports and drops of shards are rejected and change nothing.
//! `histories` covers the successful ones.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use futures::join;
use tokio::task::yield_now;
use tokio::time::advance;
use tributary_disk::memory::MemoryDisk;
use tributary_disk::{ColumnFamilies, Disk, DiskError, ErrorKind, File, Files, Lock};
use tributary_proto::{Ack, ProducerMessage, ProposeError, Seq, ShardId};
use tributary_store::export::ExportError;
use tributary_store::{Options, RetentionCutoffs, SetRetention, StoreHandle};
use tributary_time::Timestamp;

use crate::support::{RunningStore, midnight, producer};

const SHARD: ShardId = ShardId(0);

/// Registers a producer by its first watermark.
async fn speak(store: &StoreHandle, boot: u8) -> Result<Ack, ProposeError> {
    let word = ProducerMessage::Watermark {
        producer: producer(boot),
        after: Seq(0),
        watermark_ms: boot.into(),
    };
    store.propose(SHARD, word).await
}

/// Returns the boot numbers of the live producers.
fn heard(store: &StoreHandle) -> Vec<u8> {
    let live = store.views()[0].completeness().live;
    live.iter().map(|(producer, _)| producer.boot.0[0]).collect()
}

async fn open(disk: &(impl Disk + Clone), shards: u16) -> RunningStore {
    RunningStore::start(disk, Options { shards, ..Options::default() }).await.expect("opens")
}

#[tokio::test(start_paused = true)]
async fn the_first_watermark_of_a_producer_holds_completeness_back_after_a_crash() {
    for seed in 0..20 {
        let disk = MemoryDisk::new();
        let store = open(&disk, 1).await;
        assert_eq!(speak(&store, 1).await, Ok(Ack::Applied));
        disk.crash(seed);
        let store = open(&disk.reopen(), 1).await;
        assert_eq!(speak(&store, 9).await, Ok(Ack::Applied));
        assert_eq!(
            store.views()[0].completeness().complete_to,
            Some(Timestamp::from_ms(1)),
            "seed {seed}"
        );
    }
}

#[tokio::test(start_paused = true)]
async fn an_interrupted_import_does_not_fetch_its_files_again_after_a_crash() {
    let source_disk = MemoryDisk::new();
    let source = open(&source_disk, 1).await;
    speak(&source, 1).await.expect("it is well");
    let manifest = source.export("one", &[SHARD]).await.expect("it is well");
    let last = manifest.part(SHARD).and_then(|part| part.files.last()).expect("it has files");
    let in_export = |name: &str| format!("exports/one/00000/{name}");
    source_disk.rename(&in_export(&last.name), &in_export("aside")).await.expect("it exists");
    let disk = MemoryDisk::new();
    let store = open(&disk, 1).await;
    store.import(SHARD, &source, "one").await.expect_err("a file is missing");
    disk.crash(1);

    let disk = disk.reopen();
    let fetched = disk.list("shards/00000.partial").await.expect("lists");
    assert!(!fetched.is_empty());
    for name in fetched {
        source_disk.remove(&in_export(&name)).await.expect("it exists");
    }
    source_disk.rename(&in_export("aside"), &in_export(&last.name)).await.expect("it exists");
    let store = open(&disk, 1).await;
    store.import(SHARD, &source, "one").await.expect("it has the other files");
    assert_eq!(heard(&store), [1]);
}

#[tokio::test(start_paused = true)]
async fn what_cannot_be_imported_changes_nothing() {
    let disk = MemoryDisk::new();
    let store = open(&disk, 1).await;
    speak(&store, 1).await.expect("it is well");
    store.export("one", &[SHARD]).await.expect("it is well");
    let import = async |into: &RunningStore| into.import(SHARD, &store, "one").await;
    let empty = open(&MemoryDisk::new(), 1).await;
    let path = "exports/one/00000/commit.rows";
    let sound = disk.read(path).await.expect("reads").expect("is there");
    let mut bytes = sound.to_vec();
    bytes[3] ^= 1;
    disk.replace(path, bytes.into()).await.expect("writes");
    let refused = import(&empty).await;
    assert!(matches!(refused, Err(ExportError::Damaged { .. })), "{refused:?}");
    assert_eq!((heard(&store), heard(&empty)), (vec![1], vec![]));
    disk.replace(path, sound).await.expect("writes");
    import(&empty).await.expect("it is as it was exported");
    assert_eq!((speak(&empty, 2).await, heard(&empty)), (Ok(Ack::Applied), vec![1, 2]));
}

#[tokio::test(start_paused = true)]
async fn an_export_holds_an_entry_that_changed_nothing() {
    let store = open(&MemoryDisk::new(), 1).await;
    let gone = midnight(90);
    let kept =
        RetentionCutoffs { raw: gone, minutes: gone, hours: gone, exemplars: gone, samples: gone };
    store
        .propose(SHARD, SetRetention { tenant: "default".into(), cutoffs: kept })
        .await
        .expect("it is well");
    store.checkpoint().await.expect("it is well");
    let before = store.views()[0].entries();
    let again = SetRetention { tenant: "default".into(), cutoffs: kept };
    store.propose(SHARD, again).await.expect("it is well");
    let exported = store.export("all", &[SHARD]).await.expect("it is well");
    assert_eq!(exported.parts[0].entries, before + 1);
}

#[tokio::test(start_paused = true)]
async fn a_reader_keeps_what_was_dropped_and_its_folder_is_removed_afterwards() {
    let disk = MemoryDisk::new();
    let store = open(&disk, 1).await;
    speak(&store, 1).await.expect("it is well");
    store.checkpoint().await.expect("it is well");
    let reader = store.views().remove(0);
    store.drop_shard(SHARD).await.expect("it is well");
    assert!(heard(&store).is_empty());
    assert!(reader.replica_digest().await.is_ok());
    let folders = async || {
        let names = disk.list("shards").await.expect("lists");
        names.into_iter().filter(|name| name.starts_with('0')).collect::<Vec<_>>()
    };
    assert_eq!(folders().await, ["00000", "00000.1", "00000.place"]);
    drop(reader);
    speak(&store, 2).await.expect("it is well");
    store.checkpoint().await.expect("it is well");
    assert_eq!(
        (folders().await, heard(&store)),
        (vec!["00000.1".into(), "00000.place".into()], vec![2])
    );
}

/// A disk that replaces a shard's `.place` file, but reports that the replacement failed.
#[derive(Clone)]
struct Liar {
    disk: MemoryDisk,
    lies: Arc<AtomicBool>,
    fails: Arc<AtomicBool>,
}

fn failed(path: &str) -> DiskError {
    DiskError::new(ErrorKind::Io, path, "replace", "told to fail")
}

#[async_trait]
impl Disk for Liar {
    async fn families(
        &self,
        dir: &str,
        names: &'static [&'static str],
    ) -> tributary_disk::Result<Arc<dyn ColumnFamilies>> {
        self.disk.families(dir, names).await
    }
}

#[async_trait]
impl Files for Liar {
    async fn open(&self, path: &str) -> tributary_disk::Result<Arc<dyn File>> {
        self.disk.open(path).await
    }

    async fn read(&self, path: &str) -> tributary_disk::Result<Option<Bytes>> {
        self.disk.read(path).await
    }

    async fn replace(&self, path: &str, bytes: Bytes) -> tributary_disk::Result<()> {
        if path.ends_with(".place") && self.fails.load(Ordering::Relaxed) {
            return Err(failed(path));
        }
        // Each replacement first confirms the present folder.
        let before = self.disk.read(path).await?;
        let is_switch = path.ends_with(".place") && before.is_some_and(|before| before != bytes);
        self.disk.replace(path, bytes).await?;
        if is_switch && self.lies.swap(false, Ordering::Relaxed) {
            self.fails.store(true, Ordering::Relaxed);
            return Err(failed(path));
        }
        Ok(())
    }

    async fn list(&self, dir: &str) -> tributary_disk::Result<Vec<String>> {
        self.disk.list(dir).await
    }

    async fn create_dir(&self, dir: &str) -> tributary_disk::Result<()> {
        self.disk.create_dir(dir).await
    }

    async fn sync_dir(&self, dir: &str) -> tributary_disk::Result<()> {
        self.disk.sync_dir(dir).await
    }

    async fn rename(&self, from: &str, to: &str) -> tributary_disk::Result<()> {
        self.disk.rename(from, to).await
    }

    async fn remove(&self, path: &str) -> tributary_disk::Result<()> {
        self.disk.remove(path).await
    }

    async fn remove_dir(&self, dir: &str) -> tributary_disk::Result<()> {
        self.disk.remove_dir(dir).await
    }

    async fn link(&self, from: &str, to: &str) -> tributary_disk::Result<()> {
        self.disk.link(from, to).await
    }

    async fn lock(&self, path: &str) -> tributary_disk::Result<Box<dyn Lock>> {
        self.disk.lock(path).await
    }
}

#[tokio::test(start_paused = true)]
async fn nothing_is_acked_while_a_start_may_find_the_shard_dropped() {
    let lies = Arc::new(AtomicBool::new(true));
    let fails = Arc::default();
    let disk = Liar { disk: MemoryDisk::new(), lies, fails };
    let store = open(&disk, 1).await;
    assert_eq!(speak(&store, 1).await, Ok(Ack::Applied));
    store.drop_shard(SHARD).await.expect_err("it may have been dropped, or not");
    speak(&store, 2).await.expect_err("a start would not find it");
    disk.fails.store(false, Ordering::Relaxed);
    assert_eq!(speak(&store, 2).await, Ok(Ack::Applied));
    disk.disk.crash(1);
    let store = open(&disk.disk.reopen(), 1).await;
    assert_eq!(heard(&store), [1, 2]);
}

/// Crashes the disk after `turns` yields to the other tasks.
async fn crash(disk: &MemoryDisk, turns: u64) {
    for _ in 0..turns {
        yield_now().await;
    }
    disk.crash(turns);
}

/// The number of attempts that finish before the crash after which a test ends.
const ENOUGH: usize = 10;

#[tokio::test(start_paused = true)]
async fn a_crash_at_any_turn_leaves_what_a_shard_held_or_what_it_is_to_hold() {
    let backup = open(&MemoryDisk::new(), 1).await;
    speak(&backup, 1).await.expect("it is well");
    speak(&backup, 2).await.expect("it is well");
    backup.export("one", &[SHARD]).await.expect("it is well");
    let mut turns = 0;
    let mut whole = 0;
    let mut seen = BTreeSet::new();
    while whole < ENOUGH {
        let disk = MemoryDisk::new();
        let store = open(&disk, 1).await;
        speak(&store, 3).await.expect("it is well");
        let moving = async {
            let dropped = store.drop_shard(SHARD).await.is_ok();
            let import = store.import(SHARD, &backup, "one");
            (dropped, dropped && import.await.is_ok())
        };
        let (moved, ()) = join!(moving, crash(&disk, turns));
        let disk = disk.reopen();
        let store = open(&disk, 1).await;
        let live_boots = heard(&store);
        let possible: &[&[u8]] = match moved {
            (false, _) => &[&[3], &[]],
            (true, false) => &[&[], &[1, 2]],
            (true, true) => &[&[1, 2]],
        };
        assert!(possible.contains(&&*live_boots), "{turns} yields, {moved:?}: {live_boots:?}");
        // The files of an interrupted import are kept until the first write after six hours.
        advance(Duration::from_secs(6 * 3600)).await;
        for edge in [4, 5] {
            assert_eq!(speak(&store, edge).await, Ok(Ack::Applied), "{turns} yields");
        }
        let folders = disk.list("shards").await.expect("lists");
        let folders =
            folders.iter().filter(|name| name.starts_with('0') && !name.ends_with("place"));
        assert_eq!(folders.count(), 1, "{turns} yields");
        seen.insert((moved, live_boots));
        whole += usize::from(moved.1);
        turns += 1;
    }
    assert!(seen.len() >= 3, "too little happened: {seen:?}");
}

#[tokio::test(start_paused = true)]
async fn a_crash_at_any_turn_leaves_a_whole_export_or_none() {
    let mut turns = 0;
    let mut whole = 0;
    let mut torn = 0;
    while whole < ENOUGH {
        let disk = MemoryDisk::new();
        let store = open(&disk, 1).await;
        speak(&store, 1).await.expect("it is well");
        let (exported, ()) = join!(store.export("one", &[SHARD]), crash(&disk, turns));
        let disk = disk.reopen();
        let store = open(&disk, 1).await;
        if store.exports().await.expect("lists").is_empty() {
            assert!(exported.is_err(), "{turns} yields");
            assert!(disk.list("exports").await.expect("lists").is_empty(), "{turns} yields");
            torn += 1;
        } else {
            let other = open(&MemoryDisk::new(), 1).await;
            let import = other.import(SHARD, &store, "one");
            import.await.expect("it is whole");
            assert_eq!(heard(&other), [1]);
        }
        whole += usize::from(exported.is_ok());
        turns += 1;
    }
    assert!(torn > 0);
}
