//! Plain selectors of OTLP's exponential histograms with delta temporality.

use tributary_model::{Amount, HistogramPart, NativeHistogram, SPAN_WEIGHT};
use tributary_selection::ReadCounters;
use tributary_time::{Millis, Timestamp};

use super::*;
use crate::reading::{ReadRequest, Reading, Sources};
use crate::series::delta_histograms::histogram_parts_in;
use crate::shards::tenant_shards::TenantShards;

fn histogram(schema: i32, buckets: &[(i32, f64)]) -> NativeHistogram {
    NativeHistogram {
        schema,
        count: buckets.iter().map(|(_, count)| count).sum(),
        sum: 1.5,
        zero_threshold: NativeHistogram::OTLP_ZERO_THRESHOLD,
        positive: buckets.to_vec(),
        ..NativeHistogram::default()
    }
}

fn labels(pod: &str) -> Labels {
    Labels::from_pairs([(METRIC_NAME, "work"), ("pod", pod)])
}

/// The deltas that an edge produces from one export of a pod.
pub(super) fn export(pod: &str, end: Timestamp, sent: &NativeHistogram) -> DeltaSet {
    let layout = Layout::default();
    let tenant = Tenant::default();
    let mut content = DeltaSet::default();
    for (name, part) in sent.parts() {
        let mut delta = Delta { count: SPAN_WEIGHT, spans: 1, ..Delta::default() };
        match part {
            HistogramPart::Total(total) => {
                delta.sum = Amount::from_float(total).expect("valid").0 * u128::from(SPAN_WEIGHT);
            }
            HistogramPart::Page(buckets) => {
                delta.buckets.extend(buckets.iter().map(|(index, count)| {
                    (layout.bucket_of_page(*index), *count as u64 * SPAN_WEIGHT)
                }));
            }
        }
        let mut dimensions = labels(pod);
        dimensions.set(NativeHistogram::PART_LABEL, &name);
        let group = Group { family: Family::Otlp, dimensions, ..Group::default() };
        let windows = [(WindowEnd::at(end), delta)].into();
        let groups = &mut content.tenant(&tenant).layout(layout.id(), &layout).groups;
        groups.insert(group.id(&tenant), GroupContent { group, windows });
    }
    content
}

fn source_of(world: &World, options: Options) -> Reader {
    new_reader(world.store.clone(), options, Arc::new(ManualClock::at(T + secs(90))))
}

fn last_minute() -> Selection {
    let matchers = vec![Matcher::new(METRIC_NAME, MatchOp::Equal, "work").expect("valid")];
    Selection { tenant: Tenant::default(), matchers, start: T, end: T + secs(60) }
}

/// The latest histogram of the only series.
async fn latest(source: &Reader) -> NativeHistogram {
    let answer = source.query(Default::default()).select(&last_minute()).await.expect("answers");
    let [series] = &answer.series[..] else { panic!("{} series", answer.series.len()) };
    assert!(series.times[0] > T, "{:?}", series.times);
    NativeHistogram::clone(series.natives.get(series.times.len() - 1).expect("a histogram"))
}

#[tokio::test]
async fn the_parts_of_a_delta_histogram_are_read_as_one_series_on_any_node() {
    let buckets: Vec<_> = (-200..200).map(|index| (index, 2.0)).collect();
    let sent = histogram(3, &buckets);
    let mut world = World::new().await;
    world.ship(1, export("a", T + secs(10), &sent), T + secs(60)).await;
    let source = source_of(&world, Options::default());
    assert_eq!(latest(&source).await, sent);
    assert_eq!(latest(&OtherCores::losing_requests(&source)).await, sent);
}

#[tokio::test]
async fn buckets_keep_their_counts_however_long_ago_their_last_observation_was() {
    let old = histogram(3, &[(-2000, 1.0), (-1000, 2.0), (1000, 3.0), (2000, 4.0)]);
    let new = histogram(3, &[(0, 5.0)]);
    let all = NativeHistogram::weighted_sum(&[(&old, 1.0), (&new, 1.0)]).expect("same schema");
    let mut world = World::new().await;
    world.ship(1, export("a", T - 21 * Millis::DAY, &old), T).await;
    world.ship(1, export("a", T + secs(10), &new), T + secs(60)).await;
    let source = source_of(&world, Options::default());
    for place in ["head", "rows"] {
        assert_eq!(latest(&source).await, all, "{place}");
        assert_eq!(latest(&OtherCores::without_losses(&source)).await, all, "{place}");
        world.store.checkpoint().await.expect("the disk is well");
    }
}

#[tokio::test]
async fn an_old_coarse_export_stays_in_the_cumulative_histogram() {
    let mut world = World::new().await;
    world.ship(1, export("a", T - 21 * Millis::DAY, &histogram(1, &[(-113, 1.0)])), T).await;
    world.ship(1, export("a", T + secs(10), &histogram(3, &[(-24, 100.0)])), T + secs(60)).await;
    let found = latest(&source_of(&world, Options::default())).await;
    assert_eq!((found.schema, found.positive), (1, vec![(-113, 1.0), (-6, 100.0)]));
}

#[tokio::test]
async fn pods_that_ended_on_earlier_days_are_not_read() {
    let sent = histogram(3, &[(0, 5.0)]);
    let mut content = export("alive", T + secs(10), &sent);
    content.merge(export("alive", T - 30 * Millis::DAY, &histogram(3, &[(1000, 1.0)])));
    for pod in 0..200 {
        content.merge(export(&format!("ended-{pod}"), T - (2 + pod % 20) * Millis::DAY, &sent));
    }
    let mut world = World::new().await;
    world.ship(1, content, T + secs(60)).await;
    world.store.checkpoint().await.expect("the disk is well");
    // Reading only the labels of the ended pods would already exceed this limit.
    let source = source_of(&world, Options { max_points: 1000, ..Options::default() });
    assert_eq!(latest(&source).await.count, 6.0);

    let source = source_of(&world, Options::default());
    let counters = Arc::new(ReadCounters::default());
    let tenant = Tenant::default();
    let shards = TenantShards::new(source.environment, tenant.clone(), Default::default());
    let mut views = shards.open().await.expect("opens").views.clone();
    for view in &mut views {
        view.set_counters(counters.clone());
    }
    let reading = Reading::new(Naming::default(), Sources::ALL);
    let request = ReadRequest { selection: last_minute(), reading };
    let alive = [labels("alive")];
    let parts = histogram_parts_in(&views, world.store.shards(), &request, &alive, &shards.limits)
        .await
        .expect("answers");
    assert_eq!(parts.series.len(), 4);
    // A part reads a chunk of each earlier day for its counter, but not the index of those days.
    let part_rows = counters.get().rows;
    for view in &views {
        view.find_otlp_counters(&tenant, &[], TimeRange { from: T - 31 * Millis::DAY, to: T })
            .await
            .expect("answers");
    }
    let search_rows = counters.get().rows - part_rows;
    assert!(2 * part_rows < search_rows, "{part_rows} rows, and {search_rows} for a search");
}
