//! Rates of OTLP deltas and of the service graph, and of selectors that match several metrics.

use tributary_model::{
    Amount, Delta, DeltaSet, Family, Group, HistogramPart, Labels, Layout, METRIC_NAME,
    NativeHistogram, SPAN_WEIGHT, SpanKind, StatusCode, Tenant, WindowEnd,
};

use super::{
    DAY_S, OtherCores, World, ask, assert_close, deltas, group, matrix, merged, spans, steps,
    time_at, values,
};
use crate::Options;
use crate::tests::with_service_graph;

/// The deltas that an edge produces from one export of an OTLP counter or of a histogram's part.
pub(super) fn export(labels: &[(&str, &str)], end_s: i64, part: HistogramPart) -> DeltaSet {
    let layout = Layout::default();
    let mut delta = Delta { count: SPAN_WEIGHT, spans: 1, ..Delta::default() };
    match part {
        HistogramPart::Total(total) => {
            delta.sum = Amount::from_float(total).expect("valid").0 * u128::from(SPAN_WEIGHT);
        }
        HistogramPart::Page(buckets) => {
            for (index, count) in buckets {
                delta.buckets.push((layout.bucket_of_page(index), count as u64 * SPAN_WEIGHT));
            }
            delta.count = delta.buckets.iter().map(|(_, units)| units).sum();
            delta.spans = delta.count / SPAN_WEIGHT;
        }
    }
    let dimensions = Labels::from_pairs(labels.iter().copied());
    let group = Group { family: Family::Otlp, dimensions, ..Group::default() };
    deltas(&layout, group, [(WindowEnd::at(time_at(end_s)), delta)].into())
}

/// The exports of a counter that rises by 10 a second, once a minute for half an hour.
fn counter(name: &str, instance: &str, second: i64) -> DeltaSet {
    let labels = [(METRIC_NAME, name), ("instance", instance)];
    let at = |minute: i64| export(&labels, minute * 60 + second, HistogramPart::Total(600.0));
    merged((0..30).map(at))
}

fn histogram(instance: &str, end_s: i64, schema: i32, positive: &[(i32, f64)]) -> DeltaSet {
    let count = positive.iter().map(|(_, count)| count).sum();
    let sent = NativeHistogram {
        schema,
        count,
        sum: count / 8.0,
        zero_threshold: NativeHistogram::OTLP_ZERO_THRESHOLD,
        positive: positive.to_vec(),
        ..NativeHistogram::default()
    };
    merged(sent.parts().into_iter().map(|(name, part)| {
        let labels = [
            (METRIC_NAME, "work"),
            ("instance", instance),
            (NativeHistogram::PART_LABEL, name.as_str()),
        ];
        export(&labels, end_s, part)
    }))
}

/// Ten exports of 100 values between 125 and 136 ms, once a minute.
fn recent_histograms() -> DeltaSet {
    merged((1..=10).map(|minute| histogram("living", minute * 60, 3, &[(-23, 100.0)])))
}

#[tokio::test(start_paused = true)]
async fn otlp_deltas_have_a_steady_rate_over_multiples_of_their_export_interval() {
    let content = merged([counter("jobs_total", "a", 10), counter("jobs_total", "b", 40)]);
    let source = World::with(content, 1800).await.source();
    for source in [OtherCores::losing_requests(&source), source] {
        for range in ["1m", "2m", "5m"] {
            let query = format!("rate(jobs_total[{range}])");
            assert_close(&values(&source, &query, steps(600, 970, 37)).await, &[10.0; 22]);
        }
        let all = values(&source, "sum(increase(jobs_total[30m]))", steps(1800, 1800, 1)).await;
        assert_eq!(all, [36_000.0]);
        let query = r#"increase(jobs_total{instance="a"}[30s])"#;
        assert_eq!(values(&source, query, steps(630, 720, 30)).await, [600.0, 0.0, 600.0, 0.0]);
    }
}

