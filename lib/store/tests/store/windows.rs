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
use tributary_selection::{MatchOp, Matcher, ReadCounters, ReadCounts};
use tributary_store::{
    CounterSum, DeleteId, DeleteRequest, Options, RetentionCutoffs, SetRetention, TimeRange, View,
    WindowRequest, WindowVisitor,
};
use tributary_time::{Millis, Timestamp};

use crate::support::{RunningStore, batch_of, midnight};

const SHARD: ShardId = ShardId(0);
/// The width of the windows in most tests.
const WIDTH: Millis = Millis::from_secs(10);
/// The 31st of January. The data begins on the last day of a month, since rollups are made by
/// month.
const START: Timestamp = midnight(30);
const GROUPS: u8 = 3;

/// Spans of one group in every `distance`th window.
#[derive(Clone, Debug)]
struct Burst {
    group: u8,
    width: Millis,
    from: Timestamp,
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
                let batch = batch_of(SHARD, self.batches, START, &content(burst));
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
                let [raw, minutes, hours] = days.map(|day| START + day * Millis::DAY);
                let cutoffs = RetentionCutoffs {
                    raw,
                    minutes,
                    hours,
                    exemplars: Timestamp::EPOCH,
                    samples: Timestamp::EPOCH,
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
    let layout = Layout::new(burst.width, vec![5_000_000]).expect("it divides a day");
    let mut windows = BTreeMap::new();
    for number in 0..burst.windows {
        let window = (burst.from - Timestamp::EPOCH) / burst.width + 1 + number * burst.distance;
        let mut delta = Delta::default();
        let weight = if window % 7 == 0 { 2500 } else { 1024 };
        delta.observe_weighted(&layout, (window % 13 + 1).pow(2) as u64 * 300_000, weight);
        windows.insert(WindowEnd::at(Timestamp::EPOCH + window * burst.width), delta);
    }
    let group = group(burst.group);
    let mut content = DeltaSet::default();
    let layout_content = content.tenant(&tenant).layout(layout.id(), &layout);
    layout_content.groups.insert(group.id(&tenant), GroupContent { group, windows });
    content
}

/// A span at a later time, which ends all earlier partitions of this width.
fn later(width: Millis, from: Timestamp) -> Step {
    Step::Add(Burst { group: 0, width, from, windows: 1, distance: 1 })
}

/// What a read has passed, by group and window width.
#[derive(Debug, Default, PartialEq)]
struct Passed {
    /// The sum between two cuts, by the index of the later cut, with its first and last window.
    sums: BTreeMap<(usize, Millis, usize), (Delta, WindowEnd, WindowEnd)>,
    hidden: BTreeMap<(usize, Millis, WindowEnd), u64>,
    openings: BTreeMap<(usize, Millis), u128>,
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
        let WindowRequest { range, sums, buckets, values_after, cuts, .. } = self.request;
        let next_cut =
            |end: WindowEnd| cuts.unwrap_or(&[]).partition_point(|cut| *cut < end.timestamp());
        assert_eq!(next_cut(first), next_cut(last), "a sum has windows on both sides of a cut");
        assert!(range.contains(first.timestamp()) && range.contains(last.timestamp()));
        let mut defined = delta.clone();
        if !sums || last.timestamp() <= values_after {
            defined.sum = 0;
        }
        if !buckets || last.timestamp() <= values_after {
            defined.buckets.clear();
        }
        let key = (self.passed.ended, layout.window_width(), next_cut(last));
        let sum = self.passed.sums.entry(key).or_insert((Delta::default(), first, last));
        sum.0.merge(&defined);
        sum.1 = sum.1.min(first);
        sum.2 = sum.2.max(last);
    }

    fn hidden(&mut self, layout: &Arc<Layout>, end: WindowEnd, delta: &Delta) {
        if self.request.counters {
            let key = (self.passed.ended, layout.window_width(), end);
            *self.passed.hidden.entry(key).or_default() += delta.count;
        }
    }

    fn opening(&mut self, layout: &Arc<Layout>, sum: &CounterSum) {
        if self.request.counters {
            let key = (self.passed.ended, layout.window_width());
            *self.passed.openings.entry(key).or_default() += sum.count;
        }
    }

    fn end(&mut self) {
        self.passed.ended += 1;
    }
}

fn everything_in(from: Timestamp, to: Timestamp) -> WindowRequest<'static> {
    WindowRequest {
        range: TimeRange { from, to },
        sums: true,
        buckets: true,
        values_after: Timestamp::MIN,
        counters: true,
        cuts: None,
    }
}

