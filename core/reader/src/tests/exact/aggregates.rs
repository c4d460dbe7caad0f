//! Shows when the planner reads aggregates. The aggregates of these tests are wrong on purpose:
//! they have two spans for each span of their members.

use tracing::Instrument;
use tributary_model::{DeltaSet, Family, Group, Labels, METRIC_NAME, Naming, Tenant};

use super::{
    DAY_S, HOUR_S, OtherCores, World, ask, ask_engine, assert_close, floats, group,
    like_prometheus, merged, spans, steps, time_at, time_range, values,
};
use crate::tests::recording;

const OF_LABEL_SETS: f64 = 1.0;
const OF_AGGREGATES: f64 = 2.0;

fn member(service: &str) -> Group {
    Group {
        dimensions: Labels::from_pairs([
            ("service.version", "1"),
            ("deployment.environment", "prod"),
        ]),
        external: Labels::from_pairs([("region", "eu")]),
        ..group(service, "pay")
    }
}

/// One span of 1 s in each of these windows. The aggregate also has one of 4 s.
fn with_wrong_aggregate(member: &Group, ends_s: &[i64]) -> DeltaSet {
    let aggregate = member.aggregate().expect("its family has aggregates");
    let with = |group, duration_ms| spans(group, ends_s.iter().map(|end_s| (*end_s, duration_ms)));
    merged([with(member, 1000), with(&aggregate, 1000), with(&aggregate, 4000)])
}

async fn world(members: &[Group], ends_s: &[i64]) -> World {
    let content = merged(members.iter().map(|member| with_wrong_aggregate(member, ends_s)));
    let mut world = World::new().await;
    world.ship_unchanged(1, content, time_at(10 * DAY_S)).await;
    world
}

#[tokio::test(start_paused = true)]
async fn aggregates_are_read_if_they_have_all_labels_of_a_sum() {
    let mut call = Group { family: Family::Dependencies, ..member("cart") };
    call.dimensions.set("peer", "db");
    call.dimensions.set("otel.metric.overflow", "true");
    let world = world(&[member("cart"), call], &[60]).await;
    let aggregate_queries = [
        "sum(increase($calls_total[1m]))",
        "sum by (service_name) (rate($calls_total[1m])) * 60",
        "sum by (span_kind, status_code, span_nested) (increase($latency_count[1m]))",
        "sum by (region, deployment_environment) (increase($seen_spans_total[1m]))",
        r#"sum(increase($calls_total{service_name=~"c.+", region="eu"}[1m]))"#,
        r#"sum(increase($calls_total{span_name=~".*", service_version=~".*"}[1m]))"#,
        r#"sum(increase($calls_total{span_name=~"(.*)", service_version=~"^.*"}[1m]))"#,
        r#"sum by (le) (increase($latency_bucket{le="+Inf"}[1m]))"#,
        r#"sum(increase($calls_total{no_label_set_has_this=""}[1m]))"#,
        "sum(increase($calls_total[1m] @ end()))",
        "max_over_time(sum(increase($calls_total[1m]))[1m:1m])",
        "sum by (peer, peer_kind) (increase($dependency_calls_total[1m]))",
        "histogram_count(sum by (service_name) (increase($latency_seconds[1m])))",
        "1 / histogram_fraction(0, 1000, sum by (le) (rate($latency_bucket[1m])))",
        "1 + (histogram_quantile(0.9, sum by (le) (rate($latency_bucket[1m]))) > bool 1000)",
    ];
    let label_set_queries = [
        "increase($calls_total[1m])",
        "sum($calls_total)",
        "max(increase($calls_total[1m]))",
        "sum by (span_name) (increase($calls_total[1m]))",
        "sum by (service_version) (increase($calls_total[1m]))",
        "sum without (span_name) (increase($calls_total[1m]))",
        r#"sum(increase($calls_total{span_name!="never"}[1m]))"#,
        r#"sum(increase($calls_total{span_name=~".+"}[1m]))"#,
        r#"sum(increase($dependency_calls_total{otel_metric_overflow="true"}[1m]))"#,
        "1 / histogram_fraction(0, 1000, sum by (le, span_name) (rate($latency_bucket[1m])))",
    ];
    let source = world.source();
    let with_others = OtherCores::losing_requests(&source);
    for stage in ["in the head", "after a checkpoint"] {
        for (queries, expected) in
            [(&aggregate_queries[..], OF_AGGREGATES), (&label_set_queries[..], OF_LABEL_SETS)]
        {
            for query in queries {
                for source in [&source, &with_others] {
                    let found = values(source, query, steps(60, 60, 60)).await;
                    assert_eq!(found, [expected], "{query} {stage}");
                }
            }
        }
        world.compact().await;
    }
}

#[tokio::test(start_paused = true)]
async fn prometheus_semantics_read_no_aggregates() {
    let source = world(&[member("cart")], &[10, 20, 30, 40, 50, 60, 70]).await.source();
    let query = "sum(rate($calls_total[1m])) * 10";
    let answer = ask_engine(&like_prometheus(), &source, query, steps(70, 70, 10)).await;
    assert_close(&floats(&answer), &[OF_LABEL_SETS]);
}

#[tokio::test(start_paused = true)]
async fn label_that_is_also_a_dimension_is_read_from_label_sets_on_those_days() {
    let mut world = world(&[member("cart")], &[60, 5 * DAY_S + 60]).await;
    let elsewhere =
        Group { dimensions: Labels::from_pairs([("region", "ap")]), ..group("ads", "show") };
    world.ship_unchanged(1, with_wrong_aggregate(&elsewhere, &[60]), time_at(10 * DAY_S)).await;
    world.compact().await;
    let source = world.source();
    let query = "sum by (region) (increase($calls_total[1m]))";
    assert_eq!(values(&source, query, steps(60, 60, 60)).await, [OF_LABEL_SETS; 2]);
    let later = steps(5 * DAY_S + 60, 5 * DAY_S + 60, 60);
    assert_eq!(values(&source, query, later).await, [OF_AGGREGATES]);
}

