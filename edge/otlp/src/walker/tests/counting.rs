use opentelemetry_proto::tonic::collector::trace::v1::ExportTraceServiceRequest;
use opentelemetry_proto::tonic::common::v1::any_value::Value;
use opentelemetry_proto::tonic::common::v1::{AnyValue, ArrayValue};
use opentelemetry_proto::tonic::trace::v1::Span;
use opentelemetry_proto::tonic::trace::v1::span::Link;
use prost::Message;
use tributary_model::{Sampling, SpanKind, StatusCode, WindowEnd};
use tributary_traffic::otlp::{self, attribute, service_spans, status, trace_request};

use super::oracle::{ARRIVAL, Folded, NOW, SECOND, TestWalker};
use crate::group_table::TenantLimits;
use crate::walker::{Config, MAX_CELLS, Tenant, WalkError};

pub(crate) fn span(name: &str, start_ns: u64, end_ns: u64) -> Span {
    Span { kind: 2, status: Some(status(2)), ..otlp::span(name, start_ns, end_ns) }
}

pub(crate) fn request(spans: Vec<Span>) -> ExportTraceServiceRequest {
    trace_request([service_spans("shop", spans)])
}

fn fold(config: &Config, bytes: &[u8]) -> Result<Folded, WalkError> {
    TestWalker::new(config).fold(bytes, &Tenant::default())
}

fn folded(config: &Config, spans: Vec<Span>) -> Folded {
    fold(config, &request(spans).encode_to_vec()).expect("decodes")
}

fn windows(folded: &Folded) -> Vec<(WindowEnd, u64, u128)> {
    let layouts = folded.content.tenants.values().flat_map(|content| content.layouts.values());
    layouts
        .flat_map(|layout| layout.groups.values())
        .flat_map(|group| &group.windows)
        .map(|(end, delta)| (*end, delta.count, delta.sum / 1024))
        .collect()
}

#[test]
fn span_is_counted_in_the_window_of_its_end() {
    let end = 1_699_990_000 * SECOND;
    let folded = folded(&Config::default(), vec![span("a", end - 3_000_000, end)]);
    assert_eq!(windows(&folded), [(WindowEnd(1_699_990_010_000), 1024, 3000)]);
    assert_eq!(folded.accepted, 1);
}

#[test]
fn rate_of_a_resource_below_the_least_probability_is_ignored_and_counted() {
    let sampling = Sampling {
        attribute: Some("rate".into()),
        services: [("shop".into(), 0.5)].into(),
        min_probability: Some(0.01),
    };
    let config = Config { sampling, ..Config::default() };
    for (rate, calls, ignored) in [(100, 100, 0), (1_000_000, 2, 1)] {
        let mut request = request(vec![span("a", NOW, NOW)]);
        let resource = request.resource_spans[0].resource.as_mut().unwrap();
        resource.attributes.push(attribute("rate", Value::IntValue(rate)));
        let bytes = request.encode_to_vec();
        let mut walker = TestWalker::new(&config);
        let folded = walker.fold(&bytes, &Tenant::default()).unwrap();
        assert_eq!(windows(&folded)[0].1, calls * 1024);
        let walked = walker.walker.walk(&bytes, &Tenant::default(), ARRIVAL);
        let walked = walked.unwrap();
        assert_eq!([walked.invalid_numbers, walked.ignored_weights], [ignored; 2]);
    }
}

#[test]
fn span_that_ends_before_its_start_has_zero_duration() {
    let config = Config::default();
    let folded = folded(&config, vec![span("a", NOW + 5, NOW), span("a", NOW, NOW)]);
    assert_eq!(windows(&folded), [(WindowEnd(1_700_000_010_000), 2 * 1024, 0)]);
    assert_eq!((folded.accepted, folded.clamped), (2, 1));
}