/// Reads with `request`, and checks the result against a read of all values of single windows.
async fn checked_read(mut view: View, request: WindowRequest<'_>) -> (Passed, ReadCounts) {
    let tenant = Tenant::default();
    let mut single = Collector { request, passed: Passed::default() };
    let everything = everything_in(request.range.from, request.range.to);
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
    let day = Burst { group: 1, width: WIDTH, from: START, windows: 8640, distance: 1 };
    let next = Burst { from: START + Millis::DAY + Millis::from_hours(3), windows: 1, ..day };
    Shard::after([Step::Add(day), Step::Add(next), Step::Compact]).await
}

#[tokio::test(start_paused = true)]
async fn a_long_range_reads_fine_sums_only_at_its_ends() {
    let shard = compacted_day().await;
    let from = START + Millis::from_mins(47) + Millis::from_secs(20);
    let to = START + Millis::from_hours(22) + Millis::from_mins(26) + Millis::from_secs(47);
    let request = WindowRequest { counters: false, cuts: Some(&[]), ..everything_in(from, to) };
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
    let day = everything_in(START, START + Millis::DAY);
    let request = WindowRequest { cuts: Some(&[]), ..day };
    let read = async |shard: &Shard| {
        let (passed, counts) = checked_read(shard.view(), request).await;
        (spans(&passed), counts.rows)
    };
    assert_eq!(read(&shard).await, (8640, 1));

    let late = Burst { group: 1, width: WIDTH, from: START, windows: 1, distance: 1 };
    shard.take(&Step::Add(late)).await;
    assert_eq!(read(&shard).await, (8641, 1));
    shard.take(&Step::Checkpoint).await;
    assert_eq!(read(&shard).await, (8641, 4));
    // Late data becomes final after two more checkpoints.
    for hour in [4, 5] {
        shard.take(&later(WIDTH, START + Millis::DAY + hour * Millis::HOUR)).await;
        shard.take(&Step::Compact).await;
    }
    assert_eq!(read(&shard).await, (8641, 1));
}

#[tokio::test(start_paused = true)]
async fn label_sets_get_finer_sums_the_more_windows_they_have() {
    let request =
        WindowRequest { cuts: Some(&[]), ..everything_in(START, START + Millis::from_hours(10)) };
    for (distance, expected) in [(30, [10 * 12, 0]), (15, [2 * 24, 1]), (5, [0, 1 + 2])] {
        let windows = 8640 / distance;
        let day = Burst { group: 0, width: WIDTH, from: START, windows, distance };
        let next = later(WIDTH, START + Millis::DAY + Millis::from_hours(3));
        let shard = Shard::after([Step::Add(day), next, Step::Compact]).await;
        let (_, counts) = checked_read(shard.view(), request).await;
        assert_eq!([counts.windows, counts.hour_sums], expected, "every {distance}th window");
    }
}

