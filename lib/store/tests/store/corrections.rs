//! Corrections replace stored samples, wherever both lie, and leave nothing behind that grows.

use std::collections::BTreeMap;

use proptest::collection::vec;
use proptest::prelude::*;
use tributary_disk::memory::MemoryDisk;
use tributary_model::{DeltaSet, Labels, Naming, SampleValue, SeriesId, Tenant};
use tributary_proto::{Ack, ShardId};
use tributary_selection::{MatchOp, Matcher};
use tributary_store::{
    DeleteId, DeleteRequest, Options, RuleWrite, ShardCommand, StoreHandle, TimeRange,
};
use tributary_time::{Millis, Timestamp};

use crate::support::RunningStore;

const SHARD: ShardId = ShardId(0);

/// Values by the number of their series and their time.
type Values = BTreeMap<(u8, Timestamp), f64>;

#[derive(Clone, Debug)]
enum Step {
    Store(Values),
    Correct(Values),
    Delete(TimeRange),
    Checkpoint,
    Compact,
    Restart,
}

fn labels(series: u8) -> Labels {
    Labels::from_pairs([("__name__", "recorded".to_owned()), ("n", series.to_string())])
}

async fn start(disk: &MemoryDisk) -> RunningStore {
    RunningStore::start(disk, Options { shards: 1, ..Options::default() }).await.expect("opens")
}

async fn write(store: &StoreHandle, kind: fn(bytes::Bytes) -> RuleWrite, values: &Values) {
    let tenant = Tenant::default();
    let mut content = DeltaSet::default();
    for (&(series, time), &value) in values {
        content.tenant(&tenant).sample(&tenant, labels(series), time, value);
    }
    let command = ShardCommand::FromEvaluator { epoch: 1, write: kind(content.encode().into()) };
    assert_eq!(store.propose(SHARD, command).await, Ok(Ack::Applied));
}

async fn delete(store: &StoreHandle, id: usize, range: TimeRange) {
    let request = DeleteRequest {
        id: DeleteId(id as u128),
        tenant: Tenant::default(),
        groups: None,
        naming: Naming::default(),
        series: vec![Matcher::new("__name__", MatchOp::Equal, "recorded").expect("valid")],
        range,
    };
    store.delete(request).await.expect("the delete is accepted");
}

async fn read(store: &StoreHandle) -> Values {
    let tenant = Tenant::default();
    let view = store.views().remove(0);
    let mut values = Values::new();
    for series in 0..2 {
        let id = SeriesId::from_labels(&tenant, &labels(series));
        let found = view.samples(&tenant, &[id], Timestamp::MIN, Timestamp::MAX).await;
        let points: Vec<(Timestamp, SampleValue)> = found.expect("reads").remove(0);
        assert!(points.is_sorted_by(|a, b| a.0 < b.0), "{points:?}");
        values.extend(points.iter().map(|(time, value)| ((series, *time), value.float())));
    }
    values
}

fn steps() -> impl Strategy<Value = Vec<Step>> {
    // The times lie in three periods of eight hours.
    let time = || (1..7i64).prop_map(|step| Timestamp::EPOCH + Millis::from_hours(4 * step));
    let values = || {
        let value = any::<i8>().prop_map(f64::from);
        proptest::collection::btree_map((0..2u8, time()), value, 1..4)
    };
    let range = (time(), 1..9i64)
        .prop_map(|(to, hours)| TimeRange { from: to - Millis::from_hours(hours), to });
    let step = prop_oneof![
        8 => values().prop_map(Step::Store),
        8 => values().prop_map(Step::Correct),
        2 => range.prop_map(Step::Delete),
        2 => Just(Step::Checkpoint),
        1 => Just(Step::Compact),
        1 => Just(Step::Restart),
    ];
    vec(step, 150)
}

async fn check(steps: Vec<Step>) -> Result<(), TestCaseError> {
    let mut disk = MemoryDisk::new();
    let mut store = start(&disk).await;
    let mut expected = Values::new();
    for (number, step) in steps.into_iter().enumerate() {
        match step {
            Step::Store(values) => {
                write(&store, RuleWrite::Samples, &values).await;
                for (key, value) in values {
                    expected.entry(key).or_insert(value);
                }
            }
            Step::Correct(values) => {
                write(&store, RuleWrite::Corrections, &values).await;
                expected.extend(values);
            }
            Step::Delete(range) => {
                delete(&store, number, range).await;
                expected.retain(|(_, time), _| !range.contains(*time));
            }
            Step::Checkpoint => store.checkpoint().await.expect("the disk is well"),
            Step::Compact => store.compact(SHARD).await.expect("the disk is well"),
            Step::Restart => {
                store.stop().await;
                disk.crash(number as u64);
                disk = disk.reopen();
                store = start(&disk).await;
            }
        }
        prop_assert_eq!(&read(&store).await, &expected, "after step {}", number);
    }
    store.stop().await;
    Ok(())
}

proptest! {
    #![proptest_config(ProptestConfig { cases: tributary_oracle::cases(16), max_shrink_iters: 64, ..ProptestConfig::default() })]

    #[test]
    fn the_last_correction_counts_and_otherwise_the_first_sample(steps in steps()) {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build().expect("a runtime");
        runtime.block_on(check(steps))?;
    }
}

#[tokio::test(start_paused = true)]
async fn two_thousand_corrections_take_no_more_space_than_a_few_and_allow_deletes() {
    let values = |round: u32| -> Values {
        let times = (1..=100).map(Timestamp::from_secs);
        times.map(|time| ((0, time), (f64::from(round) + time.as_secs() as f64).sin())).collect()
    };
    let store = start(&MemoryDisk::new()).await;
    write(&store, RuleWrite::Samples, &values(0)).await;
    let mut sizes = Vec::new();
    for round in 1..=2000 {
        write(&store, RuleWrite::Corrections, &values(round)).await;
        if round % 5 == 0 {
            store.compact(SHARD).await.expect("the disk is well");
            let days = store.views()[0].daily_bytes().await.expect("reads");
            sizes.push(days[&Tenant::default()].values().map(|day| day.samples).sum::<u64>());
        }
    }
    // Runs are merged by levels, so their number rises and falls.
    let largest = |sizes: &[u64]| sizes.iter().copied().max().expect("there are some");
    let (earlier, later) = sizes.split_at(sizes.len() / 2);
    assert!(largest(later) < largest(earlier) * 5 / 4, "{sizes:?}");
    assert_eq!(read(&store).await, values(2000));

    delete(&store, 1, TimeRange::ALL).await;
    assert_eq!(read(&store).await, Values::new());
    store.stop().await;
}