#[test]
fn exemplar_is_the_slowest_span_of_a_cell() {
    let with_ids = |id: u8, span| Span { trace_id: vec![id; 16], span_id: vec![id; 8], ..span };
    let mut unusual = with_ids(4, span("b", NOW - 3, NOW));
    unusual.kind = -1;
    let spans = vec![
        with_ids(1, span("a", NOW - 5, NOW)),
        with_ids(2, span("a", NOW - 9, NOW - 1)),
        with_ids(3, span("a", NOW - 7, NOW)),
        unusual,
        span("a", NOW - 20, NOW),
        with_ids(0, span("a", NOW - 20, NOW)),
        with_ids(5, span("c", NOW, NOW)),
    ];
    let bytes = request(spans).encode_to_vec();
    let walk = |config: &Config| {
        let mut walker = TestWalker::new(config).walker;
        let walked = walker.walk(&bytes, &Tenant::default(), ARRIVAL).expect("decodes");
        let exemplars = walked.exemplars.iter();
        exemplars.map(|exemplar| (exemplar.duration_ns, exemplar.ids.span[0])).collect::<Vec<_>>()
    };
    assert_eq!(walk(&Config::default()), [(8, 2), (3, 4), (0, 0)]);
    assert_eq!(walk(&Config { exemplars: false, ..Config::default() }), []);
}

#[test]
fn dropped_span_is_not_counted_as_clamped() {
    let folded = folded(&Config::default(), vec![span("a", 5, 0)]);
    assert_eq!((folded.late, folded.clamped), (1, 0));
}

#[test]
fn spans_outside_the_accepted_times_are_dropped_and_counted() {
    let day = 24 * 3600 * SECOND;
    let spans = vec![
        span("a", 0, NOW - 30 * day),
        span("a", 0, NOW - 30 * day - 1),
        span("a", 0, NOW + 600 * SECOND),
        span("a", 0, NOW + 600 * SECOND + 1),
        span("a", 0, 0),
    ];
    let folded = folded(&Config::default(), spans);
    assert_eq!((folded.accepted, folded.late, folded.future), (2, 2, 1));
    assert_eq!(windows(&folded).len(), 2);
}