#[tokio::test(start_paused = true)]
async fn delete_sends_only_its_services_and_its_period_to_the_label_sets() {
    let ends_s: Vec<_> = (1..=12).map(|hour| hour * HOUR_S).collect();
    let other = Group { span_name: "other".into(), ..member("cart") };
    let mut world = world(&[member("ads"), member("cart")], &ends_s).await;
    world.ship(1, spans(&other, [(6 * HOUR_S, 1000)]), time_at(10 * DAY_S)).await;
    let range = time_range(Some((6 * HOUR_S - 60, 6 * HOUR_S + 60)));
    world.delete(1, r#"{span_name="other"}"#, range).await;
    let source = world.source();
    let query = "sum by (service_name) (increase($calls_total[1m]))";
    for stage in ["in the head", "after a checkpoint"] {
        for source in [OtherCores::losing_requests(&source), source.clone()] {
            // The values of ads at 2, 6 and 10 o'clock, and then those of cart.
            let found = values(&source, query, steps(2 * HOUR_S, 10 * HOUR_S, 4 * HOUR_S)).await;
            assert_eq!(found[..3], [OF_AGGREGATES; 3], "{stage}");
            assert_eq!(found[3..], [OF_AGGREGATES, OF_LABEL_SETS, OF_AGGREGATES], "{stage}");
        }
        world.compact().await;
    }

    world.delete(2, r#"{span_name="other"}"#, time_range(None)).await;
    let found = values(&source, query, steps(2 * HOUR_S, 10 * HOUR_S, 8 * HOUR_S)).await;
    assert_eq!(found, [OF_AGGREGATES, OF_AGGREGATES, OF_LABEL_SETS, OF_LABEL_SETS]);
}

#[tokio::test(start_paused = true)]
async fn report_says_when_operation_sums_are_read() {
    let ends_s: Vec<_> = (0..9).map(|day| day * DAY_S + 60).collect();
    let world = world(&[member("cart")], &ends_s).await;
    world.compact().await;
    let source = world.source();
    for (shift_s, expected) in [(0, "operation sums and label sets"), (HOUR_S, "label sets")] {
        let recording = recording();
        let days = steps(DAY_S + shift_s, 6 * DAY_S + shift_s, DAY_S);
        let asked = values(&source, "sum by (span_name) (increase($calls_total[1d]))", days);
        assert_eq!(asked.instrument(recording.span()).await, [OF_LABEL_SETS; 6]);
        let sources: Vec<_> =
            recording.report().reads.into_iter().filter_map(|read| read.source).collect();
        assert_eq!(sources, [expected]);
    }
}

/// A store with one span of `member`, and a stored series of the calls that has the member's
/// labels and those in `more`. The stored series rises by 6 in the same minute.
async fn with_stored_series(member: &Group, more: &[(&str, &str)]) -> World {
    let tenant = Tenant::default();
    let naming = Naming::default();
    let mut labels = naming.labels(member);
    labels.set(METRIC_NAME, &naming.calls);
    for (name, value) in more {
        labels.set(*name, *value);
    }
    let mut content = with_wrong_aggregate(member, &[60]);
    for (time_s, value) in [(5, 100.0), (55, 105.0)] {
        content.tenant(&tenant).sample(&tenant, labels.clone(), time_at(time_s), value);
    }
    let mut world = World::new().await;
    world.ship_unchanged(1, content, time_at(10 * DAY_S)).await;
    world
}

#[tokio::test(start_paused = true)]
async fn stored_series_with_a_job_of_their_own_are_added_to_the_aggregates() {
    let world = with_stored_series(&member("cart"), &[("job", "collector")]).await;
    let source = world.source();
    for source in [OtherCores::losing_requests(&source), source] {
        for (aggregation, expected) in [
            ("sum", &[OF_AGGREGATES + 6.0][..]),
            ("sum by (service_name, region)", &[OF_AGGREGATES + 6.0][..]),
            ("sum by (job)", &[OF_AGGREGATES, 6.0][..]),
            ("sum by (span_name)", &[OF_LABEL_SETS + 6.0][..]),
            ("avg", &[(OF_LABEL_SETS + 6.0) / 2.0][..]),
        ] {
            let query = format!("{aggregation} (increase($calls_total[1m]))");
            assert_close(&values(&source, &query, steps(60, 60, 60)).await, expected);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn stored_series_that_may_repeat_a_label_set_are_the_reason_in_the_report() {
    let with_job = Group { external: Labels::from_pairs([("job", "edge")]), ..member("cart") };
    for (member, more, is_repeated) in [
        (member("cart"), &[("instance", "old")][..], false),
        (member("cart"), &[][..], true),
        (with_job, &[][..], true),
    ] {
        let world = with_stored_series(&member, more).await;
        let source = world.source();
        let recording = recording();
        let asked = ask(&source, "sum(increase($calls_total[1m]))", steps(60, 60, 60));
        let answer = asked.instrument(recording.span()).await;
        assert_close(&floats(&answer), &[OF_LABEL_SETS + if is_repeated { 0.0 } else { 6.0 }]);
        assert_eq!(answer.warnings.len(), usize::from(is_repeated), "{answer:?}");
        let report = recording.report();
        let read = report.reads.iter().find(|read| read.source.is_some()).expect("it has one");
        assert_eq!(read.source.as_deref(), Some("label sets"));
        assert!(read.reason.as_ref().is_some_and(|why| why.contains("stored series")), "{read:?}");
    }
}
