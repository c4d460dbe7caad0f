//! Tests of the metric families that the default configuration counts besides the span metrics.

use opentelemetry_proto::tonic::collector::trace::v1::ExportTraceServiceRequest;
use opentelemetry_proto::tonic::common::v1::any_value::Value;
use opentelemetry_proto::tonic::trace::v1::Span;
use prost::Message;
use tributary_model::{AttributeSum, Family, Metric, Naming};
use tributary_traffic::otlp::attribute;

use super::counting::{request, span};
use super::oracle::{NOW, TestWalker};
use crate::group_table::TenantLimits;
use crate::walker::{Config, Tenant};

/// The series of all families but that of spans, as `name{labels} value`.
fn series(walker: &mut TestWalker, request: &ExportTraceServiceRequest) -> Vec<String> {
    let naming = Naming { calls: "calls_total".into(), ..Naming::default() };
    let folded = walker.fold(&request.encode_to_vec(), &Tenant::default()).unwrap();
    let layouts = folded.content.tenants.values().flat_map(|tenant| tenant.layouts.values());
    let mut lines = Vec::new();
    for content in layouts
        .flat_map(|layout| layout.groups.values())
        .filter(|content| content.group.family != Family::Spans)
    {
        let metric = content.group.family.metrics()[0];
        let units = content
            .windows
            .values()
            .map(|delta| if metric == Metric::Total { delta.sum } else { delta.count.into() });
        let value = metric.to_float(units.sum()) / naming.units(metric);
        lines.push(format!(
            "{}{} {value}",
            naming.metric(&content.group.family, metric),
            naming.labels(&content.group)
        ));
    }
    lines.sort();
    lines
}

fn pod_request(number: usize) -> ExportTraceServiceRequest {
    let mut request = request(vec![span("a", NOW - 1, NOW), span("b", NOW - 1, NOW)]);
    let own = [
        ("k8s.pod.name", format!("shop-{number}")),
        ("host.name", "node-1".into()),
        ("service.version", "2".into()),
    ];
    let resource = request.resource_spans[0].resource.as_mut().unwrap();
    resource.attributes.extend(own.map(|(key, text)| attribute(key, Value::StringValue(text))));
    request
}

#[test]
fn a_sum_keeps_small_amounts_and_large_ones() {
    let sums =
        vec![AttributeSum { name: "cost".into(), attribute: "cost".into(), ..Default::default() }];
    let mut walker = TestWalker::new(&Config { sums, ..Config::default() });
    for (each, total) in [
        (Value::DoubleValue(0.000_000_4), "0.0004"),
        (Value::StringValue("0.000000000075".into()), "0.000000075"),
        (Value::IntValue(9_000_000_000_001), "9000000000001000"),
        (Value::IntValue(i64::MAX), "0"),
    ] {
        let costly = Span { attributes: vec![attribute("cost", each)], ..span("a", NOW - 1, NOW) };
        let expected = format!(r#"cost_total{{service_name="shop"}} {total}"#);
        assert_eq!(series(&mut walker, &request(vec![costly; 1000])), [expected]);
    }
}

#[test]
fn an_instance_has_no_operations() {
    let expected = r#"instance_calls_total{host_name="node-1",instance="shop-1",service_name="shop",service_version="2",span_kind="SPAN_KIND_SERVER",status_code="STATUS_CODE_ERROR"} 2"#;
    assert_eq!(series(&mut TestWalker::new(&Config::default()), &pod_request(1)), [expected]);
    assert!(
        series(
            &mut TestWalker::new(&Config { instances: false, ..Config::default() }),
            &pod_request(1)
        )
        .is_empty()
    );
}

#[test]
fn the_pods_of_a_service_share_their_cached_operations() {
    let mut walker = TestWalker::new(&Config::default());
    let mut cached_after = |pod| {
        assert!(series(&mut walker, &pod_request(pod))[0].contains(&format!("\"shop-{pod}\"")));
        walker.walker.cache.known.len()
    };
    let first = cached_after(1);
    assert_eq!([2, 3, 1].map(cached_after), [first + 1, first + 2, first + 2]);
}

#[test]
fn instances_leave_capacity_for_the_groups_of_spans() {
    let mut walker = TestWalker::with_limit(&Config::default(), 40);
    let named = (0..1000)
        .filter(|pod| series(&mut walker, &pod_request(*pod))[0].contains("instance=\"shop-"))
        .count();
    assert_eq!(named, 10);
    let new = request(vec![span("new", NOW - 1, NOW)]).encode_to_vec();
    assert_eq!(walker.fold(&new, &Tenant::default()).unwrap().overflowed, 0);
}

#[test]
fn an_instance_leaves_the_overflow_group_when_there_is_capacity() {
    let mut walker = TestWalker::new(&Config::default());
    let mut is_named_with = |limit: usize, pod| {
        walker.groups.set_tenant_limits(TenantLimits::with_label_sets(limit));
        series(&mut walker, &pod_request(pod))[0].contains("instance=\"shop-")
    };
    assert_eq!(
        [is_named_with(4, 1), is_named_with(4, 2), is_named_with(8, 2)],
        [true, false, true]
    );
}
