//! Plain selectors of OTLP's exponential histograms with delta temporality.

use tributary_model::{Amount, HistogramPart, NativeHistogram, SPAN_WEIGHT};

use super::*;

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

/// The deltas that an edge makes of one export of a pod.
pub(super) fn export(pod: &str, end_ms: i64, sent: &NativeHistogram) -> DeltaSet {
    let layout = Layout::default();
    let tenant = Tenant::default();
    let mut content = DeltaSet::default();
    for (name, part) in sent.parts() {
        let mut delta = Delta { count: SPAN_WEIGHT, spans: 1, ..Delta::default() };
        match part {
            HistogramPart::Total(total) => {
                delta.sum = Amount::of_float(total).expect("valid").0 * u128::from(SPAN_WEIGHT);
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
        let windows = [(WindowEnd(end_ms), delta)].into();
        let groups = &mut content.tenant(&tenant).layout(layout.id(), &layout).groups;
        groups.insert(group.id(&tenant), GroupContent { group, windows });
    }
    content
}

fn source_of(world: &World, options: Options) -> SpanSeries {
    SpanSeries::new(world.store.clone(), options, Arc::new(ManualClock::at_ms(T + 90_000)))
}

fn last_minute() -> Selection {
    let matchers = vec![Matcher::new(METRIC_NAME, MatchOp::Equal, "work").expect("valid")];
    Selection { tenant: Tenant::default(), matchers, start: T, end: T + 60_000 }
}

/// The latest histogram of the only series.
async fn latest(source: &SpanSeries) -> NativeHistogram {
    let answer = source.select(&last_minute()).await.expect("answers");
    let [series] = &answer.series[..] else { panic!("{} series", answer.series.len()) };
    assert!(series.times[0] > T, "{:?}", series.times);
    NativeHistogram::clone(series.natives.get(series.times.len() - 1).expect("a histogram"))
}

#[tokio::test]
async fn the_parts_of_a_delta_histogram_are_read_as_one_series_on_any_node() {
    let sent = histogram(3, &Vec::from_iter((-200..200).map(|index| (index, 2.0))));
    let mut world = World::new().await;
    world.ship(1, export("a", T + 10_000, &sent), T + 60_000).await;
    let source = source_of(&world, Options::default());
    assert_eq!(latest(&source).await, sent);
    assert_eq!(latest(&HalfElsewhere::of(&source)).await, sent);
}
