//! The span processing of a tenant, on each way by which a walker reads a span.

use std::sync::Arc;

use opentelemetry_proto::tonic::trace::v1::Span;
use prost::Message;
use tributary_model::{
    Family, MAX_DIMENSIONS, Naming, Rename, Replacement, SPAN_WEIGHT, SpanFilter, SpanProcessing,
};
use tributary_span_names::{ServiceTemplates, Template, TemplateState};
use tributary_time::Timestamp;
use tributary_traffic::otlp;

use super::counting::{request, span};
use super::oracle::{ARRIVAL, NOW, TestWalker};
use crate::ServiceNames;
use crate::walker::{Config, Tenant};

fn with(name: &str, attributes: &[(&str, &str)]) -> Span {
    Span {
        attributes: attributes.iter().map(|(key, value)| otlp::text(key, value)).collect(),
        ..span(name, NOW - 1, NOW)
    }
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
        let walked = walker.walker.walk(&bytes, &Tenant::default(), ARRIVAL).unwrap();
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
        [("GET /users/*", TemplateState::Learned), ("GET /users/me", TemplateState::Kept)].map(
            |(text, state)| {
                (text.into(), Template { state, word_wildcards: 1, added: Timestamp::EPOCH })
            },
        );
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

#[test]
fn replacements_apply_in_order_and_cannot_grow_a_name_without_bound() {
    let rule =
        |pattern: &str, with: &str| Replacement { pattern: pattern.into(), with: with.into() };
    let replace = vec![rule(r"\?.*", ""), rule("^GET /products/.*$", "GET /products/{id}")];
    let spans = ["GET /products/AB?c=1", "GET /products/C", "GET /?a"].map(|name| with(name, &[]));
    let rules = SpanProcessing { replace, ..SpanProcessing::default() };
    assert_groups(rules, spans.into(), &[("GET /", 1), ("GET /products/{id}", 2)]);

    let replace = [vec![rule(".", "$0$0$0$0$0$0$0$0"); 20], vec![rule(".+", "long")]].concat();
    let rules = SpanProcessing { replace, ..SpanProcessing::default() };
    assert_groups(rules, vec![with("é", &[])], &[("long", 1)]);
}

#[test]
fn a_filter_can_test_the_kind() {
    let drop =
        vec![SpanFilter { span_kind: Some("SPAN_KIND_INTERNAL".into()), ..Default::default() }];
    let spans =
        vec![Span { kind: 1, ..with("inner", &[]) }, Span { kind: 2, ..with("outer", &[]) }];
    assert_groups(SpanProcessing { drop, ..SpanProcessing::default() }, spans, &[("outer", 1)]);
}

/// The label sets of a request's spans, without the service.
fn label_sets(walker: &mut TestWalker, spans: Vec<Span>) -> Vec<String> {
    let folded = walker.fold(&request(spans).encode_to_vec(), &Tenant::default()).unwrap();
    let layouts = folded.content.tenants.values().flat_map(|tenant| tenant.layouts.values());
    let groups = layouts.flat_map(|layout| layout.groups.values()).map(|content| &content.group);
    let mut found: Vec<_> = groups
        .filter(|group| group.family == Family::Spans)
        .map(|group| {
            let mut labels = Naming::default().labels(group);
            labels.retain(|name| !name.starts_with('s') || name == "span_name");
            labels.to_string()
        })
        .collect();
    found.sort();
    found
}

#[test]
fn dimensions_can_have_defaults_and_globs_and_fields_can_be_excluded() {
    let rules = SpanProcessing {
        dimension_globs: vec!["http.*".into(), "db.**".into()],
        dimension_defaults: [("tier".into(), "free".into())].into(),
        exclude_dimensions: vec!["span.name".into()],
        ..SpanProcessing::default()
    };
    let mut walker =
        TestWalker::new(&Config { rules, dimensions: vec!["tier".into()], ..Config::default() });
    let first =
        || with("a", &[("http.route", "/"), ("http.request.method", "GET"), ("tier", "gold")]);
    let first_labels = r#"{http_route="/",tier="gold"}"#;
    assert_eq!(label_sets(&mut walker, vec![first()]), [first_labels]);
    let second = with("b", &[("http.method", "PUT"), ("db.operation.name", "SELECT")]);
    let second_labels = r#"{db_operation_name="SELECT",http_method="PUT",tier="free"}"#;
    assert_eq!(label_sets(&mut walker, vec![first(), second]), [second_labels, first_labels]);

    // Too many keys in one request cost the next request none of its own.
    let keys: Vec<_> = (0..300).map(|number| format!("http.a{number}")).collect();
    let hostile = with("c", &keys.iter().map(|key| (key.as_str(), "x")).collect::<Vec<_>>());
    assert_eq!(label_sets(&mut walker, vec![hostile])[0].matches('=').count(), MAX_DIMENSIONS);
    assert_eq!(label_sets(&mut walker, vec![first()]), [first_labels]);
}
