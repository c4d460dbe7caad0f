//! The disk space of expired data is freed without a restart or a request.

#![cfg(feature = "rocksdb")]

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use tokio::time::{sleep, timeout};
use tributary_disk::real::{self, RealDisk};
use tributary_model::{DeltaSet, Labels, Tenant};
use tributary_proto::{Ack, ProducerMessage, ShardId};
use tributary_store::{Options, RetentionCutoffs, RuleWrite, SetRetention, ShardCommand};
use tributary_time::{Millis, Timestamp};

use crate::support::{RunningStore, batch_of, midnight};

const SHARD: ShardId = ShardId(0);
const SERIES: u32 = 100;
/// A month and a part of the next.
const DAYS: u32 = 40;

/// Returns one day of data that does not compress.
fn day(day: u32) -> DeltaSet {
    let mut content = DeltaSet::default();
    let tenant = Tenant::default();
    let tenant_content = content.tenant(&tenant);
    for series in 0..SERIES {
        let labels = Labels::from_pairs([("__name__", format!("m{series}"))]);
        for minute in (0..1440).step_by(10) {
            let time = midnight(day.into()) + Millis::from_mins(minute);
            let noise = (f64::from(series) * 1440.0 + minute as f64 + f64::from(day)).sin();
            tenant_content.sample(&tenant, labels.clone(), time, noise);
        }
    }
    content
}

fn batch(number: u32) -> ProducerMessage {
    let content = day(number);
    batch_of(SHARD, u64::from(number) + 1, midnight(number.into()), &content)
}

/// Returns the total size of the SST files in a folder and its subfolders.
fn table_bytes(folder: &Path) -> u64 {
    let entries = std::fs::read_dir(folder).expect("can be listed").filter_map(Result::ok);
    entries
        .map(|entry| {
            // RocksDB may delete an SST file at any moment.
            let Ok(found) = entry.metadata() else { return 0 };
            let is_table = entry.path().extension().is_some_and(|end| end == "sst");
            if found.is_dir() {
                table_bytes(&entry.path())
            } else {
                found.len() * u64::from(is_table)
            }
        })
        .sum()
}

#[tokio::test]
async fn the_days_of_samples_add_up_to_about_their_bytes() {
    let folder = tempfile::tempdir().expect("a folder");
    let disk = RealDisk::open(folder.path().into(), real::Options::default()).expect("opens");
    let options = Options { shards: 1, ..Options::default() };
    let handle = RunningStore::start(&disk, options).await.expect("opens");
    for number in 0..DAYS {
        assert_eq!(handle.propose(SHARD, batch(number)).await, Ok(Ack::Applied));
    }
    handle.checkpoint().await.expect("the disk is well");
    let days = &handle.views()[0].daily_bytes().await.expect("reads")[&Tenant::default()];
    assert!((0..i64::from(DAYS)).all(|day| days[&day].raw == 0), "{days:?}");
    // Each sample is eight bytes of noise.
    let expected = u64::from(SERIES * DAYS) * 144 * 8;
    let bytes: u64 = days.values().map(|day| day.samples).sum();
    assert!((expected / 2..expected * 4).contains(&bytes), "{bytes} of {expected}");
    handle.stop().await;
}

#[tokio::test]
async fn expired_days_give_their_space_back() {
    let folder = tempfile::tempdir().expect("a folder");
    let disk = RealDisk::open(folder.path().into(), real::Options::default()).expect("opens");
    let options = Options { shards: 1, ..Options::default() };
    let handle = RunningStore::start(&disk, options).await.expect("opens");
    for number in 0..DAYS {
        assert_eq!(handle.propose(SHARD, batch(number)).await, Ok(Ack::Applied));
    }
    handle.checkpoint().await.expect("the disk is well");
    let before = table_bytes(folder.path());
    let reader = handle.views().remove(0);
    let compactions = handle.metrics().compactions.get();
    let until = midnight((DAYS - 1).into());
    let kept = RetentionCutoffs { samples: until, ..RetentionCutoffs::default() };
    let cut = SetRetention { tenant: Tenant::default().as_str().to_owned(), cutoffs: kept };
    assert_eq!(handle.propose(SHARD, cut).await, Ok(Ack::Applied));
    let smaller = async {
        // RocksDB deletes files in the background, without a notification.
        while table_bytes(folder.path()) > before / 2 {
            sleep(Duration::from_millis(50)).await;
        }
    };
    // A compaction drops the expired days while the reader is still open.
    crate::support::compactions_beyond(&handle, compactions).await;
    let tenant = Tenant::default();
    let ids: Vec<_> = reader.series(&tenant).await.expect("reads").into_keys().collect();
    let read =
        reader.samples(&tenant, &ids, Timestamp::from_ms(-1), Timestamp::MAX).await.expect("reads");
    let points = read.iter().map(Vec::len).sum::<usize>();
    assert_eq!(points as u32, SERIES * DAYS * 144, "who began before sees all that was there");
    drop(reader);
    let done = timeout(Duration::from_secs(60), smaller).await;
    let now = table_bytes(folder.path());
    assert!(done.is_ok(), "{now} bytes of {before} are still there");
    handle.stop().await;
}

#[tokio::test]
async fn the_files_of_a_finished_day_are_not_written_again() {
    let folder = tempfile::tempdir().expect("a folder");
    let disk = RealDisk::open(folder.path().into(), real::Options::default()).expect("opens");
    let options = Options { shards: 1, ..Options::default() };
    let handle = RunningStore::start(&disk, options).await.expect("opens");
    let mut backed_up = BTreeMap::new();
    let mut last_bytes = 0;
    for number in 0..DAYS / 2 {
        assert_eq!(handle.propose(SHARD, batch(number)).await, Ok(Ack::Applied));
        // A late sample for the middle of the history.
        let mut late = DeltaSet::default();
        let labels = Labels::from_pairs([("__name__", "late")]);
        let time = Timestamp::EPOCH + Millis::from_days(number.into()) / 2 + Millis::ONE;
        late.tenant(&Tenant::default()).sample(&Tenant::default(), labels, time, 1.0);
        let write = RuleWrite::Samples(late.encode().into());
        let command = ShardCommand::FromEvaluator { epoch: 1, write };
        assert_eq!(handle.propose(SHARD, command).await, Ok(Ack::Applied));
        handle.compact(SHARD).await.expect("the disk is well");
        let manifest = handle.export(&format!("day{number}"), &[SHARD]).await.expect("exports");
        let tables = manifest.parts[0].files.iter().filter(|file| file.name.ends_with(".sst"));
        last_bytes = tables.clone().map(|file| file.bytes).sum();
        backed_up.extend(tables.map(|file| (file.name.clone(), file.bytes)));
    }
    let all_bytes: u64 = backed_up.values().sum();
    assert!(
        all_bytes < 2 * last_bytes,
        "the backups have {all_bytes} bytes, the shard {last_bytes}"
    );
    handle.stop().await;
}
