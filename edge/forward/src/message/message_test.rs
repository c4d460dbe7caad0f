use opentelemetry_proto::tonic::collector::logs::v1::ExportLogsServiceRequest;
use opentelemetry_proto::tonic::collector::metrics::v1::ExportMetricsServiceRequest;
use opentelemetry_proto::tonic::collector::trace::v1::ExportTraceServiceRequest;
use prost::Message;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use tributary_model::Signal;
use tributary_otlp::count_items;
use tributary_otlp::testing::json_to_protobuf;

use super::edits::Edits;
use super::*;

const TRACE: &str = "0102030405060708090a0b0c0d0e0f10";
const SPAN: &str = "0102030405060708";

fn text(key: &str, value: &str) -> Value {
    json!({"key": key, "value": {"stringValue": value}})
}

fn traces(blocks: &[(&[Value], Vec<Value>)]) -> Value {
    let blocks = blocks.iter().map(|(attributes, spans)| {
        let scopes = json!([{"scope": {"name": "lib"}, "spans": spans}]);
        json!({"resource": {"attributes": attributes}, "scopeSpans": scopes})
    });
    json!({"resourceSpans": blocks.collect::<Vec<_>>()})
}

fn logs(records: Vec<Value>) -> Value {
    json!({"resourceLogs": [{"scopeLogs": [{"logRecords": records}]}]})
}

fn encode(signal: Signal, request: &Value) -> Vec<u8> {
    json_to_protobuf(signal, request.to_string().as_bytes()).unwrap()
}

fn edit(signal: Signal, settings: Value, request: &Value) -> Vec<u8> {
    let field = |name, missing: Value| {
        let value = &settings[name];
        if value.is_null() { missing } else { value.clone() }
    };
    let [keep, drop] =
        ["keep", "drop"].map(|name| serde_json::from_value(field(name, json!([]))).unwrap());
    let edits = Edits {
        keep,
        drop,
        attributes: serde_json::from_value(field("attributes", json!({}))).unwrap(),
        ..Edits::default()
    };
    edits.apply(signal, &encode(signal, request), usize::MAX).unwrap().request
}

#[track_caller]
fn assert_decodes_as<M: Message + Default + PartialEq + std::fmt::Debug + DeserializeOwned>(
    bytes: &[u8],
    expected: &Value,
) {
    assert_eq!(M::decode(bytes).unwrap(), serde_json::from_str(&expected.to_string()).unwrap());
}

#[test]
fn json_becomes_the_message_that_the_library_reads_from_it() {
    let values = json!([{"boolValue": true}, {"intValue": "-7"}, {"doubleValue": 0.5}, {"bytesValue": "/+8="}, {"kvlistValue": {"values": [text("a", "b")]}}]);
    let attributes = json!([{"key": "all", "value": {"arrayValue": {"values": values}}}]);
    let link = json!({"traceId": TRACE, "spanId": SPAN, "traceState": "a=b", "attributes": attributes, "droppedAttributesCount": 1, "flags": 2});
    let event = json!({"timeUnixNano": "3", "name": "retry", "attributes": attributes, "droppedAttributesCount": 4});
    let span = json!({
        "traceId": TRACE, "spanId": SPAN, "parentSpanId": SPAN, "traceState": "ot=th:8", "name": "ü".repeat(200), "kind": 2, "flags": 257,
        "startTimeUnixNano": "1767225600000000001", "endTimeUnixNano": "18446744073709551615", "attributes": attributes,
        "events": [event], "links": [link], "droppedAttributesCount": 5, "droppedEventsCount": 6, "droppedLinksCount": 7,
        "status": {"code": 2, "message": "timeout"}, "unknown": {"a": [1]},
    });
    let request = traces(&[(&[text("service.name", "shop")], vec![span])]);
    assert_decodes_as::<ExportTraceServiceRequest>(&encode(Signal::Traces, &request), &request);

    let request = logs(vec![json!({
        "timeUnixNano": "1", "observedTimeUnixNano": "2", "severityNumber": 9, "severityText": "INFO", "body": {"stringValue": "hello"},
        "attributes": attributes, "droppedAttributesCount": 3, "flags": 1, "traceId": TRACE, "spanId": SPAN, "eventName": "login",
    })]);
    assert_decodes_as::<ExportLogsServiceRequest>(&encode(Signal::Logs, &request), &request);
}