#[tokio::test(start_paused = true)]
async fn a_delete_makes_only_its_own_period_be_read_window_by_window() {
    let mut shard = compacted_day().await;
    let request = WindowRequest { cuts: Some(&[]), ..everything_in(START, START + Millis::DAY) };
    for (hour, expected) in [(27, [8640, 0]), (10, [8640 - 6, 8 * 360 - 6])] {
        let from = START + hour * Millis::HOUR;
        shard.take(&Step::Delete(1, TimeRange { from, to: from + Millis::MINUTE })).await;
        let (passed, counts) = checked_read(shard.view(), request).await;
        assert_eq!(passed.deleted.concat().last().map(|range| range.from), Some(from));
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
    let hours = (1..=24).map(|hour| START + hour * Millis::HOUR);
    let cuts: Vec<_> = hours.flat_map(|time| [time - Millis::from_secs(15), time]).collect();
    let day = everything_in(START, START + Millis::DAY);
    let (_, counts) = checked_read(shard.view(), WindowRequest { cuts: Some(&cuts), ..day }).await;
    assert_eq!([counts.windows, counts.five_minute_sums, counts.hour_sums], [24 * 30, 24 * 11, 0]);
}

#[tokio::test(start_paused = true)]
async fn counts_between_whole_minutes_need_no_windows() {
    let day = Burst { group: 1, width: WIDTH, from: START, windows: 8640, distance: 1 };
    let checkpointed = Shard::after([Step::Add(day), Step::Checkpoint]).await;
    for shard in [checkpointed, compacted_day().await] {
        let read = async |shift: Millis, buckets: bool| {
            let cuts: Vec<_> =
                (0..720).map(|step| START + shift + 2 * step * Millis::MINUTE).collect();
            let day = everything_in(START, START + Millis::DAY);
            let request = WindowRequest { sums: false, buckets, cuts: Some(&cuts), ..day };
            let (_, counts) = checked_read(shard.view(), request).await;
            [counts.windows, counts.minute_counts]
        };
        assert_eq!(read(Millis::ZERO, false).await, [0, 1440]);
        assert_eq!(read(Millis::ZERO, true).await, [8640, 0]);
        assert_eq!(read(WIDTH, false).await, [8640, 0]);
    }
}

#[tokio::test(start_paused = true)]
async fn a_range_after_the_last_checkpoint_reads_no_rows() {
    let mut shard = compacted_day().await;
    let from = START + Millis::DAY + Millis::from_hours(4);
    shard.take(&later(WIDTH, from)).await;
    let request = WindowRequest { counters: false, ..everything_in(from, Timestamp::MAX) };
    let (passed, counts) = checked_read(shard.view(), request).await;
    assert_eq!([spans(&passed), counts.rows], [1, 0]);
    assert!(counts.head_bytes > 0);
}

#[tokio::test(start_paused = true)]
async fn a_group_that_may_be_too_large_for_a_page_is_read_in_pieces() {
    let daily = Burst {
        group: 0,
        width: Millis::SECOND,
        from: Timestamp::EPOCH,
        windows: 240,
        distance: 14_400,
    };
    let shard = Shard::after([Step::Add(daily), Step::Compact]).await;
    let pages = Arc::new(AtomicUsize::new(0));
    let counted = pages.clone();
    let mut view = shard.view();
    view.set_budget(Arc::new(move |_| {
        counted.fetch_add(1, Ordering::Relaxed);
        Ok(())
    }));
    let request = everything_in(Timestamp::MIN, Timestamp::MAX);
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
fn time() -> impl Strategy<Value = Timestamp> {
    let unit = select(vec![Millis::ONE, WIDTH, Millis::MINUTE, Millis::from_mins(5), Millis::HOUR]);
    let times_ms = (START - Millis::HOUR).as_ms()..(START + Millis::from_days(2)).as_ms();
    (times_ms, unit).prop_map(|(time_ms, unit)| Timestamp::from_ms(time_ms).floor(unit))
}

fn range() -> impl Strategy<Value = TimeRange> {
    (time(), time()).prop_map(|(a, b)| TimeRange { from: a.min(b), to: a.max(b) })
}

/// Bursts come in any order of time, so many of them are late data.
fn steps() -> impl Strategy<Value = Vec<Step>> {
    let widths_seconds = select(vec![vec![10], vec![10, 60], vec![10, 15], vec![1, 27, 600]]);
    widths_seconds.prop_flat_map(|seconds| {
        let widths: Vec<_> = seconds.into_iter().map(Millis::from_secs).collect();
        let windows = prop_oneof![1..4i64, 100..3000i64];
        let distance = select(vec![1, 1, 1, 3, 40]);
        let burst = (0..GROUPS, select(widths.clone()), time(), windows, distance).prop_map(
            |(group, width, from, windows, distance)| {
                let windows = windows.min(Millis::DAY / width / distance);
                Step::Add(Burst { group, width, from, windows, distance })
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
            steps.extend(widths.iter().map(|width| later(*width, START + Millis::from_days(4))));
            steps.push(Step::Compact);
            steps
        })
    })
}

#[derive(Clone, Debug)]
struct Question {
    range: TimeRange,
    cuts: Vec<Timestamp>,
    values_after: Timestamp,
    sums: bool,
    buckets: bool,
    counters: bool,
}

fn question() -> impl Strategy<Value = Question> {
    let extra = select(vec![Millis::ZERO, Millis::from_secs(15)]);
    let panel_cuts = (time(), select(vec![1, 2, 5, 30, 60, 180]), extra).prop_map(
        |(first, step_minutes, extra)| {
            let steps = (0..40).map(|step| first + Millis::from_mins(step * step_minutes));
            steps.flat_map(|time| [time - extra, time]).collect::<Vec<_>>()
        },
    );
    let cuts = prop_oneof![vec(time(), 0..8), panel_cuts];
    let range = prop_oneof![3 => range(), 1 => Just(TimeRange::ALL)];
    let values = prop_oneof![Just([false; 2]), any::<[bool; 2]>()];
    (range, cuts, proptest::option::of(time()), values, any::<bool>()).prop_map(
        |(range, mut cuts, values_after, [sums, buckets], counters)| {
            cuts.extend(values_after);
            cuts.sort_unstable();
            let values_after = values_after.unwrap_or(Timestamp::MIN);
            Question { range, cuts, values_after, sums, buckets, counters }
        },
    )
}

async fn ask_after_each_step(steps: &[Step], questions: &[Question]) {
    let mut shard = Shard::after([]).await;
    for step in steps {
        shard.take(step).await;
        for question in questions {
            let Question { range, values_after, sums, buckets, counters, .. } = *question;
            let cuts = Some(&question.cuts[..]);
            let request = WindowRequest { range, sums, buckets, values_after, counters, cuts };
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
