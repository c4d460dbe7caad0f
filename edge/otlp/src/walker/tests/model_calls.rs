//! Calls to language models count once, with all that their spans report.

use std::collections::BTreeMap;
use std::sync::Arc;

use opentelemetry_proto::tonic::common::v1::InstrumentationScope;
use opentelemetry_proto::tonic::common::v1::any_value::Value;
use opentelemetry_proto::tonic::trace::v1::{ScopeSpans, Span, Status};
use proptest::prelude::*;
use prost::Message;
use tributary_model::{AttributeSum, Family, Metric, Naming, Tenant};
use tributary_traffic::otlp::attribute;

use super::counting::{request, span};
use super::oracle::{ARRIVAL, NOW, SECOND, TestWalker};
use crate::group_table::TenantLimits;
use crate::walker::{ClaimedCalls, Config, ReceivedSpans, RecentCalls};

const MS: u64 = SECOND / 1000;

/// An edge that adds up the metrics of models from the requests that it accepts.
struct TestEdge {
    walker: TestWalker,
    recent: Arc<RecentCalls>,
    tenant: Tenant,
    /// Histograms have their sum in milliseconds, and the calls also their number.
    series: BTreeMap<String, f64>,
    duplicates: u64,
}

/// A span with the name of its instrumentation scope.
type Scoped = (&'static str, Span);

impl TestEdge {
    fn new(config: &Config) -> Self {
        TestEdge {
            walker: TestWalker::new(config),
            recent: Arc::default(),
            tenant: Tenant::default(),
            series: BTreeMap::new(),
            duplicates: 0,
        }
    }

    fn accept(&mut self, spans: &[Scoped]) {
        let (series, claimed) = self.read(spans);
        self.duplicates += claimed.confirm();
        for (name, value) in series {
            *self.series.entry(name).or_default() += value;
        }
    }

    fn read(&mut self, spans: &[Scoped]) -> (Vec<(String, f64)>, ClaimedCalls) {
        let mut request = request(Vec::new());
        request.resource_spans[0].scope_spans = spans
            .iter()
            .map(|(name, span)| ScopeSpans {
                scope: Some(InstrumentationScope { name: (*name).into(), ..Default::default() }),
                spans: vec![span.clone()],
                ..ScopeSpans::default()
            })
            .collect();
        let bytes = &request.encode_to_vec();
        let mut claimed = ClaimedCalls::new(self.recent.clone(), self.tenant.clone());
        let received = ReceivedSpans { bytes, tenant: &self.tenant, arrival: ARRIVAL, pods: None };
        let content = self.walker.fold_request(received, &mut claimed).unwrap().content;
        let naming =
            Naming { calls: "calls_total".into(), latency: "ms".into(), ..Naming::default() };
        let layouts = content.tenants.values().flat_map(|tenant| tenant.layouts.values());
        let mut series = Vec::new();
        for content in layouts.flat_map(|layout| layout.groups.values()) {
            let family = &content.group.family;
            let mut labels = naming.labels(&content.group);
            labels.remove("service_name");
            let labels = labels.to_string().replace("gen_ai_", "").replace('"', "");
            if !matches!(family, Family::Model(_) | Family::Sum(_)) {
                continue;
            }
            for metric in family
                .metrics()
                .iter()
                .filter(|metric| !matches!(metric, Metric::Count | Metric::Buckets))
            {
                let deltas = content.windows.values();
                let units = deltas.map(|delta| {
                    if *metric == Metric::Calls { delta.count.into() } else { delta.sum }
                });
                let value = metric.to_float(units.sum()) / naming.units(*metric);
                series.push((naming.metric(family, *metric) + &labels, value));
            }
        }
        (series, claimed)
    }

    fn total(&self, metric: &str) -> f64 {
        self.series
            .iter()
            .filter(|(name, _)| name.starts_with(metric))
            .map(|(_, value)| value)
            .sum()
    }

    /// The calls, and the input, cached and output tokens.
    fn totals(&self) -> [f64; 4] {
        ["model_calls", "input", "cached", "output"].map(|metric| self.total(metric))
    }

    fn lines(&self) -> Vec<String> {
        self.series.iter().map(|(name, value)| format!("{name} {value}")).collect()
    }
}

/// A span of one second. The attributes are written as `key=value key=value`, in which `u.` stands
/// for `gen_ai.usage.` and `g.` for `gen_ai.`.
fn described(attributes: &str) -> Span {
    let pairs = attributes.split_whitespace().filter_map(|pair| pair.split_once('='));
    let attributes = pairs.map(|(key, value)| {
        let key = match key.split_once('.') {
            Some(("u", rest)) => format!("gen_ai.usage.{rest}"),
            Some(("g", rest)) => format!("gen_ai.{rest}"),
            _ => key.into(),
        };
        let number = value.parse().map(Value::IntValue);
        attribute(&key, number.unwrap_or_else(|_| Value::StringValue(value.into())))
    });
    Span { attributes: attributes.collect(), ..span("call", NOW - SECOND, NOW) }
}

fn call(attributes: &str) -> Span {
    described(&format!("g.request.model=m {attributes}"))
}

fn failed(span: Span) -> Span {
    Span { status: Some(Status { code: 2, ..Status::default() }), ..span }
}

fn succeeded(span: Span) -> Span {
    Span { status: None, ..span }
}

fn counted(requests: &[&[Scoped]]) -> TestEdge {
    let mut edge = TestEdge::new(&Config::default());
    for spans in requests {
        edge.accept(spans);
    }
    edge
}

#[test]
fn every_convention_gives_the_same_tokens() {
    for (scope, attributes) in [
        ("new", "g.request.model=m u.input_tokens=100 u.cache_read.input_tokens=30 u.output_tokens=7"),
        ("old", "g.response.model=m u.prompt_tokens=100 u.cache_read_input_tokens=30 u.completion_tokens=7"),
        (
            "openinference",
            r#"openinference.span.kind=LLM llm.invocation_parameters={"model":"m"} llm.token_count.prompt=100
               llm.token_count.prompt_details.cache_read=30 llm.token_count.completion=7"#,
        ),
        (
            "openlit.instrumentation.anthropic",
            "g.request.model=m g.provider.name=anthropic u.input_tokens=70 u.cache_read.input_tokens=30 u.output_tokens=7",
        ),
        (
            "ai",
            r#"ai.operationId=ai.generateText.doGenerate g.request.model=m g.system=anthropic.messages u.input_tokens=70
               u.output_tokens=7 ai.response.providerMetadata={"anthropic":{"usage":{"cache_read_input_tokens":30}}}"#,
        ),
        (
            "ai",
            "ai.operationId=ai.streamText.doStream g.request.model=m g.system=anthropic.messages u.input_tokens=100
             u.output_tokens=7 ai.usage.inputTokenDetails.cacheReadTokens=30",
        ),
    ] {
        let edge = counted(&[&[(scope, described(attributes))]]);
        assert_eq!(edge.totals(), [1.0, 100.0, 30.0, 7.0], "{attributes}");
        assert!(edge.series.keys().all(|name| name.contains("request_model=m")), "{attributes}");
    }
}

#[test]
fn spans_that_repeat_the_tokens_of_their_calls_do_not_count() {
    for attributes in [
        "g.operation.name=invoke_agent g.request.model=m u.input_tokens=9",
        "u.input_tokens=9",
        "ai.operationId=ai.generateText ai.model.id=m ai.usage.cachedInputTokens=9",
        "openinference.span.kind=CHAIN llm.model_name=m llm.token_count.prompt=9",
    ] {
        assert_eq!(counted(&[&[("a", described(attributes))]]).lines(), [""; 0], "{attributes}");
    }
}

#[test]
fn a_call_has_the_labels_and_numbers_of_all_its_spans() {
    let mut config = Config::default();
    config.dimensions.extend(["team".into(), "k8s.pod.name".into()]);
    let mut edge = TestEdge::new(&config);
    let inner = call("g.response.id=1 u.input_tokens=100 u.output_tokens=9 service.version=2");
    let outer = call(
        "g.response.id=1 u.input_tokens=100 u.output_tokens=10 u.cache_read.input_tokens=30 team=search k8s.pod.name=a
         g.response.finish_reasons=[max_tokens] g.response.time_to_first_chunk=0.2",
    );
    let outer = Span { end_time_unix_nano: NOW + MS, ..outer };
    edge.accept(&[("framework", succeeded(outer)), ("sdk", succeeded(inner))]);
    let outcome = "{finish_reason=length,request_model=m,status_code=STATUS_CODE_OK,team=search}";
    assert_eq!(
        edge.lines(),
        [
            "cached_tokens_total{request_model=m,team=search} 30",
            "input_tokens_total{request_model=m,team=search} 100",
            &format!("model_calls_total{outcome} 1"),
            "model_first_token_ms_sum{request_model=m,team=search} 200",
            &format!("model_ms_sum{outcome} 1000"),
            "model_output_token_ms_sum{request_model=m,team=search} 100",
            "output_tokens_total{request_model=m,team=search} 9",
        ]
    );
    assert_eq!(edge.duplicates, 1);
}

#[test]
fn a_later_request_adds_only_what_the_call_lacked_and_under_its_labels() {
    let first = call("g.response.id=1 u.input_tokens=70 u.output_tokens=7");
    let second = described(
        "g.request.model=other g.response.id=1 u.input_tokens=100 u.cache_read.input_tokens=30 u.output_tokens=8",
    );
    let edge = counted(&[&[("a", first)], &[("b", second)]]);
    assert_eq!(edge.totals(), [1.0, 100.0, 30.0, 7.0]);
    assert!(edge.series.keys().all(|name| name.contains("request_model=m")), "{:?}", edge.lines());
}

#[test]
fn different_calls_stay_apart() {
    let usual = || succeeded(call("u.input_tokens=5"));
    let earlier = Span {
        start_time_unix_nano: NOW - 3 * SECOND,
        end_time_unix_nano: NOW - 2 * SECOND,
        ..usual()
    };
    let in_trace =
        |trace: u8, span| Span { trace_id: vec![trace; 16], span_id: vec![trace; 8], ..span };
    for (what, first, second) in [
        ("one library", ("a", usual()), ("a", usual())),
        ("response ids", ("a", call("g.response.id=1")), ("b", call("g.response.id=2"))),
        ("input", ("a", usual()), ("b", succeeded(call("u.input_tokens=6")))),
        ("output", ("a", call("u.output_tokens=20")), ("b", call("u.output_tokens=900"))),
        ("models", ("a", call("")), ("b", described("g.request.model=other"))),
        (
            "cache",
            ("a", call("u.input_tokens=9 u.cache_read.input_tokens=0")),
            ("b", call("u.input_tokens=9 u.cache_read.input_tokens=8")),
        ),
        ("status", ("a", usual()), ("b", failed(usual()))),
        ("time", ("a", usual()), ("b", earlier)),
        (
            "providers",
            ("a", in_trace(1, failed(call("g.system=one")))),
            ("b", in_trace(2, failed(call("g.system=other")))),
        ),
    ] {
        assert_eq!(counted(&[&[first, second]]).total("model_calls"), 2.0, "{what}");
    }
    let mut edge = counted(&[&[("a", usual())]]);
    edge.tenant = Tenant::new("other").unwrap();
    edge.accept(&[("b", usual())]);
    assert_eq!(edge.total("model_calls"), 2.0, "tenants");
}

#[test]
fn a_parent_with_other_values_or_without_tokens_is_the_same_call() {
    let with_ids = |id: u8, parent: u8, span| Span {
        trace_id: vec![1; 16],
        span_id: vec![id; 8],
        parent_span_id: vec![parent; 8],
        ..span
    };
    let child = with_ids(3, 2, call("g.response.id=msg u.input_tokens=5"));
    let parent = with_ids(2, 1, call("g.response.id=run u.input_tokens=4"));
    let parent_first = counted(&[&[("b", parent.clone())], &[("a", child.clone())]]);
    assert_eq!(parent_first.total("model_calls"), 1.0);
    for parent in [("b", parent), ("a", with_ids(2, 1, call("")))] {
        assert_eq!(counted(&[&[("a", child.clone())], &[parent]]).totals(), [1.0, 5.0, 0.0, 0.0]);
    }
}

#[test]
fn rate_limits_have_one_error_type() {
    let types = [
        "error.type=openai.RateLimitError",
        "error.type=rate_limit_error",
        "http.response.status_code=429",
    ];
    let spans = types.map(|attributes| ("a", failed(call(attributes))));
    let status = Some(Status { code: 2, message: "Rate limit reached for m".into() });
    let by_message = ("a", Span { status, ..call("error.type=AI_APICallError") });
    let edge = counted(&[&spans, &[by_message, ("a", failed(call("error.type=Timeout")))]]);
    assert_eq!(edge.total("model_calls_total{error_type=rate_limit,"), 4.0);
}

#[test]
fn sampled_calls_have_their_weight_and_invalid_numbers_none() {
    let sampled =
        Span { trace_state: "ot=th:8".into(), ..call("u.input_tokens=5 u.output_tokens=-1") };
    assert_eq!(counted(&[&[("a", sampled)]]).totals(), [2.0, 10.0, 0.0, 0.0]);
}

#[test]
fn a_tenants_sum_replaces_the_tokens_of_its_name() {
    let attribute = "gen_ai.usage.output_tokens".into();
    let sums = vec![AttributeSum { name: "input_tokens".into(), attribute, ..Default::default() }];
    let mut edge = TestEdge::new(&Config { sums, ..Config::default() });
    edge.accept(&[("a", call("u.input_tokens=5 u.completion_tokens=7"))]);
    assert_eq!(edge.totals(), [1.0, 7.0, 0.0, 7.0]);
}

#[test]
fn tokens_keep_their_model_when_a_dimension_overflows() {
    let mut edge =
        TestEdge::new(&Config { dimensions: vec!["customer".into()], ..Config::default() });
    edge.walker.groups.set_tenant_limits(TenantLimits::with_label_sets(20));
    let spans = (0..500).map(|number| {
        let attributes =
            format!("g.request.model=m{} u.input_tokens=1 customer=c{}", number % 19, number / 19);
        ("a", described(&attributes))
    });
    edge.accept(&spans.collect::<Vec<_>>());
    assert_eq!(edge.totals(), [500.0, 500.0, 0.0, 0.0]);
    assert!(edge.series.len() < 150, "{}", edge.series.len());
    assert!(edge.series.keys().all(|name| name.contains("request_model=m")), "{:?}", edge.lines());
}

#[test]
fn a_busy_tenant_does_not_displace_the_calls_of_another() {
    let mut edge = counted(&[&[("a", call("g.response.id=quiet"))]]);
    let quiet = std::mem::replace(&mut edge.tenant, Tenant::new("busy").unwrap());
    let large_calls: Vec<_> = (0..12_000)
        .map(|number| ("a", call(&format!("g.response.id={number} g.system={:x<1000}", ""))))
        .collect();
    edge.accept(&large_calls);
    assert!((15 << 20..=16 << 20).contains(&edge.recent.bytes()), "{}", edge.recent.bytes());
    edge.tenant = quiet;
    edge.accept(&[("b", call("g.response.id=quiet"))]);
    assert_eq!(edge.duplicates, 1);
}

/// The spans that three libraries make of equal calls, each with its start and its duration in
/// milliseconds. Only the innermost one has a response id, and none has a parent.
fn spans_of(calls: &[(u64, u64)]) -> Vec<Scoped> {
    let mut spans = Vec::new();
    for (number, (start_ms, duration_ms)) in calls.iter().enumerate() {
        for (margin_ms, scope) in (0..).zip(["sdk", "library", "framework"]) {
            let id = if scope == "sdk" { format!("g.response.id={number}") } else { String::new() };
            let start_ns = NOW - 10 * SECOND + start_ms * MS;
            let span = Span {
                trace_id: (spans.len() as u128 + 1).to_le_bytes().into(),
                start_time_unix_nano: start_ns - margin_ms * MS,
                end_time_unix_nano: start_ns + (duration_ms + margin_ms) * MS,
                ..call(&format!("u.input_tokens=5 {id}"))
            };
            spans.push((scope, span));
        }
    }
    spans.sort_by_key(|(_, span)| span.end_time_unix_nano);
    spans
}

#[test]
fn thousands_of_equal_calls_at_once_count_exactly() {
    let calls: Vec<_> = (0..3_000).map(|number| (number % 50, 1000 + number / 100)).collect();
    let edge = counted(&spans_of(&calls).chunks(512).collect::<Vec<_>>());
    assert_eq!((edge.totals(), edge.duplicates), ([3_000.0, 15_000.0, 0.0, 0.0], 6_000));
}

proptest! {
    #[test]
    fn calls_count_once_however_requests_are_split_refused_and_retried(
        calls in proptest::collection::vec((0..100u64, 200..400u64), 1..8),
        request_size in 1..6usize,
        is_refused in proptest::collection::vec(any::<bool>(), 24),
    ) {
        let spans = spans_of(&calls);
        let mut edge = TestEdge::new(&Config::default());
        let mut retries = Vec::new();
        // A request is refused only after the next one has been read.
        let mut in_flight = None;
        for (request, is_refused) in spans.chunks(request_size).zip(is_refused) {
            let earlier = in_flight.take();
            if is_refused {
                in_flight = Some(edge.read(request).1);
                retries.push(request);
            } else {
                edge.accept(request);
            }
            drop(earlier);
        }
        drop(in_flight);
        for request in retries {
            edge.accept(request);
        }
        let count = calls.len() as f64;
        prop_assert_eq!(edge.totals(), [count, 5.0 * count, 0.0, 0.0]);
    }
}