#[tokio::test(start_paused = true)]
async fn stored_samples_of_the_same_selector_keep_the_semantics_of_prometheus() {
    let tenant = Tenant::default();
    let mut content = merged([counter("jobs_total", "delta", 10)]);
    content.merge(spans(&group("cart", "pay"), [(550, 3)]));
    for name in ["jobs_total", "llm_traces_span_metrics_calls_total"] {
        let labels = Labels::from_pairs([(METRIC_NAME, name), ("instance", "scraped")]);
        // The increase of 5 in 50 s is extrapolated to 6 in a minute.
        for (time_s, value) in [(545, 100.0), (595, 105.0)] {
            content.tenant(&tenant).sample(&tenant, labels.clone(), time_at(time_s), value);
        }
    }
    let source = World::with(content, 1800).await.source();
    for source in [OtherCores::losing_requests(&source), source] {
        for (query, expected) in [
            ("increase(jobs_total[1m])", &[600.0, 6.0][..]),
            ("sum(increase(jobs_total[1m]))", &[606.0][..]),
            ("avg(increase(jobs_total[1m]))", &[303.0][..]),
            ("min(increase(jobs_total[1m]))", &[6.0][..]),
            ("count(increase(jobs_total[1m]))", &[2.0][..]),
            ("sum(increase($calls_total[1m]))", &[7.0][..]),
        ] {
            assert_close(&values(&source, query, steps(600, 600, 1)).await, expected);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn samples_with_the_name_of_a_span_metric_count_as_soon_as_they_are_stored() {
    let mut world = World::with(spans(&group("cart", "pay"), [(550, 3)]), 1800).await;
    let source = world.source();
    let query = "sum(increase($calls_total[1m]))";
    assert_close(&values(&source, query, steps(600, 600, 1)).await, &[1.0]);

    let tenant = Tenant::default();
    let labels = Labels::from_pairs([(METRIC_NAME, "llm_traces_span_metrics_calls_total")]);
    let mut imported = DeltaSet::default();
    for (time_s, value) in [(545, 100.0), (595, 105.0)] {
        imported.tenant(&tenant).sample(&tenant, labels.clone(), time_at(time_s), value);
    }
    world.ship(1, imported, time_at(1800)).await;
    assert_close(&values(&source, query, steps(600, 600, 1)).await, &[7.0]);
}

#[tokio::test(start_paused = true)]
async fn selector_of_several_metrics_counts_each_of_them_exactly() {
    let instance = Group {
        family: Family::Instances,
        dimensions: Labels::from_pairs([("instance", "pod")]),
        ..group("cart", "")
    };
    let content = merged([
        spans(&group("cart", "pay"), [(550, 3)]),
        spans(&instance, [(550, 3), (560, 3)]),
        counter("jobs_total", "a", 10),
    ]);
    let source = World::with(content, 1800).await.source();
    let selector = r#"{__name__=~"$calls_total|$instance_latency_sum|jobs_total"}"#;
    for source in [OtherCores::losing_requests(&source), source] {
        let at = steps(600, 600, 1);
        assert_eq!(values(&source, &format!("sum(increase({selector}[1m]))"), at).await, [607.0]);
        let mut each = values(&source, &format!("increase({selector}[1m])"), at).await;
        each.sort_by(f64::total_cmp);
        assert_eq!(each, [1.0, 6.0, 600.0]);
    }
}

#[tokio::test(start_paused = true)]
async fn increase_of_an_exponential_histogram_is_the_sum_of_its_exports() {
    let other = histogram("other", 590, 3, &[(-23, 1.0), (200, 2.0)]);
    let source = World::with(merged([recent_histograms(), other]), 600).await.source();
    for source in [OtherCores::losing_requests(&source), source] {
        let at = steps(600, 600, 1);
        let answer = ask(&source, "sum(increase(work[5m]))", at).await;
        let [series] = matrix(&answer) else { panic!("{answer:?}") };
        let found = &series.histograms[0].1;
        assert_eq!((found.schema, found.count, found.sum), (3, 503.0, 503.0 / 8.0));
        assert_eq!(found.positive, [(-23, 501.0), (200, 2.0)]);
        let rates = values(&source, "histogram_count(rate(work[1m]))", at).await;
        assert_close(&rates, &[100.0 / 60.0, 3.0 / 60.0]);
    }
}

#[tokio::test(start_paused = true)]
async fn sum_of_a_counter_and_a_histogram_has_a_warning_in_place_of_a_value() {
    let late = histogram("late", 590, 3, &[(-23, 1.0)]);
    let source = World::with(merged([counter("work", "a", 10), late]), 1800).await.source();
    for source in [OtherCores::losing_requests(&source), source] {
        let at = steps(300, 600, 300);
        let answer = ask(&source, "sum(increase(work[1m]))", at).await;
        let [series] = matrix(&answer) else { panic!("{answer:?}") };
        assert_eq!(series.points, [(time_at(300), 600.0)]);
        assert!(series.histograms.is_empty(), "{answer:?}");
        let mixed = "PromQL warning: encountered a mix of histograms and floats for aggregation";
        assert_eq!(answer.warnings, [tributary_query::Warning::advice(mixed)]);

        let apart = ask(&source, "sum by (instance) (increase(work[1m]))", at).await;
        assert_eq!((matrix(&apart).len(), apart.warnings.len()), (2, 0), "{apart:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn coarse_export_of_the_past_does_not_make_quantiles_coarser() {
    let coarse = histogram("living", -21 * DAY_S, 1, &[(-112, 1.0), (-6, 1.0)]);
    let source = World::with(merged([coarse, recent_histograms()]), 600).await.source();
    for query in ["rate(work[5m])", "sum(rate(work[5m]))"] {
        let query = format!("histogram_quantile(0.99, {query})");
        let found = values(&source, &query, steps(600, 600, 1)).await;
        assert!(matches!(found[..], [0.125..=0.1364]), "{query}: {found:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn instances_that_have_ended_cost_a_query_of_the_present_nothing() {
    let buckets: Vec<_> = (-60..-10).map(|index| (index, 1.0)).collect();
    let ended =
        (0..300).map(|pod| histogram(&pod.to_string(), -(7 + pod % 20) * DAY_S, 3, &buckets));
    let world = World::with(merged(ended.chain([recent_histograms()])), 600).await;
    world.compact().await;
    // The labels of the ended instances alone take more bytes than this allows.
    let source = world.source_with(Options { max_points: 2000, ..Options::default() });
    let query = "histogram_quantile(0.99, sum(rate(work[5m])))";
    let found = values(&source, query, steps(600, 600, 1)).await;
    assert!(matches!(found[..], [0.125..=0.1364]), "{found:?}");
}

#[tokio::test(start_paused = true)]
async fn series_of_the_service_graph_are_exact() {
    let call = |status| Group {
        family: Family::Dependencies,
        kind: SpanKind::Client,
        status,
        dimensions: Labels::from_pairs([("peer", "orders"), ("peer_kind", "database")]),
        ..group("cart", "SELECT")
    };
    let content = merged([
        spans(&call(StatusCode::Unset), [(10, 1000), (10, 1000), (60, 1000)]),
        spans(&call(StatusCode::Error), [(10, 4000)]),
    ]);
    let world = World::with(content, 600).await;
    let source = world.source_with_views(with_service_graph());
    for source in [OtherCores::losing_requests(&source), source] {
        for (query, expected) in [
            ("sum by (client, server) (increase(G_total[1m]))", 4.0),
            (r#"sum(rate(G_total{client="cart", server="orders"}[1m])) * 60"#, 4.0),
            (r#"increase(G_failed_total{connection_type="database"}[1m])"#, 1.0),
            ("sum by (server) (increase(G_server_seconds_sum[1m]))", 7.0),
            (r#"sum(increase(G_client_seconds_bucket{le="1"}[1m]))"#, 3.0),
        ] {
            let query = query.replace("G_", "traces_service_graph_request_");
            assert_close(&values(&source, &query, steps(60, 60, 1)).await, &[expected]);
        }
        for matcher in [r#"server="ads""#, r#"le="1""#] {
            let query = format!("increase(traces_service_graph_request_total{{{matcher}}}[1m])");
            assert!(values(&source, &query, steps(60, 60, 1)).await.is_empty(), "{query}");
        }
    }
}
