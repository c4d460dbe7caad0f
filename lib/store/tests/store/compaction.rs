//! Compaction does not change read results. They equal the merge of all batches before a
//! compaction, after it, and for a reader that was opened before it.

use std::collections::BTreeMap;

use bytes::Bytes;
use proptest::collection::vec;
use proptest::prelude::*;
use tributary_disk::memory::MemoryDisk;
use tributary_model::{
    Delta, DeltaSet, Group, GroupContent, GroupId, Labels, Layout, SampleValue, SeriesId, Tenant,
    WindowEnd,
};
use tributary_proto::{
    Ack, BootId, DeltaBatch, Digest, EdgeId, ProducerId, ProducerMessage, Seq, ShardId,
};
use tributary_store::{Options, StoreHandle, View};
use tributary_time::{Millis, Timestamp};

use crate::support::{RunningStore, everything, since};

const SHARD: ShardId = ShardId(0);
/// The minimum number of commits, enough for compacted rows to be compacted again.
const COMMITS: usize = 65;
/// The number of commits between two readers that are kept open.
const READ_EVERY: usize = 7;
const PARTITION: Millis = Millis::from_hours(8);

/// The layout, group, partition, minute within the partition, and duration of a span.
type SpanPart = (u8, u8, i64, i64, u64);
/// The series, partition, second within the partition, and value of a sample. Two samples with the
/// same timestamp may have different values.
type SamplePart = (u8, i64, i64, i8);

fn layouts() -> [Layout; 2] {
    let coarse = Layout::new(Millis::MINUTE, vec![1_000, 1_000_000]).expect("ascends");
    [Layout::default(), coarse]
}

fn group(number: u8) -> Group {
    Group { service: format!("s{number}"), ..Group::default() }
}

fn series(number: u8) -> Labels {
    Labels::from_pairs([("__name__", format!("m{number}"))])
}

fn content(spans: &[SpanPart], samples: &[SamplePart]) -> DeltaSet {
    let tenant = Tenant::default();
    let mut content = DeltaSet::default();
    let tenant_content = content.tenant(&tenant);
    // One group that every commit touches, so that there is always something to compact.
    for &(layout, number, partition, minute, duration_ns) in spans.iter().chain(&[(0, 9, 0, 1, 5)])
    {
        let layout = &layouts()[usize::from(layout)];
        let group = group(number);
        let id = group.id(&tenant);
        let empty = GroupContent { group, windows: BTreeMap::new() };
        let layout_content = tenant_content.layout(layout.id(), layout);
        let group_content = layout_content.groups.entry(id).or_insert(empty);
        let end =
            WindowEnd::at(Timestamp::EPOCH + partition * PARTITION + Millis::from_mins(minute));
        let delta = group_content.windows.entry(end).or_default();
        delta.observe(layout, duration_ns);
    }
    for &(number, partition, second, value) in samples {
        let time = Timestamp::from_secs(second) + partition * PARTITION;
        tenant_content.sample(&tenant, series(number), time, value.into());
    }
    content
}

fn commits() -> impl Strategy<Value = Vec<DeltaSet>> {
    let spans = vec((0..2u8, 0..3u8, -1..3i64, 0..4i64, any::<u64>()), 0..6);
    let samples = vec((0..2u8, -1..3i64, 0..3i64, any::<i8>()), 0..6);
    let commit = (spans, samples).prop_map(|(spans, samples)| content(&spans, &samples));
    vec(commit, COMMITS..COMMITS + 8)
}

fn batch(seq: u64, content: &DeltaSet) -> ProducerMessage {
    ProducerMessage::Batch(DeltaBatch {
        producer: ProducerId { edge: EdgeId([1; 16]), boot: BootId([1; 8]) },
        shard: SHARD,
        seq: Seq(seq),
        digest: Digest(content.digest()),
        // The watermark is close to all samples.
        watermark_ms: 2 * PARTITION.as_ms(),
        payload: Bytes::from(content.encode()),
    })
}

async fn digest(view: &View) -> Digest {
    view.content_digest().await.expect("the shard can be read")
}

fn view(handle: &StoreHandle) -> View {
    handle.views().remove(0)
}

/// For each group, the opening count and sum of each layout, and the windows after the opening.
type Answers = Vec<(Vec<(u128, u128)>, Vec<(WindowEnd, Delta)>)>;

async fn answers(view: &View, groups: &[GroupId], from: Timestamp) -> Answers {
    let tenant = Tenant::default();
    let histories = view.group_histories(&tenant, groups, since(from), &everything()).await;
    let histories = histories.expect("the shard can be read").into_iter();
    histories
        .map(|history| {
            let layouts = history.layouts.into_values();
            let mut openings = Vec::new();
            let mut windows = Vec::new();
            for layout_history in layouts {
                openings.push((layout_history.opening.count, layout_history.opening.sum));
                windows.extend(layout_history.windows.deltas());
            }
            (openings, windows)
        })
        .collect()
}

