//! Flips a bit in each kind of file. Either the store does not open, or its shard fails, or all
//! read results are unchanged. `FLIPS=1000` sets the number of flips for each kind.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use rand::rngs::StdRng;
use rand::seq::SliceRandom;
use rand::{Rng, SeedableRng};
use tempfile::TempDir;
use tributary_proto::{ProducerMessage, Seq};
use tributary_time::Timestamp;

use crate::flipped_bits::check::check;
use crate::flipped_bits::copy;
use crate::flipped_bits::fixture::{PARTITION, Running, SentData, tables};
use crate::support::producer;

const GROUPS: u16 = 40;
const FLIPS: u64 = 2;
/// A head size in bytes that is too large to trigger a checkpoint.
const LARGE: usize = 64 << 20;

#[derive(Debug, Default)]
struct Seen {
    as_it_was: u64,
    failed_later: u64,
    not_opened: u64,
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_flipped_bit_in_any_file_makes_no_answer_wrong() {
    let flips = std::env::var("FLIPS").map_or(FLIPS, |many| many.parse().expect("a number"));
    let (sound, sent) = crashed().await;
    let mut seen = BTreeMap::<String, Seen>::new();
    for (kind, paths) in kinds(sound.path()) {
        let seen = seen.entry(kind.clone()).or_default();
        for seed in 0..flips {
            let mut rng = StdRng::seed_from_u64(seed);
            let folder = tempfile::tempdir().expect("a folder");
            copy(sound.path(), folder.path());
            let path = paths.choose(&mut rng).expect("there is one");
            let mut bytes = fs::read(sound.path().join(path)).expect("reads");
            let at = rng.gen_range(0..bytes.len());
            let bit = rng.gen_range(0..8);
            bytes[at] ^= 1 << bit;
            fs::write(folder.path().join(path), &bytes).expect("writes");
            let what = format!("{kind}, seed {seed}: bit {bit} of byte {at} in {path:?}");
            match Running::open(folder.path()).await {
                Err(reason) => {
                    assert!(!reason.is_empty(), "{what}");
                    seen.not_opened += 1;
                }
                Ok(running) => {
                    let answers =
                        check(&running, &sent, Timestamp::from_secs(90) + PARTITION).await;
                    let answers = answers.unwrap_or_else(|error| panic!("{what}: {error}"));
                    if answers {
                        seen.as_it_was += 1;
                    } else {
                        seen.failed_later += 1;
                    }
                    running.end().await;
                }
            }
        }
    }
    for (kind, seen) in &seen {
        println!("{kind}: {seen:?}");
    }
}

/// Returns a data folder as a crash leaves it: with rows, and with batches that are only in the
/// log.
async fn crashed() -> (TempDir, SentData) {
    let folder = tempfile::tempdir().expect("a folder");
    let left = tempfile::tempdir().expect("a folder");
    let mut sent = SentData::fill(folder.path(), GROUPS).await;
    let running = Running::with_head(folder.path(), LARGE).await.expect("opens");
    running.rest().await;
    for minute in 13..16 {
        sent.more(&running, 2, minute).await;
    }
    // A damaged last record looks like a torn write, so the log must not end with a batch.
    running
        .propose(ProducerMessage::Watermark {
            producer: producer(2),
            after: Seq(0),
            watermark_ms: 0,
        })
        .await;
    copy(folder.path(), left.path());
    running.end().await;
    (left, sent)
}

/// Lists the files that are not empty, grouped by kind.
fn kinds(folder: &Path) -> BTreeMap<String, Vec<PathBuf>> {
    let mut kinds = BTreeMap::<String, Vec<PathBuf>>::new();
    let within = |path: &Path| path.strip_prefix(folder).expect("it is there").to_owned();
    for (family, path) in tables(folder) {
        kinds.entry(format!("table of {family}")).or_default().push(within(&path));
    }
    let mut folders = vec![folder.to_owned()];
    while let Some(next) = folders.pop() {
        for entry in fs::read_dir(next).expect("lists") {
            let path = entry.expect("an entry").path();
            if path.is_dir() {
                folders.push(path);
            } else if path.extension().is_none_or(|end| end != "sst")
                && fs::metadata(&path).expect("is there").len() > 0
            {
                let path = within(&path);
                let name = path.to_string_lossy().replace(|c: char| c.is_ascii_digit(), "");
                kinds.entry(name).or_default().push(path);
            }
        }
    }
    kinds
}
