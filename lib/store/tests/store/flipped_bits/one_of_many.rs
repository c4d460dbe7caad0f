//! Damages a file that one shard depends on. At most that shard fails, and the others continue. The
//! failed shard is then replaced by an import or an empty shard.

use std::fs;
use std::path::{Path, PathBuf};

use tributary_disk::real::RealDisk;
use tributary_model::{DeltaSet, Labels, SeriesId, Tenant};
use tributary_proto::{Ack, ProposeError, ShardId};
use tributary_store::Options;
use tributary_time::Timestamp;

use crate::flipped_bits::copy;
use crate::support::{RunningStore, batch_of};

const SHARDS: u16 = 4;
const HURT: ShardId = ShardId(2);
/// The numbers of batches of each shard that are in rows, and that are only in the log.
const ROWS: u64 = 3;
const LOGGED: u64 = 2;

struct Node {
    store: RunningStore,
}

impl Node {
    async fn open(folder: &Path) -> Self {
        let disk = RealDisk::open(folder.to_owned(), Default::default()).expect("a folder");
        let options = Options { shards: SHARDS, ..Options::default() };
        Node { store: RunningStore::start(&disk, options).await.expect("some shard is sound") }
    }

    async fn end(self) {
        self.store.stop().await;
    }

    async fn propose(&self, shard: ShardId, seq: u64) -> Result<Ack, ProposeError> {
        let tenant = Tenant::default();
        let mut content = DeltaSet::default();
        content.tenant(&tenant).sample(&tenant, series(shard), time(seq), seq as f64);
        self.store.propose(shard, batch_of(shard, seq, time(seq), &content)).await
    }

    /// Returns the number of samples in each shard that has not failed.
    async fn sample_counts(&self) -> Vec<(ShardId, usize)> {
        let mut counts = Vec::new();
        for view in self.store.views() {
            let tenant = Tenant::default();
            let shard = view.shard();
            let id = SeriesId::from_labels(&tenant, &series(shard));
            let found = view
                .samples(&tenant, &[id], Timestamp::EPOCH, Timestamp::MAX)
                .await
                .expect("reads");
            counts.push((shard, found[0].len()));
        }
        counts
    }
}

fn time(seq: u64) -> Timestamp {
    Timestamp::from_secs(seq as i64 * 10)
}

/// Returns the labels of a series that belongs to `shard`.
fn series(shard: ShardId) -> Labels {
    let is_home = |labels: &Labels| {
        SeriesId::from_labels(&Tenant::default(), labels).shard(SHARDS) == shard.0
    };
    (0u32..)
        .map(|n| Labels::from_pairs([("__name__", format!("m{n}"))]))
        .find(is_home)
        .expect("there are many")
}

async fn filled(folder: &Path) {
    let node = Node::open(folder).await;
    // Dropping the shard creates its `.place` file.
    node.store.drop_shard(HURT).await.expect("the disk is well");
    for seq in 1..=ROWS + LOGGED {
        for shard in (0..SHARDS).map(ShardId) {
            assert_eq!(node.propose(shard, seq).await, Ok(Ack::Applied));
        }
        if seq == ROWS {
            let shards: Vec<_> = (0..SHARDS).map(ShardId).collect();
            node.store.export("rows", &shards).await.expect("the disk is well");
        }
    }
    let crashed = folder.with_extension("crashed");
    copy(folder, &crashed);
    node.end().await;
    fs::remove_dir_all(folder).expect("it is ours");
    fs::rename(crashed, folder).expect("it is ours");
}

fn only(folder: PathBuf, name: &str) -> PathBuf {
    let files = fs::read_dir(folder).expect("a folder").map(|file| file.expect("a file").path());
    let has_name =
        |path: &PathBuf| path.file_name().is_some_and(|n| n.to_string_lossy().contains(name));
    files.into_iter().find(has_name).expect("it is there")
}

/// Returns an offset within the log record that holds the last sample of the damaged shard.
fn in_log(bytes: &[u8]) -> usize {
    let name = series(HURT);
    let name = name.get("__name__").expect("it has one").as_bytes().to_vec();
    bytes.windows(name.len()).rposition(|part| part == name).expect("it is there")
}

#[tokio::test]
async fn what_is_damaged_of_one_shard_refuses_no_other() {
    let root = tempfile::tempdir().expect("a folder");
    let sound = root.path().join("sound");
    filled(&sound).await;
    let shard = PathBuf::from(format!("shards/{:05}.1", HURT.0));
    type Place = fn(&[u8]) -> usize;
    let middle: Place = |bytes| bytes.len() / 2;
    let cases = [
        ("CURRENT", only(sound.join(&shard), "CURRENT"), middle, true),
        ("MANIFEST", only(sound.join(&shard), "MANIFEST"), middle, true),
        ("log", only(sound.join("log"), ""), in_log as Place, true),
        // The store can recover the content of these files from elsewhere.
        ("place", only(sound.join("shards"), ".place"), middle, false),
        ("count", only(sound.join("shards"), "COUNT"), middle, false),
    ];
    for (what, path, place, is_refused) in cases {
        let folder = root.path().join(what);
        copy(&sound, &folder);
        let path = folder.join(path.strip_prefix(&sound).expect("it is in there"));
        let mut bytes = fs::read(&path).expect("reads");
        let at = place(&bytes);
        bytes[at] ^= 4;
        fs::write(&path, &bytes).expect("writes");

        let node = Node::open(&folder).await;
        let refused: Vec<_> =
            node.store.failed_shards().iter().map(|refused| refused.shard).collect();
        assert_eq!(refused, if is_refused { vec![HURT] } else { vec![] }, "{what}");
        let each = (ROWS + LOGGED) as usize;
        let expected = |hurt: Option<usize>| -> Vec<_> {
            (0..SHARDS)
                .map(ShardId)
                .filter_map(|shard| Some((shard, if shard == HURT { hurt? } else { each })))
                .collect()
        };
        if !is_refused {
            assert_eq!(node.sample_counts().await, expected(Some(each)), "{what}");
            node.end().await;
            continue;
        }
        assert_eq!(node.sample_counts().await, expected(None), "{what}");
        let next = ROWS + LOGGED + 1;
        let error = node.propose(HURT, next).await.expect_err("it is refused").to_string();
        assert!(error.contains("docs/guides/backup.md"), "{error}");
        // The shard is replaced by the export or by an empty one. The edge continues with its next
        // batch.
        let (replaced, before) = match what {
            "CURRENT" => (node.store.import(HURT, &node.store, "rows").await, ROWS as usize),
            _ => (node.store.drop_shard(HURT).await, 0),
        };
        replaced.expect("the disk is well");
        node.store.declare_gap(HURT, before as u64 + 1, next - 1).await;
        assert_eq!(node.sample_counts().await, expected(Some(before)), "{what}");
        assert_eq!(node.propose(HURT, next).await, Ok(Ack::Applied), "{what}");
        assert!(node.store.failed_shards().is_empty(), "{what}");
        node.end().await;
        let node = Node::open(&folder).await;
        assert_eq!(node.sample_counts().await, expected(Some(before + 1)), "{what}");
        assert_eq!(node.propose(HURT, next + 1).await, Ok(Ack::Applied), "{what}");
        assert_eq!(node.propose(HURT, next + 1).await, Ok(Ack::Duplicate), "{what}");
        node.end().await;
    }
}