/// Reads the samples of each series after `from`.
async fn points(
    view: &View,
    series: &[SeriesId],
    from: Timestamp,
) -> Vec<BTreeMap<Timestamp, SampleValue>> {
    let histories = view.samples(&Tenant::default(), series, from, Timestamp::MAX).await;
    histories
        .expect("the shard can be read")
        .into_iter()
        .map(|points| points.into_iter().collect())
        .collect()
}

/// Computes the expected read results from the merged batches.
fn expected(content: &DeltaSet, groups: &[GroupId], from: Timestamp) -> Answers {
    let tenant_content = &content.tenants[&Tenant::default()];
    let mut answers = Answers::new();
    for id in groups {
        let mut openings = Vec::new();
        let mut windows = Vec::new();
        let held = tenant_content.layouts.values().filter_map(|layout_content| {
            Some((&layout_content.layout, layout_content.groups.get(id)?))
        });
        for (layout, group_content) in held {
            // The result has the buckets that the projection asks for.
            let asked = layout.classic_buckets(Layout::default().fine_bounds_ns());
            let mut opening = (0u128, 0u128);
            for (end, delta) in &group_content.windows {
                if end.timestamp() <= from {
                    opening.0 = opening.0.wrapping_add(delta.count.into());
                    opening.1 = opening.1.wrapping_add(delta.sum);
                } else {
                    let mut buckets = BTreeMap::new();
                    for (bucket, weight) in &delta.buckets {
                        *buckets.entry(asked[usize::from(*bucket)]).or_default() += weight;
                    }
                    windows
                        .push((*end, Delta { buckets: buckets.into_iter().collect(), ..*delta }));
                }
            }
            openings.push(opening);
        }
        answers.push((openings, windows));
    }
    answers
}

async fn check(commits: &[DeltaSet], from: Timestamp) -> Result<(), TestCaseError> {
    let disk = MemoryDisk::new();
    let handle =
        RunningStore::start(&disk, Options { shards: 1, head_bytes: 0, ..Options::default() })
            .await
            .expect("opens");
    let groups: Vec<_> = [0, 1, 2, 9].map(|number| group(number).id(&Tenant::default())).to_vec();
    let ids = [0, 1].map(|number| SeriesId::from_labels(&Tenant::default(), &series(number)));
    let mut merged = DeltaSet::default();
    // The open readers, each with the results that it returned at first.
    let mut readers = Vec::new();
    for (number, content) in (1..).zip(commits) {
        prop_assert_eq!(handle.propose(SHARD, batch(number, content)).await, Ok(Ack::Applied));
        merged.merge(content.clone());
        let number = number as usize;
        if !number.is_multiple_of(READ_EVERY) && number != commits.len() {
            continue;
        }
        let view = view(&handle);
        prop_assert_eq!(digest(&view).await, Digest(merged.digest()), "after commit {}", number);
        let results = answers(&view, &groups, from).await;
        prop_assert_eq!(&results, &expected(&merged, &groups, from), "after commit {}", number);
        let samples = points(&view, &ids, from).await;
        readers.push((view, Digest(merged.digest()), results, samples));
    }
    prop_assert!(handle.metrics().compactions.get() > 2);
    for (view, then, results, samples) in &readers {
        prop_assert_eq!(digest(view).await, *then, "a reader that began before");
        prop_assert_eq!(&answers(view, &groups, from).await, results);
        prop_assert_eq!(&points(view, &ids, from).await, samples);
    }
    handle.stop().await;
    disk.crash(from.as_ms() as u64);
    let disk = disk.reopen();
    let handle =
        RunningStore::start(&disk, Options { shards: 1, head_bytes: 0, ..Options::default() })
            .await
            .expect("opens");
    prop_assert_eq!(digest(&view(&handle)).await, Digest(merged.digest()), "after a crash");
    Ok(())
}

proptest! {
    #![proptest_config(ProptestConfig { cases: tributary_oracle::cases(8), max_shrink_iters: 64, ..ProptestConfig::default() })]

    #[test]
    fn what_is_answered_does_not_change_with_a_compaction(
        commits in commits(),
        from_ms in -2 * PARTITION.as_ms()..3 * PARTITION.as_ms(),
    ) {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build().expect("a runtime");
        runtime.block_on(check(&commits, Timestamp::from_ms(from_ms)))?;
    }
}

#[tokio::test(start_paused = true)]
async fn many_new_series_are_indexed_within_five_minutes() {
    for (count, checkpoints) in [(200, 0), (300, 1)] {
        let options = Options { shards: 1, ..Options::default() };
        let handle = RunningStore::start(&MemoryDisk::new(), options).await.expect("opens");
        let tenant = Tenant::default();
        let mut content = DeltaSet::default();
        for number in 0..count {
            let labels = Labels::from_pairs([("__name__", format!("m{number}"))]);
            content.tenant(&tenant).sample(&tenant, labels, Timestamp::from_secs(1), 1.0);
        }
        // Each scrape lets the shard check whether a checkpoint is due.
        for seq in 1..=22 {
            assert_eq!(handle.propose(SHARD, batch(seq, &content)).await, Ok(Ack::Applied));
            tokio::time::sleep(std::time::Duration::from_secs(15)).await;
        }
        assert_eq!(handle.metrics().checkpoints.get(), checkpoints, "{count} series");
        handle.stop().await;
    }
}
