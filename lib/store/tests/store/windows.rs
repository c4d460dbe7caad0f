//! Reads with cuts give the same sums as reads of single windows, and load only what they need.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::select;
use tributary_disk::ErrorKind;
use tributary_disk::memory::MemoryDisk;
use tributary_model::{
    Delta, DeltaSet, Family, Group, GroupContent, GroupId, Layout, Naming, Tenant, WindowEnd,
};
use tributary_proto::{Ack, ShardId};
use tributary_runtime::DAY_MS;
use tributary_store::{
    CounterSum, DeleteId, DeleteRequest, MatchOp, Matcher, Options, ReadCounters, ReadCounts,
    RetentionCutoffs, SetRetention, TimeRange, View, WindowRequest, WindowVisitor,
};

use crate::support::{RunningStore, batch_of};

const SHARD: ShardId = ShardId(0);
const MINUTE_MS: i64 = 60_000;
const HOUR_MS: i64 = 60 * MINUTE_MS;
/// The 31st of January. The data begins on the last day of a month, since rollups are made by month.
const START_MS: i64 = 30 * DAY_MS;
const GROUPS: u8 = 3;

/// Spans of one group in every `distance`th window.
#[derive(Clone, Debug)]
struct Burst {
    group: u8,
    width_ms: i64,
    from_ms: i64,
    windows: i64,
    distance: i64,
}

#[derive(Clone, Debug)]
enum Step {
    Add(Burst),
    Checkpoint,
    Compact,
    Delete(u8, TimeRange),
    /// Moves the cutoffs of raw windows, minutes and hours to these days after the start.
    Retain([i64; 3]),
}

struct Shard {
    store: RunningStore,
    steps: u64,
    batches: u64,
}

impl Shard {
    async fn after(steps: impl IntoIterator<Item = Step>) -> Self {
        let options = Options { shards: 1, ..Options::default() };
        let store = RunningStore::start(&MemoryDisk::new(), options).await.expect("opens");
        let mut shard = Shard { store, steps: 0, batches: 0 };
        for step in steps {
            shard.take(&step).await;
        }
        shard
    }

    async fn take(&mut self, step: &Step) {
        self.steps += 1;
        match step {
            Step::Add(burst) => {
                self.batches += 1;
                let batch = batch_of(SHARD, self.batches, START_MS, &content(burst));
                assert_eq!(self.store.propose(SHARD, batch).await, Ok(Ack::Applied));
            }
            Step::Checkpoint => self.store.checkpoint().await.expect("writes"),
            Step::Compact => {
                self.store.checkpoint().await.expect("writes");
                // The paused clock advances only while the writer has nothing to do.
                tokio::time::sleep(Duration::from_secs(30)).await;
            }
            Step::Delete(number, range) => {
                let naming = Naming::default();
                let service =
                    Matcher::new(&naming.service, MatchOp::Equal, &group(*number).service);
                let groups = vec![service.expect("it is no pattern")];
                let request = DeleteRequest {
                    id: DeleteId(self.steps.into()),
                    tenant: Tenant::default(),
                    groups: Some(groups.clone()),
                    naming,
                    series: groups,
                    range: *range,
                };
                self.store.delete(request).await.expect("the shard answers");
            }
            Step::Retain(days) => {
                let [raw_ms, minutes_ms, hours_ms] = days.map(|day| START_MS + day * DAY_MS);
                let cutoffs = RetentionCutoffs {
                    raw_ms,
                    minutes_ms,
                    hours_ms,
                    exemplars_ms: 0,
                    samples_ms: 0,
                };
                let retention = SetRetention { tenant: "default".into(), cutoffs };
                self.store.propose(SHARD, retention).await.expect("the shard answers");
            }
        }
    }

    fn view(&self) -> View {
        self.store.views().remove(0)
    }
}

/// The second group is an aggregate, and the others are label sets.
fn group(number: u8) -> Group {
    let family = if number == 1 { Family::Services } else { Family::Spans };
    Group { family, service: format!("s{number}"), ..Group::default() }
}

fn ids() -> Vec<GroupId> {
    let mut ids: Vec<_> = (0..GROUPS).map(|number| group(number).id(&Tenant::default())).collect();
    ids.sort_unstable();
    ids
}

