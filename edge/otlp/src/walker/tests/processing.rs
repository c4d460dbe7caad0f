//! The span processing of a tenant, on each way by which a walker reads a span.

use std::sync::Arc;

use opentelemetry_proto::tonic::trace::v1::Span;
use prost::Message;
use tributary_model::{Rename, SPAN_WEIGHT, SpanFilter, SpanProcessing};
use tributary_span_names::{ServiceTemplates, Template, TemplateState};
use tributary_traffic::otlp;

use super::counting::{request, span};
use super::oracle::{NOW, TestWalker};
use crate::ServiceNames;
use crate::walker::{Config, Tenant};

fn with(name: &str, attributes: &[(&str, &str)]) -> Span {
    let text = |(key, value): &(&str, &str)| otlp::text(key, value);
    Span { attributes: attributes.iter().map(text).collect(), ..span(name, NOW - 1, NOW) }
}

fn assert_groups(rules: SpanProcessing, spans: Vec<Span>, expected: &[(&str, u64)]) {
    assert_groups_with(&Config { rules, ..Config::default() }, spans, expected);
}

/// Checks the name and the number of spans of each group, with an empty and a filled cache.
fn assert_groups_with(config: &Config, spans: Vec<Span>, expected: &[(&str, u64)]) {
    let mut walker = TestWalker::new(config);
    let sent = spans.len() as u64;
    let bytes = request(spans).encode_to_vec();
    for _ in 0..2 {
        let folded = walker.fold(&bytes, &Tenant::default()).unwrap();
        let layouts = folded.content.tenants.values().flat_map(|tenant| tenant.layouts.values());
        let mut found = Vec::new();
        for content in layouts.flat_map(|layout| layout.groups.values()) {
            assert!(
                content.group.dimensions.is_empty(),
                "what only span processing reads is no dimension"
            );
            let weight: u64 = content.windows.values().map(|delta| delta.count).sum();
            found.push((content.group.span_name.as_str(), weight / SPAN_WEIGHT));
        }
        found.sort_unstable();
        assert_eq!(found, expected);
        let walked = walker.walker.walk(&bytes, &Tenant::default(), NOW).unwrap();
        let counted: u64 = expected.iter().map(|(_, spans)| spans).sum();
        assert_eq!((walked.accepted, walked.left_out), (sent, sent - counted));
        let sampled: u32 = walked.original_names.iter().map(|(_, spans)| spans).sum();
        assert_eq!(u64::from(sampled), if config.names.is_empty() { 0 } else { counted });
    }
}

#[test]
fn calls_are_named_by_the_conventions() {
    let http = [("http.request.method", "GET"), ("http.route", "/user/{id}")];
    let spans = vec![
        with("GET /user/1", &http),
        with("GET /user/2", &http),
        Span { kind: 1, ..with("middleware", &http) },
        with("/unknown/7", &[("http.method", "POST")]),
        with("x", &[("http.request.method", "_OTHER")]),
        with("x", &[("rpc.service", "Cart"), ("rpc.method", "Add"), http[0]]),
        with(
            "SELECT * FROM users WHERE id = 7",
            &[("db.operation.name", "SELECT"), ("db.collection.name", "users")],
        ),
        with("plain", &[]),
    ];
    let names =
        ["Cart/Add", "GET /user/{id}", "HTTP", "POST", "SELECT users", "middleware", "plain"];
    let expected = names.map(|name| (name, 1 + u64::from(name.starts_with("GET"))));
    assert_groups(
        SpanProcessing { name_by_conventions: true, ..SpanProcessing::default() },
        spans,
        &expected,
    );
}

#[test]
fn the_first_expression_that_matches_the_whole_name_renames_a_span() {
    let rule = |from: &str, to: &str| Rename { from: from.into(), to: to.into() };
    let rename = vec![rule(r"(\w+) /order/\d+", "${1} /order/{id}"), rule("GET .*", "GET other")];
    let names = ["GET /order/1", "GET /order/22", "GET /order/1/items", "a GET /x"];
    let spans = names.map(|name| with(name, &[])).into();
    let expected = [("GET /order/{id}", 2), ("GET other", 1), ("a GET /x", 1)];
    assert_groups(SpanProcessing { rename, ..SpanProcessing::default() }, spans, &expected);
    assert!(SpanProcessing::compile("a)|(b").is_err());
}

#[test]
fn a_span_is_left_out_if_all_conditions_of_a_filter_match() {
    let drop = vec![
        SpanFilter { span_name: Some("GET /health.*".into()), ..SpanFilter::default() },
        SpanFilter {
            service: Some("shop".into()),
            attributes: [("user_agent.original".into(), "kube-probe/.*".into())].into(),
            ..SpanFilter::default()
        },
        SpanFilter {
            service: Some("other".into()),
            span_name: Some(".*".into()),
            ..SpanFilter::default()
        },
    ];
    let spans = vec![
        with("GET /healthz", &[]),
        with("GET /healthz", &[]),
        with("GET /", &[("user_agent.original", "kube-probe/1.33")]),
        with("GET /", &[("user_agent.original", "curl")]),
        with("GET /", &[]),
    ];
    assert_groups(SpanProcessing { drop, ..SpanProcessing::default() }, spans, &[("GET /", 2)]);
}

#[test]
fn filters_come_first_then_kept_names_then_routes_then_templates() {
    let by_text =
        [("GET /users/*", TemplateState::Learned), ("GET /users/me", TemplateState::Kept)]
            .map(|(text, state)| (text.into(), Template { state, word_wildcards: 1, added_ms: 0 }));
    let mut names = ServiceNames::new(Arc::new(ServiceTemplates { by_text: by_text.into() }), true);
    names.is_sampled = true;
    let filter = SpanFilter { span_name: Some("GET /users/probe".into()), ..SpanFilter::default() };
    let config = Config {
        rules: SpanProcessing { drop: vec![filter], ..SpanProcessing::default() },
        names: Arc::new([("shop".into(), names)].into()),
        ..Config::default()
    };
    let route = [("http.route", "/users/{name}")];
    let spans = vec![
        with("GET /users/probe", &[]),
        with("GET /users/me", &route),
        with("GET /users/alice", &route),
        with("GET /users/{name}", &route),
        with("PUT /users/alice", &route),
        with("GET /users/bob", &[]),
        with("GET /users/88?a=b", &[("http.route", "/users/88")]),
        with("GET /users/new", &[("http.route", "/users/new")]),
        with("Users#show", &route),
    ];
    let expected = [
        ("GET /users/*", 2),
        ("GET /users/me", 1),
        ("GET /users/new", 1),
        ("GET /users/{name}", 2),
        ("PUT /users/{name}", 1),
        ("Users#show", 1),
    ];
    assert_groups_with(&config, spans, &expected);
}
