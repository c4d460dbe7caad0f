//! Tests of what invalid JSON costs. The walker's tests check that all legal JSON is read.

use opentelemetry_proto::tonic::collector::metrics::v1::ExportMetricsServiceRequest;
use opentelemetry_proto::tonic::collector::trace::v1::ExportTraceServiceRequest;
use opentelemetry_proto::tonic::common::v1::any_value::Value;
use opentelemetry_proto::tonic::trace::v1::Span;
use proptest::prelude::*;
use prost::Message;

use super::*;
use crate::count_items;

fn convert(signal: Signal, json: &str) -> Result<Converted, JsonError> {
    convert_json(signal, json.as_bytes(), usize::MAX, &mut |_| true)
}

fn request(spans: &str) -> String {
    format!(r#"{{"resourceSpans":[{{"scopeSpans":[{{"spans":[{spans}]}}]}}]}}"#)
}

fn spans_of(converted: &Converted) -> Vec<Span> {
    let request = ExportTraceServiceRequest::decode(&*converted.protobuf).unwrap();
    let scopes = request.resource_spans.into_iter().flat_map(|block| block.scope_spans);
    scopes.flat_map(|scope| scope.spans).collect()
}

fn with_value(value: &str) -> String {
    request(&format!(r#"{{"attributes":[{{"key":"k","value":{value}}}]}}"#))
}

fn value_of(json: &str) -> Option<Value> {
    let converted = convert(Signal::Traces, &with_value(json)).unwrap();
    assert_eq!(converted.problem, None, "{json}");
    spans_of(&converted).remove(0).attributes.remove(0).value?.value
}

fn string(text: &str) -> Option<Value> {
    Some(Value::StringValue(text.into()))
}

fn error(json: &str) -> String {
    convert(Signal::Traces, json).expect_err(json).to_string()
}

#[test]
fn half_of_a_surrogate_pair_becomes_a_replacement_character() {
    for (written, text) in [
        (r"Thank you \ud83d", "Thank you \u{fffd}"),
        (r"\ude00\ud83d\ude00\ud83d\n", "\u{fffd}😀\u{fffd}\n"),
        (r"\ud83d\u0041\ud83d\ud83d\ude00", "\u{fffd}A\u{fffd}😀"),
        (r"\\ud83d", r"\ud83d"),
    ] {
        assert_eq!(value_of(&format!(r#"{{"stringValue":"{written}"}}"#)), string(text));
    }
}

#[test]
fn scalars_are_read_in_all_their_forms() {
    for (json, value) in [
        (r#"{"intValue":"-9223372036854775808"}"#, Value::IntValue(i64::MIN)),
        (r#"{"int_value":"\u0037"}"#, Value::IntValue(7)),
        (r#"{"intValue":1.7e18}"#, Value::IntValue(1_700_000_000_000_000_000)),
        (r#"{"intValue":7,"stringValue":null}"#, Value::IntValue(7)),
        (r#"{"doubleValue":"-Infinity"}"#, Value::DoubleValue(f64::NEG_INFINITY)),
        (r#"{"doubleValue":3}"#, Value::DoubleValue(3.0)),
        (r#"{"bytesValue":"YWI"}"#, Value::BytesValue(b"ab".into())),
        (r#"{"bytesValue":"-_8="}"#, Value::BytesValue(vec![0xfb, 0xff])),
        (r#"{"bytesValue":"+\/8\u003d"}"#, Value::BytesValue(vec![0xfb, 0xff])),
        (r#"{"x":[{}],"boolValue":true,"BoolValue":5}"#, Value::BoolValue(true)),
    ] {
        assert_eq!(value_of(json), Some(value), "{json}");
    }
    assert_eq!(value_of(r#"{"doubleValue":null}"#), None);
}

#[test]
fn wrong_scalar_of_an_attribute_becomes_a_string() {
    for (json, text) in [
        (r#"{"intValue":1e+21}"#, "1e+21"),
        (r#"{"intValue":9223372036854775808}"#, "9223372036854775808"),
        (r#"{"intValue":"1.5"}"#, "1.5"),
        (r#"{"stringValue":1}"#, "1"),
        (r#"{"boolValue":"true"}"#, "true"),
        (r#"{"bytesValue":"?"}"#, "?"),
        (r#""a\tb""#, "a\tb"),
    ] {
        assert_eq!(value_of(json), string(text), "{json}");
    }
}

#[test]
fn invalid_or_deep_map_is_left_out_of_its_span_with_a_warning() {
    let open = r#"{"kvlistValue":{"values":[{"value":"#.repeat(100);
    let deep = format!(r#"{open}{{"stringValue":"innermost"}}{}"#, "}]}}".repeat(100));
    let entries = r#"[{"key":"password","value":{"stringValue":"innermost"}},{"key":1}]"#;
    for value in [deep, format!(r#"{{"kvlistValue":{{"values":{entries}}}}}"#)] {
        let converted = convert(Signal::Traces, &with_value(&value)).unwrap();
        let [span] = spans_of(&converted).try_into().unwrap();
        assert!(span.attributes[0].key == "k" && !format!("{span:?}").contains("innermost"));
        assert!(converted.problem.unwrap().contains("were left out"));
    }
    for json in [format!(r#"{{"x":{}"#, "[".repeat(100_000)), with_value(&open.repeat(1000))] {
        assert!(error(&json).ends_with("nested deeper than 500 levels"));
    }
}

#[test]
fn invalid_ids_become_hashes_that_keep_a_trace_together() {
    let root = r#"{"traceId":"no hex","spanId":"7","parentSpanId":"0"}"#;
    let child = r#"{"traceId":"no hex","spanId":"5B8efff798038103","parentSpanId":"7"}"#;
    let other = r#"{"traceId":"5b8efff7","spanId":"W47/95gDgQM="}"#;
    let converted = convert(Signal::Traces, &request(&[root, child, other].join(","))).unwrap();
    let [root, child, other] = spans_of(&converted).try_into().unwrap();
    assert_eq!((root.trace_id.len(), root.span_id.len(), root.parent_span_id.len()), (16, 8, 0));
    assert_eq!((&child.trace_id, &child.parent_span_id), (&root.trace_id, &root.span_id));
    assert_eq!(child.span_id, 0x5b8e_fff7_9803_8103_u64.to_be_bytes());
    assert_eq!((other.trace_id.len(), other.span_id), (16, child.span_id));
    assert_ne!(other.trace_id, root.trace_id);
    assert_eq!(converted.rejected, 0);
    assert!(converted.problem.unwrap().contains("the value of traceId"));
}

#[test]
fn invalid_span_costs_only_itself() {
    for invalid in [
        "null",
        r#"{"kind":"secret"}"#,
        r#"{"kind":2147483648}"#,
        r#"{"name":["secret"]}"#,
        r#"{"endTimeUnixNano":-1}"#,
        r#"{"attributes":{"secret":1}}"#,
        r#"{"events":[{"attributes":[{"key":1}]}],"name":"last"}"#,
    ] {
        let json = request(&format!("{{\"name\":\"a\"}},\n{invalid},{{\"name\":\"b\"}}"));
        let converted = convert(Signal::Traces, &json).unwrap();
        let names: Vec<_> = spans_of(&converted).into_iter().map(|span| span.name).collect();
        assert_eq!((names, converted.rejected), (vec!["a".to_owned(), "b".to_owned()], 1));
        let problem = converted.problem.unwrap();
        assert!(
            problem.contains(" at line 2, column ") && !problem.contains("secret"),
            "{problem}"
        );
        assert!(error(&request(invalid)).contains("wrong type"), "without a valid span");
    }
}

#[test]
fn invalid_metric_or_resource_costs_its_own_points() {
    let json = r#"{"resource_metrics":[
        {"scope_metrics":[{"metrics":[
            {"gauge":{"data_points":[{"as_int":-1},{"as_int":"x"}]},"name":"kept"},
            {"sum":{"dataPoints":[{},{}],"aggregationTemporality":"often"}}]}]},
        {"scopeMetrics":[{"metrics":[{"gauge":{"dataPoints":[{},{},{},{}]}}]}],"resource":[]}]}"#;
    let converted = convert(Signal::Metrics, json).unwrap();
    assert_eq!((count_items(Signal::Metrics, &converted.protobuf), converted.rejected), (Ok(1), 7));
    let request = ExportMetricsServiceRequest::decode(&*converted.protobuf).unwrap();
    assert_eq!(request.resource_metrics[0].scope_metrics[0].metrics[0].name, "kept");
}

#[test]
fn request_of_another_signal_gets_a_warning() {
    let converted = convert(Signal::Logs, &request("{}")).unwrap();
    assert!(converted.problem.unwrap().contains("an unknown field at line 1, column 18"));
    for empty in ["{}", r#"{"resourceLogs":null}"#, r#"{"resourceLogs":[{}]}"#] {
        assert_eq!(convert(Signal::Logs, empty).unwrap().problem, None);
    }
}

#[test]
fn broken_syntax_fails_the_request() {
    for json in [
        "",
        "{",
        "[]",
        "{} x",
        r#"{"resourceSpans":[],}"#,
        r#"{"resourceSpans":[,]}"#,
        r#"{"resourceSpans":{}}"#,
        r#"{"x":01}"#,
        r#"{"x":1.}"#,
        r#"{"x":[1}}"#,
        r#"{"x":"\x"}"#,
        r#"{"x":"\u12"}"#,
        "{\"x\":\"a line\nbreak\"}",
        r#"{x:1}"#,
        &request(r#"{},{"events":[{"name":nul}]}"#),
    ] {
        assert!(error(json).starts_with("not an OTLP traces request: "), "{json}");
    }
    assert!(error("{\n\"x\": [1,\n2 3]}").ends_with("invalid JSON, at line 3, column 3"));
}

#[test]
fn output_is_reserved_before_it_is_allocated_and_has_a_limit() {
    let counts = vec!["1"; 100_000].join(",");
    let metric = format!(r#"{{"histogram":{{"dataPoints":[{{"bucketCounts":[{counts}]}}]}}}}"#);
    let json = format!(r#"{{"resourceMetrics":[{{"scopeMetrics":[{{"metrics":[{metric}]}}]}}]}}"#);
    let within = |limit_bytes, free_bytes| {
        let mut reserved = 0;
        let mut reserve = |bytes| {
            reserved += bytes;
            reserved <= free_bytes
        };
        let converted = convert_json(Signal::Metrics, json.as_bytes(), limit_bytes, &mut reserve);
        converted.map(|converted| assert_eq!(converted.protobuf.capacity(), reserved))
    };
    assert_eq!(within(1 << 20, 2 << 20), Ok(()));
    assert_eq!(within(500_000, 2 << 20), Err(JsonError::TooLarge(500_000)));
    assert_eq!(within(1 << 20, 500_000), Err(JsonError::NoMemory));
}

proptest! {
    #[test]
    fn strings_are_read_as_serde_json_reads_them(text in r#"[a"\\/\x00-\x21\x7fü😀]{0,40}"#) {
        let written = serde_json::to_string(&text).unwrap();
        prop_assert_eq!(value_of(&format!(r#"{{"stringValue":{written}}}"#)), string(&text));
    }

    #[test]
    fn syntax_is_checked_as_serde_json_checks_it(
        value in r#"([\[\]{},: "\\u01.eE+-]|null|true|"a":|"a"){0,7}"#,
    ) {
        let json = format!(r#"{{"x":{value}}}"#);
        let is_json = serde_json::from_str::<serde::de::IgnoredAny>(&json).is_ok();
        prop_assert_eq!(convert(Signal::Traces, &json).is_ok(), is_json, "{}", json);
    }
}