fn content(burst: &Burst) -> DeltaSet {
    let tenant = Tenant::default();
    let layout = Layout::new(burst.width_ms as u32, vec![5_000_000]).expect("it divides a day");
    let mut windows = BTreeMap::new();
    for number in 0..burst.windows {
        let window = burst.from_ms / burst.width_ms + 1 + number * burst.distance;
        let mut delta = Delta::default();
        let weight = if window % 7 == 0 { 2500 } else { 1024 };
        delta.observe_weighted(&layout, (window % 13 + 1).pow(2) as u64 * 300_000, weight);
        windows.insert(WindowEnd(window * burst.width_ms), delta);
    }
    let group = group(burst.group);
    let mut content = DeltaSet::default();
    let layout_content = content.tenant(&tenant).layout(layout.id(), &layout);
    layout_content.groups.insert(group.id(&tenant), GroupContent { group, windows });
    content
}

/// A span at a later time, which ends all earlier partitions of this width.
fn later(width_ms: i64, from_ms: i64) -> Step {
    Step::Add(Burst { group: 0, width_ms, from_ms, windows: 1, distance: 1 })
}

/// What a read has passed, by group and window width.
#[derive(Debug, Default, PartialEq)]
struct Passed {
    /// The sum between two cuts, by the index of the later cut, with its first and last window.
    sums: BTreeMap<(usize, u32, usize), (Delta, WindowEnd, WindowEnd)>,
    hidden: BTreeMap<(usize, u32, WindowEnd), u64>,
    openings: BTreeMap<(usize, u32), u128>,
    deleted: Vec<Vec<TimeRange>>,
    ended: usize,
}

/// Collects the values that `request` defines.
struct Collector<'a> {
    request: WindowRequest<'a>,
    passed: Passed,
}

impl WindowVisitor for Collector<'_> {
    fn begin(&mut self, group: usize, deleted: &[TimeRange]) {
        assert_eq!([group, self.passed.deleted.len()], [self.passed.ended; 2]);
        self.passed.deleted.push(deleted.to_vec());
    }

    fn window(&mut self, layout: &Arc<Layout>, first: WindowEnd, last: WindowEnd, delta: &Delta) {
        let WindowRequest { range, sums, buckets, values_after_ms, cuts_ms, .. } = self.request;
        let next_cut = |end: WindowEnd| cuts_ms.unwrap_or(&[]).partition_point(|cut| *cut < end.0);
        assert_eq!(next_cut(first), next_cut(last), "a sum has windows on both sides of a cut");
        assert!(range.contains(first.0) && range.contains(last.0));
        let mut defined = delta.clone();
        if !sums || last.0 <= values_after_ms {
            defined.sum = 0;
        }
        if !buckets || last.0 <= values_after_ms {
            defined.buckets.clear();
        }
        let key = (self.passed.ended, layout.window_ms(), next_cut(last));
        let sum = self.passed.sums.entry(key).or_insert((Delta::default(), first, last));
        sum.0.merge(&defined);
        sum.1 = sum.1.min(first);
        sum.2 = sum.2.max(last);
    }

    fn hidden(&mut self, layout: &Arc<Layout>, end: WindowEnd, delta: &Delta) {
        if self.request.counters {
            let key = (self.passed.ended, layout.window_ms(), end);
            *self.passed.hidden.entry(key).or_default() += delta.count;
        }
    }

    fn opening(&mut self, layout: &Arc<Layout>, sum: &CounterSum) {
        if self.request.counters {
            let key = (self.passed.ended, layout.window_ms());
            *self.passed.openings.entry(key).or_default() += sum.count;
        }
    }

    fn end(&mut self) {
        self.passed.ended += 1;
    }
}

fn everything_in(from_ms: i64, to_ms: i64) -> WindowRequest<'static> {
    WindowRequest {
        range: TimeRange { from_ms, to_ms },
        sums: true,
        buckets: true,
        values_after_ms: i64::MIN,
        counters: true,
        cuts_ms: None,
    }
}