#[test]
fn json_of_each_kind_of_metric_keeps_its_numbers() {
    use opentelemetry_proto::tonic::metrics::v1::metric::Data;
    use opentelemetry_proto::tonic::metrics::v1::number_data_point::Value::AsInt;
    let metrics = json!([
        {"sum": {"aggregationTemporality": "AGGREGATION_TEMPORALITY_DELTA", "isMonotonic": true, "dataPoints": [{"asInt": "-3", "attributes": [text("a", "b")]}]}},
        {"histogram": {"dataPoints": [{"count": "3", "sum": "NaN", "bucketCounts": [1, "2"], "explicitBounds": [5], "max": "Infinity"}]}},
        {"exponentialHistogram": {"dataPoints": [{"scale": -2, "zeroCount": "4", "negative": {"offset": -9, "bucketCounts": ["300"]}}]}},
        {"summary": {"dataPoints": [{"quantileValues": [{"quantile": 0.5, "value": 7}]}]}},
    ]);
    let bytes = encode(
        Signal::Metrics,
        &json!({"resourceMetrics": [{"scopeMetrics": [{"metrics": metrics}]}]}),
    );
    assert_eq!(count_items(Signal::Metrics, &bytes), Ok(4));
    let request = ExportMetricsServiceRequest::decode(&*bytes).unwrap();
    let data: Vec<_> = request.resource_metrics[0].scope_metrics[0]
        .metrics
        .iter()
        .flat_map(|metric| metric.data.clone())
        .collect();
    let [
        Data::Sum(sum),
        Data::Histogram(histogram),
        Data::ExponentialHistogram(exponential),
        Data::Summary(summary),
    ] = &data[..]
    else {
        panic!("{data:?}")
    };
    assert_eq!(
        (
            sum.aggregation_temporality,
            sum.is_monotonic,
            sum.data_points[0].value,
            sum.data_points[0].attributes.len()
        ),
        (1, true, Some(AsInt(-3)), 1)
    );
    let point = &histogram.data_points[0];
    assert_eq!(
        (point.count, &point.bucket_counts[..], &point.explicit_bounds[..], point.max),
        (3, &[1, 2][..], &[5.0][..], Some(f64::INFINITY))
    );
    assert!(point.sum.is_some_and(f64::is_nan));
    let point = &exponential.data_points[0];
    let negative = exponential.data_points[0].negative.clone().unwrap();
    assert_eq!(
        (point.scale, point.zero_count, negative.offset, negative.bucket_counts),
        (-2, 4, -9, vec![300])
    );
    assert_eq!(summary.data_points[0].quantile_values[0].value, 7.0);
}

#[test]
fn an_error_in_json_quotes_none_of_it() {
    let error = json_to_protobuf(
        Signal::Logs,
        logs(vec![json!({"timeUnixNano": "secret"})]).to_string().as_bytes(),
    )
    .unwrap_err();
    assert!(error.contains("wrong type") && !error.contains("secret"), "{error}");
}

#[test]
fn attributes_are_edited_in_resources_spans_and_events() {
    let settings = json!({"attributes": {
        "remove": ["http.request.header.*"], "hash": ["user.id"], "rename": {"env": "environment"}, "add": {"site": "plant"},
    }});
    let span = |attributes: Value| json!({"name": "a", "attributes": attributes, "events": [{"attributes": attributes}]});
    let user = json!({"key": "user.id", "value": {"intValue": "42"}});
    let sent = span(json!([text("http.request.header.cookie", "x"), user, text("site", "kept")]));
    let hash = "73475cb40a568e8da8a045ced110137e159f890ac4da883b6b17dc651b3a8049";
    let expected = span(json!([text("user.id", hash), text("site", "kept")]));
    let edited = edit(
        Signal::Traces,
        settings,
        &traces(&[(&[text("site", "old"), text("env", "prod")], vec![sent])]),
    );
    assert_decodes_as::<ExportTraceServiceRequest>(
        &edited,
        &traces(&[(&[text("environment", "prod"), text("site", "plant")], vec![expected])]),
    );
}