#[test]
fn dimension_is_read_from_the_span_or_else_from_its_resource() {
    let config = Config {
        dimensions: vec!["code".into(), "service.name".into(), "absent".into()],
        ..Config::default()
    };
    let mut with_code = span("a", NOW, NOW);
    with_code.attributes = vec![attribute("code", Value::IntValue(200))];
    let folded = folded(&config, vec![with_code]);
    let content = &folded.content.tenants[&Tenant::default()];
    let layout_content = &content.layouts[&config.layout.id()];
    let group = &layout_content.groups.values().next().expect("one group").group;
    assert_eq!(group.dimensions.to_string(), r#"{code="200",service.name="shop"}"#);
    assert_eq!((group.kind, group.status), (SpanKind::Server, StatusCode::Error));
}

#[test]
fn request_with_a_truncated_end_changes_nothing() {
    let tenant = Tenant::default();
    let good = request(vec![span("a", NOW - 7, NOW), span("b", NOW, NOW)]).encode_to_vec();
    let mut test_walker = TestWalker::new(&Config::default());
    let refused = test_walker.fold(&[&good[..], b"\x0a\xff"].concat(), &tenant).expect_err("cut");
    assert!(refused.to_string().starts_with("not an OTLP trace request: "), "{refused}");
    assert!(test_walker.groups.is_empty());
    let read = test_walker.fold(&good, &tenant).expect("good");
    assert_eq!((read.accepted, test_walker.groups.len()), (2, 2));
}

#[test]
fn invalid_span_or_resource_costs_only_its_own_spans() {
    let config = Config::default();
    let good = request(vec![span("a", NOW - 7, NOW), span("b", NOW, NOW)]).encode_to_vec();
    let name_beyond_its_span = b"\x0a\x06\x12\x04\x12\x02\x2a\x7f";
    let truncated_resource = b"\x0a\x0a\x0a\x02\x0a\x7f\x12\x04\x12\x00\x12\x00";
    for (broken, invalid) in [(&name_beyond_its_span[..], 1), (truncated_resource, 2)] {
        let expected = Folded { invalid, ..fold(&config, &good).expect("good") };
        assert_eq!(fold(&config, &[broken, &good].concat()), Ok(expected));
        fold(&config, broken).expect_err("it has no valid span");
    }
}

#[test]
fn totals_stay_exact_beyond_the_limit_of_groups() {
    let spans: Vec<_> = (0..10).map(|n| span(&format!("s{n}"), NOW - 5_000_000, NOW)).collect();
    let bytes = request(spans).encode_to_vec();
    let mut test_walker = TestWalker::with_limit(&Config::default(), 4);
    let read = test_walker.fold(&bytes, &Tenant::default()).expect("decodes");
    assert_eq!((read.accepted, read.overflowed), (10, 6));
    let total = windows(&read).iter().fold((0, 0), |t, (_, n, us)| (t.0 + n / 1024, t.1 + us));
    assert_eq!(total, (10, 50_000));
    let content = &read.content.tenants[&Tenant::default()];
    let groups = content.layouts.values().flat_map(|layout| layout.groups.values());
    assert_eq!(
        groups
            .filter(|group| { group.group.dimensions.get("otel.metric.overflow") == Some("true") })
            .count(),
        1
    );
}

#[test]
fn overflowed_group_gets_its_own_entry_once_the_limit_is_raised() {
    let bytes = request(vec![span("a", NOW, NOW), span("b", NOW, NOW)]).encode_to_vec();
    let mut test_walker = TestWalker::new(&Config::default());
    let mut overflowed = |limit| {
        test_walker.groups.set_tenant_limits(TenantLimits::with_label_sets(limit));
        test_walker.fold(&bytes, &Tenant::default()).expect("decodes").overflowed
    };
    assert_eq!(overflowed(0), 2);
    assert_eq!(overflowed(1), 1);
    assert_eq!(overflowed(1), 1);
    assert_eq!(overflowed(2), 0);
}

#[test]
fn idle_walker_does_not_keep_indexes_from_being_reused() {
    let mut test_walker = TestWalker::new(&Config::default());
    let fold = |test_walker: &mut TestWalker, name: &str| {
        let bytes = request(vec![span(name, NOW, NOW)]).encode_to_vec();
        test_walker.fold(&bytes, &Tenant::default()).expect("decodes")
    };
    fold(&mut test_walker, "a");
    assert_eq!(test_walker.groups.retire(|_| false), 1);
    assert_eq!(test_walker.groups.retire(|_| false), 0);
    fold(&mut test_walker, "b");
    assert_eq!(test_walker.groups.read().slots(), 1);
}

#[test]
fn large_attributes_are_rejected_only_if_they_are_read() {
    let config = Config { dimensions: vec!["code".into()], ..Config::default() };
    let large = || Value::StringValue("x".repeat(70_000));
    let mut with_more = span("a", NOW, NOW);
    with_more.attributes =
        vec![attribute("prompt", large()), attribute("code", Value::BoolValue(true))];
    with_more.links = vec![Link::default(); 1000];
    let bare = Span { attributes: with_more.attributes[1..].to_vec(), ..span("a", NOW, NOW) };
    assert_eq!(folded(&config, vec![with_more.clone()]), folded(&config, vec![bare]));
    let values = vec![AnyValue::default(); 40_000];
    with_more.attributes.insert(0, attribute("code", Value::ArrayValue(ArrayValue { values })));
    let bytes = request(vec![with_more]).encode_to_vec();
    let refused = fold(&config, &bytes).expect_err("too large").to_string();
    assert!(refused.contains("\"code\" is larger than"), "{refused}");
}

#[test]
fn texts_of_any_length_are_shortened() {
    let config = Config { dimensions: vec!["code".into()], ..Config::default() };
    let with_length = |length: usize| {
        let attributes = vec![attribute("code", Value::StringValue("ü".repeat(length)))];
        folded(&config, vec![Span { attributes, ..span("a", NOW, NOW) }])
    };
    let short = with_length(600);
    assert_eq!((short.accepted, short.shortened), (1, 1));
    assert_eq!(with_length(40_000), short);
    assert_eq!(with_length(300_000), short);
}

/// The sum in microseconds that a span of this duration adds.
fn sum_us(duration_ns: u64) -> u128 {
    windows(&folded(&Config::default(), vec![span("a", NOW - duration_ns, NOW)]))[0].2
}

#[test]
fn durations_round_half_up_to_microseconds() {
    let cases = [(0, 0), (1, 0), (499, 0), (500, 1), (501, 1), (1499, 1), (1500, 2)];
    for (ns, us) in cases {
        assert_eq!(sum_us(ns), us, "{ns} ns");
    }
    assert_eq!(sum_us(NOW), 1_700_000_003_000_000);
}

#[test]
fn bytes_that_are_not_utf8_become_replacement_characters() {
    let config = Config { dimensions: vec!["code".into(), "zone".into()], ..Config::default() };
    let text = |text: &str| Value::StringValue(text.into());
    // All marks have the same length, so that they can be replaced in place.
    let marks = ["MARK-NAME", "MARK-CODE", "MARK-LAST", "MARK-KEY_", "MARK-SERV", "MARK-ZONE"];
    let mut marked = request(vec![
        span("good", NOW, NOW),
        Span {
            attributes: vec![
                attribute("MARK-KEY_", text("x")),
                attribute("code", text("MARK-CODE")),
                attribute("code", text("MARK-LAST")),
            ],
            ..span("MARK-NAME", NOW, NOW)
        },
    ]);
    let attributes = [otlp::text("service.name", "MARK-SERV"), otlp::text("zone", "MARK-ZONE")];
    marked.resource_spans[0].resource = Some(otlp::resource(attributes));
    let bytes = marked.encode_to_vec();
    let mut test_walker = TestWalker::new(&config);
    for mark in marks {
        let at = bytes.windows(9).position(|window| window == mark.as_bytes()).expect("is there");
        let mut bad = bytes.clone();
        bad[at + 8] = 0xff;
        // Check the request alone, followed by another one, and with warm caches.
        for behind in [vec![], bytes.clone(), bytes.clone()] {
            let all = [bad.clone(), behind].concat();
            let done = test_walker.fold(&all, &Tenant::default()).expect(mark);
            let replaced = format!("{}\u{fffd}", &mark[..8]);
            let is_read = !["MARK-LAST", "MARK-KEY_"].contains(&mark);
            assert_eq!(format!("{:?}", done.content).contains(&replaced), is_read, "{mark}");
            assert_eq!(done.invalid, 0, "{mark}");
        }
    }
}

#[test]
fn long_names_are_shortened_at_a_character_boundary() {
    let folded =
        folded(&Config::default(), vec![span(&"ü".repeat(600), NOW, NOW), span("a", NOW, NOW)]);
    assert_eq!((folded.accepted, folded.shortened), (2, 1));
    let mut groups = folded.content.tenants.values().flat_map(|t| t.layouts.values());
    let groups = &groups.next().expect("one layout").groups;
    assert!(groups.values().any(|content| content.group.span_name == "ü".repeat(512)));
}

#[test]
fn a_default_batch_of_a_collector_is_never_too_large() {
    // Each span is a call to a model from a pod of its own, with a name of the greatest length.
    let pod_block = |number: u64| {
        let text = |key, text: String| attribute(key, Value::StringValue(text));
        let tokens =
            ["input", "output", "cache_read.input", "cache_creation.input", "reasoning.output"];
        let mut call = span(&format!("{number:x<1024}"), NOW - 1, NOW - number * SECOND);
        call.kind = 3;
        for kind in tokens {
            let key = format!("gen_ai.usage.{kind}_tokens");
            call.attributes.push(attribute(&key, Value::IntValue(1)));
        }
        call.attributes.push(text("gen_ai.request.model", format!("{number:m<60}")));
        let mut block = request(vec![call]).resource_spans.remove(0);
        let keys = ["k8s.pod.name", "host.name", "service.version", "deployment.environment.name"];
        let attributes = &mut block.resource.get_or_insert_default().attributes;
        attributes.extend(keys.map(|key| text(key, format!("{number:p<63}"))));
        block
    };
    let batch = ExportTraceServiceRequest { resource_spans: (0..8192).map(pod_block).collect() };
    let folded = fold(&Config::default(), &batch.encode_to_vec()).unwrap();
    assert_eq!((folded.accepted, folded.overflowed), (8192, 0));
}

#[test]
fn request_with_too_many_cells_or_bytes_is_rejected() {
    let spans = (0..=MAX_CELLS as u64).map(|n| span("a", 0, NOW - n * 10 * SECOND)).collect();
    let bytes = request(spans).encode_to_vec();
    let config = Config::default();
    let refused = fold(&config, &bytes).expect_err("too many");
    assert!(matches!(refused, WalkError::TooMany { .. }), "{refused}");
    let mut wide = request((0..3_000).map(|n| span(&n.to_string(), NOW, NOW)).collect());
    let resource = wide.resource_spans[0].resource.get_or_insert_default();
    for n in 0..20 {
        resource.attributes.push(attribute(&format!("d{n}"), Value::StringValue("x".repeat(1024))));
    }
    let config =
        Config { dimensions: (0..20).map(|n| format!("d{n}")).collect(), ..Config::default() };
    let refused = fold(&config, &wide.encode_to_vec()).expect_err("too many");
    assert!(refused.to_string().contains("bytes of groups"), "{refused}");
}

#[test]
fn many_different_resources_are_rejected_and_leave_no_memory_behind() {
    // Each resource has only a `dropped_attributes_count`, of three bytes.
    let resource_block =
        |n: u32| [10, 6, 10, 4, 16, n as u8 | 128, (n >> 7) as u8 | 128, (n >> 14) as u8];
    let bytes: Vec<_> = (0..600_000).flat_map(resource_block).collect();
    let mut walker = TestWalker::new(&Config::default()).walker;
    let refused = walker.walk(&bytes, &Tenant::default(), ARRIVAL).expect_err("too many");
    assert!(refused.to_string().contains("different resources"), "{refused}");
    assert_eq!(walker.cache.resources.bytes(), 0);
}

#[test]
fn the_cache_forgets_rare_groups_even_if_none_is_retired() {
    let mut walker = TestWalker::new(&Config::default()).walker;
    let groups = walker.groups.clone();
    let mut cached_after = |name| {
        let bytes = request(vec![span(name, NOW - 1, NOW)]).encode_to_vec();
        walker.walk(&bytes, &Tenant::default(), ARRIVAL).unwrap();
        walker.cache.known.len()
    };
    let frequent_len = cached_after("frequent");
    assert!(cached_after("rare") > frequent_len);
    assert_eq!(groups.retire(|_| true), 0);
    assert_eq!(cached_after("frequent"), frequent_len);
}

#[test]
fn the_cache_is_smaller_on_a_node_with_little_memory() {
    let spans = (0..2000).map(|number| span(&format!("{number:x<100}"), NOW - 1, NOW));
    let bytes = request(spans.collect()).encode_to_vec();
    for (groups_bytes, is_cached) in [(64 << 20, true), (512 << 10, false)] {
        let mut walker = TestWalker::new(&Config::default()).walker;
        walker.groups.set_memory(groups_bytes, 0);
        walker.walk(&bytes, &Tenant::default(), ARRIVAL).unwrap();
        assert_eq!(walker.cache.known.len() > 0, is_cached);
    }
}