/// Reads with `request`, and checks the result against a read of all values of single windows.
async fn checked_read(mut view: View, request: WindowRequest<'_>) -> (Passed, ReadCounts) {
    let tenant = Tenant::default();
    let mut single = Collector { request, passed: Passed::default() };
    let everything = everything_in(request.range.from_ms, request.range.to_ms);
    view.read_windows(&tenant, &ids(), &everything, &mut single).await.expect("reads");
    let counters = Arc::new(ReadCounters::default());
    view.set_counters(counters.clone());
    let mut summed = Collector { request, passed: Passed::default() };
    view.read_windows(&tenant, &ids(), &request, &mut summed).await.expect("reads");
    assert_eq!(summed.passed, single.passed, "{request:?}");
    assert_eq!(summed.passed.ended, usize::from(GROUPS));
    (summed.passed, counters.get())
}

fn spans(passed: &Passed) -> u64 {
    passed.sums.values().map(|(delta, ..)| delta.spans).sum()
}

/// One group has a span in every window of a day, and all of it is in final runs.
async fn compacted_day() -> Shard {
    let day = Burst { group: 1, width_ms: 10_000, from_ms: START_MS, windows: 8640, distance: 1 };
    let next = Burst { from_ms: START_MS + DAY_MS + 3 * HOUR_MS, windows: 1, ..day };
    Shard::after([Step::Add(day), Step::Add(next), Step::Compact]).await
}

#[tokio::test(start_paused = true)]
async fn a_long_range_reads_fine_sums_only_at_its_ends() {
    let shard = compacted_day().await;
    let from_ms = START_MS + 47 * MINUTE_MS + 20_000;
    let to_ms = START_MS + 22 * HOUR_MS + 26 * MINUTE_MS + 47_000;
    let request =
        WindowRequest { counters: false, cuts_ms: Some(&[]), ..everything_in(from_ms, to_ms) };
    let (passed, counts) = checked_read(shard.view(), request).await;
    assert_eq!(spans(&passed), 16 + 7 * 30 + 21 * 360 + 10);
    assert_eq!(
        [counts.windows, counts.five_minute_sums, counts.hour_sums],
        [16 + 10, 2 + 5, 7 + 1 + 6]
    );
    assert_eq!(counts.rows, 3 + 1 + 3, "the run in the middle needs only its total");
}

#[tokio::test(start_paused = true)]
async fn a_whole_day_of_aggregates_is_one_sum_that_follows_late_data() {
    let mut shard = compacted_day().await;
    let day = everything_in(START_MS, START_MS + DAY_MS);
    let request = WindowRequest { cuts_ms: Some(&[]), ..day };
    let read = async |shard: &Shard| {
        let (passed, counts) = checked_read(shard.view(), request).await;
        (spans(&passed), counts.rows)
    };
    assert_eq!(read(&shard).await, (8640, 1));

    let late = Burst { group: 1, width_ms: 10_000, from_ms: START_MS, windows: 1, distance: 1 };
    shard.take(&Step::Add(late)).await;
    assert_eq!(read(&shard).await, (8641, 1));
    shard.take(&Step::Checkpoint).await;
    assert_eq!(read(&shard).await, (8641, 4));
    // Late data becomes final after two more checkpoints.
    for hour in [4, 5] {
        shard.take(&later(10_000, START_MS + DAY_MS + hour * HOUR_MS)).await;
        shard.take(&Step::Compact).await;
    }
    assert_eq!(read(&shard).await, (8641, 1));
}

#[tokio::test(start_paused = true)]
async fn label_sets_get_finer_sums_the_more_windows_they_have() {
    let request =
        WindowRequest { cuts_ms: Some(&[]), ..everything_in(START_MS, START_MS + 10 * HOUR_MS) };
    for (distance, expected) in [(30, [10 * 12, 0]), (15, [2 * 24, 1]), (5, [0, 1 + 2])] {
        let windows = 8640 / distance;
        let day = Burst { group: 0, width_ms: 10_000, from_ms: START_MS, windows, distance };
        let next = later(10_000, START_MS + DAY_MS + 3 * HOUR_MS);
        let shard = Shard::after([Step::Add(day), next, Step::Compact]).await;
        let (_, counts) = checked_read(shard.view(), request).await;
        assert_eq!([counts.windows, counts.hour_sums], expected, "every {distance}th window");
    }
}