#[test]
fn a_renamed_attribute_replaces_another_and_is_removed_under_either_key() {
    let settings = json!({"attributes": {"rename": {"a": "b", "x": "gone"}, "remove": ["gone"]}});
    let records = |lists: [Vec<Value>; 2]| {
        logs(lists.map(|attributes| json!({"attributes": attributes})).into())
    };
    let sent = records([
        vec![text("b", "old"), text("a", "new"), text("x", "secret")],
        vec![text("b", "alone")],
    ]);
    let expected = records([vec![text("b", "new")], vec![text("b", "alone")]]);
    assert_decodes_as::<ExportLogsServiceRequest>(&edit(Signal::Logs, settings, &sent), &expected);
}

#[test]
fn filters_read_the_item_before_its_resource_and_leave_no_empty_block() {
    let settings = json!({"keep": [{"attributes": {"team": "shop|pay"}}], "drop": [{"name": "GET /health.*"}]});
    let cart = json!({"name": "GET /cart"});
    let other_team = json!({"name": "a", "attributes": [text("team", "ads")]});
    let shop = [text("team", "shop")];
    let ads = [text("team", "shopping")];
    let sent = traces(&[
        (&shop, vec![json!({"name": "GET /healthz"}), cart.clone(), other_team]),
        (&ads, vec![cart.clone()]),
    ]);
    assert_decodes_as::<ExportTraceServiceRequest>(
        &edit(Signal::Traces, settings, &sent),
        &traces(&[(&shop, vec![cart])]),
    );
}

#[test]
fn filters_see_each_exception_and_the_last_one_of_a_failed_span_as_its_error_type() {
    let span = |name: &str, code: u8, attributes: &[Value]| {
        let events = ["Timeout", "Refused"]
            .map(|name| json!({"attributes": [text("exception.type", name)]}));
        json!({"name": name, "status": {"code": code}, "attributes": attributes, "events": events})
    };
    let sent = traces(&[(
        &[],
        vec![
            span("failed", 2, &[]),
            span("handled", 0, &[]),
            span("typed", 2, &[text("error.type", "503")]),
            json!({"name": "own", "attributes": [text("exception.type", "Timeout")]}),
            json!({"name": "plain"}),
        ],
    )]);
    for (attributes, expected) in [
        (json!({"exception.type": "Time.*"}), "failed handled typed own"),
        (json!({"exception.type": "Refused"}), "failed handled typed"),
        (json!({"error.type": "Refused"}), "failed"),
        (json!({"error.type": "Timeout|503"}), "typed"),
    ] {
        let edited = edit(Signal::Traces, json!({"keep": [{"attributes": attributes}]}), &sent);
        let request = ExportTraceServiceRequest::decode(&*edited).unwrap();
        let spans = &request.resource_spans[0].scope_spans[0].spans;
        assert_eq!(spans.iter().map(|span| &*span.name).collect::<Vec<_>>().join(" "), expected);
    }
}

#[test]
fn a_log_record_without_a_severity_is_not_below_any() {
    let record = |severity: u8, body: &str| json!({"severityNumber": severity, "body": {"stringValue": body}});
    let sent = logs(vec![record(5, "a"), record(0, "b"), record(9, "c"), record(17, "ping\npong")]);
    let edited = edit(
        Signal::Logs,
        json!({"drop": [{"severity_below": "info"}, {"body": "ping.*"}]}),
        &sent,
    );
    assert_decodes_as::<ExportLogsServiceRequest>(
        &edited,
        &logs(vec![record(0, "b"), record(9, "c")]),
    );
}

#[test]
fn parts_repeat_the_resource_and_lack_only_what_fits_into_none() {
    let mut spans: Vec<_> =
        (0..100).map(|number| json!({"name": format!("span {number}")})).collect();
    spans.insert(50, json!({"name": "x".repeat(300)}));
    let request = encode(Signal::Traces, &traces(&[(&[text("service.name", "shop")], spans)]));
    let mut names = Vec::new();
    for part in split(request.into(), 300).unwrap() {
        assert!(part.len() <= 300);
        for block in ExportTraceServiceRequest::decode(part).unwrap().resource_spans {
            assert_eq!(block.resource.unwrap().attributes[0].key, "service.name");
            names.extend(
                block.scope_spans.into_iter().flat_map(|scope| scope.spans).map(|span| span.name),
            );
        }
    }
    assert_eq!(names, (0..100).map(|number| format!("span {number}")).collect::<Vec<_>>());
}
