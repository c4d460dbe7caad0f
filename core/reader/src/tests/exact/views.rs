//! All usual names are views of the same data, and `job` is derived (decision 0119).

use tributary_model::{Cutover, Group, Labels, MetricNames, MetricViews, Naming, Tenant};
use tributary_query::parse_selector;
use tributary_query::source::{LabelsRequest, Selection, SeriesSource};
use tributary_selection::ListingSubject;
use tributary_store::{DeleteId, DeleteRequest};

use super::{
    OtherCores, World, ask, group, matrix, merged, spans, steps, time_at, time_range, values,
};
use crate::Reader;

/// The service `cart` has 1 span of 250 ms without a namespace, and 10 in the namespace `shop`,
/// whose job is `shop/cart`. Another service is named `shop/cart`, and has 100 spans.
async fn world() -> World {
    let dimensions = Labels::from_pairs([("service.namespace", "shop")]);
    let content = merged([
        spans(&group("cart", "pay"), [(60, 250)]),
        spans(&Group { dimensions, ..group("cart", "pay") }, [(60, 250); 10]),
        spans(&group("shop/cart", "pay"), [(60, 250); 100]),
    ]);
    World::with(content, 600).await
}

fn source(world: &World, names: MetricNames) -> Reader {
    let views =
        MetricViews { names, has_job: true, cutover: Cutover::FirstSpan, ..MetricViews::default() };
    world.source_with_views(views)
}

pub(super) async fn listed(source: &Reader, selector: &str, label: &str) -> Vec<String> {
    let matchers = parse_selector(selector).unwrap();
    let selection =
        Selection { tenant: Tenant::default(), matchers, start: time_at(0), end: time_at(300) };
    let subject = ListingSubject::Values(label.into());
    source
        .query(Default::default())
        .labels(&LabelsRequest { selection, subject, limit: 100 })
        .await
        .unwrap()
        .listing
        .into_texts()
}

#[tokio::test(start_paused = true)]
async fn every_name_has_its_own_unit_and_labels() {
    let world = world().await;
    let source = source(&world, MetricNames { bare: true, ..MetricNames::default() });
    for source in [&source, &OtherCores::without_losses(&source)] {
        for (selector, expected) in [
            ("traces_span_metrics_calls_total{service_name='cart'}", 11.0),
            ("traces_spanmetrics_calls_total{service='cart'}", 11.0),
            ("calls_total_total", 111.0),
            ("traces_span_metrics_duration_milliseconds_sum{service_name='cart'}", 2750.0),
            ("traces_span_metrics_duration_seconds_sum{service_name='cart'}", 2.75),
            ("traces_spanmetrics_latency_bucket{le='0.4'}", 111.0),
            ("$duration_milliseconds_bucket{le='400'}", 111.0),
            ("{__name__=~'.*calls_total'}", 111.0),
            ("{__name__=~'traces_span_metrics_calls.*'}", 111.0),
        ] {
            for query in [
                format!("sum(increase({selector}[5m]))"),
                format!("sum(max_over_time({selector}[5m]))"),
            ] {
                assert_eq!(values(source, &query, steps(300, 300, 1)).await, [expected], "{query}");
            }
        }
    }
}

#[tokio::test(start_paused = true)]
async fn job_selects_and_groups_in_every_way_to_read() {
    let world = world().await;
    let source = source(&world, MetricNames::default());
    for stage in ["in the head", "after a checkpoint"] {
        for source in [&source, &OtherCores::without_losses(&source)] {
            for (query, expected) in [
                ("sum by (job) (increase($calls_total[5m]))", "cart 1, shop/cart 110"),
                (
                    "sum by (job, span_name) (increase($calls_total{job='shop/cart'}[5m]))",
                    "shop/cart 110",
                ),
                ("sum by (job) ($calls_total{job!='cart'})", "shop/cart 110"),
                ("sum by (job) (max_over_time($calls_total{job=~'c.*'}[5m]))", "cart 1"),
                ("$calls_total{job=''}", ""),
            ] {
                let answer = ask(source, query, steps(300, 300, 1)).await;
                let rows: Vec<_> = matrix(&answer)
                    .iter()
                    .map(|series| {
                        format!("{} {}", series.labels.get("job").unwrap(), series.points[0].1)
                    })
                    .collect();
                assert_eq!(rows.join(", "), expected, "{query} {stage}");
            }
            assert_eq!(listed(source, "{span_name='pay'}", "job").await, ["cart", "shop/cart"]);
            assert_eq!(
                listed(source, "{service_namespace='shop'}", "job").await,
                ["shop/cart"],
                "{stage}"
            );
            assert_eq!(
                listed(source, "{job='shop/cart'}", "service_name").await,
                ["cart", "shop/cart"]
            );
        }
        world.compact().await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_delete_by_job_removes_what_that_selector_shows() {
    let world = world().await;
    let source = source(&world, MetricNames::default());
    let request = DeleteRequest {
        id: DeleteId(1),
        tenant: Tenant::default(),
        groups: Some(parse_selector("{job='shop/cart'}").unwrap()),
        naming: Naming { has_job: true, ..Naming::default() },
        series: parse_selector("none").unwrap(),
        range: time_range(None),
    };
    world.store.delete(DeleteRequest::decode(&request.encode()).unwrap()).await.unwrap();
    assert_eq!(values(&source, "sum(increase($calls_total[5m]))", steps(300, 300, 1)).await, [1.0]);
}

#[tokio::test(start_paused = true)]
async fn a_tenant_chooses_the_names_that_are_listed() {
    let listed_views = vec!["tempo".into(), "otel".into()];
    let source =
        source(&world().await, MetricNames { listed: listed_views, ..MetricNames::default() });
    let names = listed(&source, "{__name__=~'.*_(calls_total|sum)'}", "__name__").await;
    let expected = [
        "traces_span_metrics_calls_total",
        "traces_span_metrics_duration_milliseconds_sum",
        "traces_spanmetrics_calls_total",
        "traces_spanmetrics_latency_sum",
    ];
    assert_eq!(names, expected);
}