#[tokio::test(start_paused = true)]
async fn a_delete_makes_only_its_own_period_be_read_window_by_window() {
    let mut shard = compacted_day().await;
    let request =
        WindowRequest { cuts_ms: Some(&[]), ..everything_in(START_MS, START_MS + DAY_MS) };
    for (hour, expected) in [(27, [8640, 0]), (10, [8640 - 6, 8 * 360 - 6])] {
        let from_ms = START_MS + hour * HOUR_MS;
        shard.take(&Step::Delete(1, TimeRange { from_ms, to_ms: from_ms + MINUTE_MS })).await;
        let (passed, counts) = checked_read(shard.view(), request).await;
        assert_eq!(passed.deleted.concat().last().map(|range| range.from_ms), Some(from_ms));
        assert_eq!([spans(&passed), counts.windows], expected);
    }
}

#[tokio::test(start_paused = true)]
async fn deletes_and_retention_free_space_although_no_data_arrives() {
    for (step, minutes) in [(Step::Delete(1, TimeRange::ALL), 6), (Step::Retain([1, 1, 0]), 300)] {
        let mut shard = compacted_day().await;
        let before = shard.store.metrics().aggregate_windows.get();
        shard.take(&step).await;
        tokio::time::sleep(Duration::from_secs(60 * minutes)).await;
        let after = shard.store.metrics().aggregate_windows.get();
        assert!(after < before / 2, "{step:?}: {after} of {before} bytes");
    }
}

#[tokio::test(start_paused = true)]
async fn a_cut_before_each_hour_reads_the_windows_of_five_minutes() {
    let shard = compacted_day().await;
    let hours = (1..=24).map(|hour| START_MS + hour * HOUR_MS);
    let cuts_ms: Vec<_> = hours.flat_map(|time_ms| [time_ms - 15_000, time_ms]).collect();
    let day = everything_in(START_MS, START_MS + DAY_MS);
    let (_, counts) =
        checked_read(shard.view(), WindowRequest { cuts_ms: Some(&cuts_ms), ..day }).await;
    assert_eq!([counts.windows, counts.five_minute_sums, counts.hour_sums], [24 * 30, 24 * 11, 0]);
}

#[tokio::test(start_paused = true)]
async fn a_range_after_the_last_checkpoint_reads_no_rows() {
    let mut shard = compacted_day().await;
    let from_ms = START_MS + DAY_MS + 4 * HOUR_MS;
    shard.take(&later(10_000, from_ms)).await;
    let request = WindowRequest { counters: false, ..everything_in(from_ms, i64::MAX) };
    let (passed, counts) = checked_read(shard.view(), request).await;
    assert_eq!([spans(&passed), counts.rows], [1, 0]);
    assert!(counts.head_bytes > 0);
}

#[tokio::test(start_paused = true)]
async fn a_group_that_may_be_too_large_for_a_page_is_read_in_pieces() {
    let daily = Burst { group: 0, width_ms: 1000, from_ms: 0, windows: 240, distance: 14_400 };
    let shard = Shard::after([Step::Add(daily), Step::Compact]).await;
    let pages = Arc::new(AtomicUsize::new(0));
    let counted = pages.clone();
    let mut view = shard.view();
    view.set_budget(Arc::new(move |_| {
        counted.fetch_add(1, Ordering::Relaxed);
        Ok(())
    }));
    let request = everything_in(i64::MIN, i64::MAX);
    let mut collector = Collector { request, passed: Passed::default() };
    let tenant = Tenant::default();
    view.read_windows(&tenant, &ids(), &request, &mut collector).await.expect("reads");
    assert_eq!(spans(&collector.passed), 240);
    assert!(pages.load(Ordering::Relaxed) >= 2 * 3);

    view.set_budget(Arc::new(|_| Err("too much".into())));
    let mut collector = Collector { request, passed: Passed::default() };
    let refused = view.read_windows(&tenant, &ids(), &request, &mut collector).await;
    assert_eq!(refused.expect_err("it is over its budget").kind, ErrorKind::OverBudget);
}

/// A time in the two days with data, which is often round.
fn time() -> impl Strategy<Value = i64> {
    let unit_ms = select(vec![1, 10_000, MINUTE_MS, 5 * MINUTE_MS, HOUR_MS]);
    (START_MS - HOUR_MS..START_MS + 2 * DAY_MS, unit_ms)
        .prop_map(|(time_ms, unit_ms)| time_ms - time_ms % unit_ms)
}

fn range() -> impl Strategy<Value = TimeRange> {
    (time(), time()).prop_map(|(a, b)| TimeRange { from_ms: a.min(b), to_ms: a.max(b) })
}

/// Bursts come in any order of time, so many of them are late data.
fn steps() -> impl Strategy<Value = Vec<Step>> {
    let widths_ms = select(vec![
        vec![10_000],
        vec![10_000, 60_000],
        vec![10_000, 15_000],
        vec![1000, 27_000, 600_000],
    ]);
    widths_ms.prop_flat_map(|widths_ms| {
        let windows = prop_oneof![1..4i64, 100..3000i64];
        let distance = select(vec![1, 1, 1, 3, 40]);
        let burst = (0..GROUPS, select(widths_ms.clone()), time(), windows, distance).prop_map(
            |(group, width_ms, from_ms, windows, distance)| {
                let windows = windows.min(DAY_MS / width_ms / distance);
                Step::Add(Burst { group, width_ms, from_ms, windows, distance })
            },
        );
        let step = prop_oneof![
            10 => burst,
            2 => Just(Step::Checkpoint),
            3 => Just(Step::Compact),
            1 => (0..GROUPS, range()).prop_map(|(group, range)| Step::Delete(group, range)),
            1 => [0..3i64, -1..2i64, -3..2i64].prop_map(Step::Retain),
        ];
        vec(step, 4..14).prop_map(move |mut steps| {
            steps.extend(widths_ms.iter().map(|width_ms| later(*width_ms, START_MS + 4 * DAY_MS)));
            steps.push(Step::Compact);
            steps
        })
    })
}

#[derive(Clone, Debug)]
struct Question {
    range: TimeRange,
    cuts_ms: Vec<i64>,
    values_after_ms: i64,
    sums: bool,
    buckets: bool,
    counters: bool,
}

fn question() -> impl Strategy<Value = Question> {
    let panel_cuts = (time(), select(vec![2, 5, 30, 60, 180]), select(vec![0, 15_000])).prop_map(
        |(first_ms, step_minutes, extra_ms)| {
            let steps = (0..40).map(|step| first_ms + step * step_minutes * MINUTE_MS);
            steps.flat_map(|time_ms| [time_ms - extra_ms, time_ms]).collect::<Vec<_>>()
        },
    );
    let cuts = prop_oneof![vec(time(), 0..8), panel_cuts];
    let range = prop_oneof![3 => range(), 1 => Just(TimeRange::ALL)];
    (range, cuts, proptest::option::of(time()), any::<[bool; 3]>()).prop_map(
        |(range, mut cuts_ms, values_after_ms, [sums, buckets, counters])| {
            cuts_ms.extend(values_after_ms);
            cuts_ms.sort_unstable();
            let values_after_ms = values_after_ms.unwrap_or(i64::MIN);
            Question { range, cuts_ms, values_after_ms, sums, buckets, counters }
        },
    )
}

async fn ask_after_each_step(steps: &[Step], questions: &[Question]) {
    let mut shard = Shard::after([]).await;
    for step in steps {
        shard.take(step).await;
        for question in questions {
            let Question { range, values_after_ms, sums, buckets, counters, .. } = *question;
            let cuts_ms = Some(&question.cuts_ms[..]);
            let request =
                WindowRequest { range, sums, buckets, values_after_ms, counters, cuts_ms };
            checked_read(shard.view(), request).await;
        }
    }
    shard.store.stop().await;
}

proptest! {
    #![proptest_config(ProptestConfig { cases: tributary_oracle::cases(24), max_shrink_iters: 32, ..ProptestConfig::default() })]

    #[test]
    fn sums_between_cuts_equal_those_of_single_windows(steps in steps(), questions in vec(question(), 6)) {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_time().start_paused(true).build();
        runtime.expect("a runtime").block_on(ask_after_each_step(&steps, &questions));
    }
}
