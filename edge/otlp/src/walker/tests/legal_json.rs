//! Any legal JSON of a request is converted to protobuf that gives the same result as the request
//! itself, with and without cached groups.
//!
//! A request is written with everything that OTLP's JSON allows: fields in any order, unknown
//! fields at every level, names in snake case, `null`, 64-bit integers as numbers and texts,
//! escapes, white space.

use base64::Engine;
use base64::engine::general_purpose::{STANDARD, STANDARD_NO_PAD, URL_SAFE, URL_SAFE_NO_PAD};
use opentelemetry_proto::tonic::collector::trace::v1::ExportTraceServiceRequest;
use opentelemetry_proto::tonic::common::v1::any_value::Value;
use opentelemetry_proto::tonic::common::v1::{AnyValue, KeyValue};
use opentelemetry_proto::tonic::trace::v1::{ResourceSpans, ScopeSpans, Span};
use proptest::prelude::*;
use prost::Message;
use tributary_traffic::{Rng, otlp};

use super::legal_encodings::{WARM, config, requests};
use super::oracle::{TestWalker, expected};
use crate::walker::*;

/// The name of a known field, and its value as JSON.
type Field = (&'static str, String);

fn space(rng: &mut Rng) -> &'static str {
    if rng.one_in(8) { [" ", "\n", "\t", "\r\n  "][rng.below(4)] } else { "" }
}

fn text(text: &str, rng: &mut Rng) -> String {
    if rng.one_in(4) {
        let escaped: String = text.encode_utf16().map(|unit| format!("\\u{unit:04X}")).collect();
        return format!("\"{escaped}\"");
    }
    serde_json::to_string(text).expect("a text serialises")
}

/// A 64-bit integer, as a number or as a text.
fn long(number: impl ToString, rng: &mut Rng) -> String {
    let number = number.to_string();
    if rng.one_in(2) { text(&number, rng) } else { number }
}

fn double(number: f64, rng: &mut Rng) -> String {
    match number {
        _ if number.is_nan() => "\"NaN\"".into(),
        _ if rng.one_in(3) => format!("\"{number:e}\""),
        _ if rng.one_in(3) => format!("{number:E}"),
        _ => number.to_string(),
    }
}

fn list(items: Vec<String>, rng: &mut Rng) -> String {
    let items: Vec<_> =
        items.into_iter().map(|item| format!("{}{item}{}", space(rng), space(rng))).collect();
    format!("[{}]", items.join(","))
}

/// Some JSON value for a field that is not read.
fn junk(rng: &mut Rng, depth: u32) -> String {
    match rng.below(if depth < 3 { 9 } else { 7 }) {
        0 => "null".into(),
        1 => "-12.5e-3".into(),
        2 => "true".into(),
        3 => r#""a \"text\" [{ \ud83d\ude00""#.into(),
        4 => r#"{"stringValue":"other","spans":[{}],"key":7}"#.into(),
        5 => "18446744073709551616".into(),
        6 => "[]".into(),
        7 => list((0..rng.below(4)).map(|_| junk(rng, depth + 1)).collect(), rng),
        _ => format!(r#"{{"x":{},"x":{}}}"#, junk(rng, depth + 1), junk(rng, depth + 1)),
    }
}

fn snake(name: &str) -> String {
    let parts = name.chars().map(|c| {
        if c.is_ascii_uppercase() { format!("_{}", c.to_ascii_lowercase()) } else { c.to_string() }
    });
    parts.collect()
}

fn decoy(known: &[Field], rng: &mut Rng) -> (String, String) {
    let name = known.get(rng.below(known.len().max(1))).map_or("x", |known| known.0);
    let name = match rng.below(3) {
        0 => name.to_ascii_uppercase(),
        _ => ["unknown", "droppedSpansCount", "", "@type"][rng.below(4)].to_owned(),
    };
    (name, junk(rng, 0))
}

/// An object with these fields, in this order or shuffled.
fn object(known: Vec<Field>, in_order: bool, rng: &mut Rng) -> String {
    let mut fields: Vec<(String, String)> = known
        .iter()
        .map(|&(name, ref value)| {
            let name = if rng.one_in(5) { snake(name) } else { name.to_owned() };
            (name, value.clone())
        })
        .collect();
    if !in_order {
        rng.shuffle(&mut fields);
    }
    while rng.one_in(3) {
        let at = rng.below(fields.len() + 1);
        fields.insert(at, decoy(&known, rng));
    }
    let fields: Vec<_> = fields
        .into_iter()
        .map(|(name, value)| {
            let [a, b, c, d] = [(); 4].map(|()| space(rng));
            format!("{a}{}{b}:{c}{value}{d}", text(&name, rng))
        })
        .collect();
    format!("{{{}}}", fields.join(","))
}

/// A field that may be left out, or be `null`, if it has its default value.
fn unless(is_default: bool, name: &'static str, value: String, rng: &mut Rng) -> Option<Field> {
    match rng.below(3) {
        0 if is_default => None,
        1 if is_default => Some((name, "null".into())),
        _ => Some((name, value)),
    }
}

fn any_value(any: &AnyValue, rng: &mut Rng) -> String {
    let mut fields = Vec::new();
    if rng.one_in(6) {
        fields.push(("boolValue", "true".to_owned()));
    }
    match &any.value {
        None => fields.clear(),
        Some(value) => {
            let field = kind(value, rng);
            fields.retain(|overridden| overridden.0 != field.0);
            fields.push(field);
            if rng.one_in(6) {
                fields.push(("bytesValue", "null".into()));
            }
        }
    }
    object(fields, true, rng)
}

fn kind(value: &Value, rng: &mut Rng) -> Field {
    match value {
        Value::StringValue(value) => ("stringValue", text(value, rng)),
        Value::BoolValue(flag) => ("boolValue", flag.to_string()),
        Value::IntValue(number) => ("intValue", long(number, rng)),
        Value::DoubleValue(number) => ("doubleValue", double(*number, rng)),
        Value::BytesValue(bytes) => {
            let engine = [&STANDARD, &STANDARD_NO_PAD, &URL_SAFE, &URL_SAFE_NO_PAD][rng.below(4)];
            ("bytesValue", text(&engine.encode(bytes), rng))
        }
        Value::ArrayValue(array) => {
            let items = array.values.iter().map(|item| any_value(item, rng)).collect();
            ("arrayValue", values(items, rng))
        }
        Value::KvlistValue(map) => {
            let items = map.values.iter().map(|pair| attribute(pair, rng)).collect();
            ("kvlistValue", values(items, rng))
        }
        Value::StringValueStrindex(at) => ("stringValueStrindex", at.to_string()),
    }
}

fn values(items: Vec<String>, rng: &mut Rng) -> String {
    let is_empty = items.is_empty();
    let items = list(items, rng);
    let field = unless(is_empty, "values", items, rng);
    object(field.into_iter().collect(), false, rng)
}

fn attribute(attribute: &KeyValue, rng: &mut Rng) -> String {
    let key = text(&attribute.key, rng);
    let mut fields: Vec<_> =
        unless(attribute.key.is_empty(), "key", key, rng).into_iter().collect();
    match &attribute.value {
        Some(value) => fields.push(("value", any_value(value, rng))),
        None => fields.extend(unless(true, "value", "null".into(), rng)),
    }
    object(fields, false, rng)
}

fn attributes(attributes: &[KeyValue], rng: &mut Rng) -> Option<Field> {
    let items = attributes.iter().map(|pair| attribute(pair, rng)).collect();
    let items = list(items, rng);
    unless(attributes.is_empty(), "attributes", items, rng)
}

fn span(span: &Span, rng: &mut Rng) -> String {
    let name = text(&span.name, rng);
    let start = long(span.start_time_unix_nano, rng);
    let end = long(span.end_time_unix_nano, rng);
    let status = span.status.as_ref().map(|status| {
        let code = unless(status.code == 0, "code", status.code.to_string(), rng);
        let message = ("message", text(&status.message, rng));
        object(code.into_iter().chain([message]).collect(), false, rng)
    });
    let parent =
        span.parent_span_id.iter().map(|byte| format!("{byte:02x}")).collect::<Vec<_>>().concat();
    let events: Vec<_> = span
        .events
        .iter()
        .map(|event| {
            let fields = attributes(&event.attributes, rng).into_iter().collect();
            object(fields, false, rng)
        })
        .collect();
    let known = [
        unless(span.name.is_empty(), "name", name, rng),
        unless(span.kind == 0, "kind", span.kind.to_string(), rng),
        unless(span.start_time_unix_nano == 0, "startTimeUnixNano", start, rng),
        unless(span.end_time_unix_nano == 0, "endTimeUnixNano", end, rng),
        attributes(&span.attributes, rng),
        unless(span.trace_state.is_empty(), "traceState", text(&span.trace_state, rng), rng),
        unless(status.is_none(), "status", status.unwrap_or_else(|| "{}".into()), rng),
        Some(("traceId", "\"5B8efff798038103D269b633813fc60c\"".into())),
        unless(parent.is_empty(), "parentSpanId", format!("{parent:?}"), rng),
        unless(events.is_empty(), "events", list(events, rng), rng),
    ];
    object(known.into_iter().flatten().collect(), false, rng)
}

fn scope_spans(scope: &ScopeSpans, rng: &mut Rng) -> String {
    let spans = scope.spans.iter().map(|item| span(item, rng)).collect();
    let spans = list(spans, rng);
    let known = [
        unless(scope.spans.is_empty(), "spans", spans, rng),
        Some(("scope", object(Vec::new(), false, rng))),
        Some(("schemaUrl", text(&scope.schema_url, rng))),
    ];
    object(known.into_iter().flatten().collect(), false, rng)
}

fn resource_spans(block: &ResourceSpans, rng: &mut Rng) -> String {
    let scopes = block.scope_spans.iter().map(|scope| scope_spans(scope, rng)).collect();
    let scopes = list(scopes, rng);
    let resource = block.resource.as_ref().map(|resource| {
        let fields = attributes(&resource.attributes, rng).into_iter().collect();
        object(fields, false, rng)
    });
    let known = [
        unless(block.scope_spans.is_empty(), "scopeSpans", scopes, rng),
        unless(resource.is_none(), "resource", resource.unwrap_or_else(|| "{}".into()), rng),
    ];
    object(known.into_iter().flatten().collect(), false, rng)
}

fn json(request: &ExportTraceServiceRequest, rng: &mut Rng) -> String {
    let items = request.resource_spans.iter().map(|block| resource_spans(block, rng)).collect();
    let items = list(items, rng);
    let field = unless(request.resource_spans.is_empty(), "resourceSpans", items, rng);
    let json = object(field.into_iter().collect(), false, rng);
    format!("{}{json}{}", space(rng), space(rng))
}

/// A parent id of the wrong length is ignored in protobuf, and replaced by its hash in JSON.
fn with_legal_parents() -> impl Strategy<Value = ExportTraceServiceRequest> {
    requests().prop_map(|mut request| {
        let scopes = request.resource_spans.iter_mut().flat_map(|block| &mut block.scope_spans);
        for span in scopes.flat_map(|scope| &mut scope.spans) {
            if span.parent_span_id.len() != 8 {
                span.parent_span_id.clear();
            }
        }
        request
    })
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(tributary_oracle::cases(300)))]

    #[test]
    fn any_legal_json_is_read_as_protobuf(request in with_legal_parents(), seed: u64) {
        let config = config();
        let tenant = Tenant::default();
        let json = json(&request, &mut Rng::new(seed));
        let expected = Ok(expected(&request, &tenant, &config));
        let cold = TestWalker::new(&config).fold_json(json.as_bytes(), &tenant);
        prop_assert_eq!(&cold, &expected, "{}", json);
        let warm = WARM.with_borrow_mut(|warm| {
            let from_protobuf = warm.fold(&request.encode_to_vec(), &tenant);
            prop_assert_eq!(&from_protobuf, &expected);
            Ok(warm.fold_json(json.as_bytes(), &tenant))
        })?;
        prop_assert_eq!(&warm, &expected);
    }

    #[test]
    fn json_written_by_serde_is_read_as_protobuf(request in with_legal_parents()) {
        let config = config();
        let tenant = Tenant::default();
        let json = serde_json::to_vec(&request).expect("serialises");
        let read: ExportTraceServiceRequest = serde_json::from_slice(&json).expect("its own");
        let expected = Ok(expected(&read, &tenant, &config));
        let warm = WARM.with_borrow_mut(|warm| warm.fold_json(&json, &tenant));
        prop_assert_eq!(&warm, &expected);
    }

    #[test]
    fn invalid_json_never_panics_and_changes_nothing(
        request in with_legal_parents(),
        seed: u64,
        flips in proptest::collection::vec((any::<usize>(), 0..128u8), 1..4),
        cut: usize,
    ) {
        let config = config();
        let tenant = Tenant::default();
        let good = json(&request, &mut Rng::new(seed));
        let mut bytes = good.clone().into_bytes();
        for (at, byte) in flips {
            let at = at % bytes.len();
            bytes[at] = byte;
        }
        bytes.truncate(bytes.len() - cut % (bytes.len() / 4 + 1));
        WARM.with_borrow_mut(|warm| {
            let cold = TestWalker::new(&config).fold_json(&bytes, &tenant);
            let is_json = serde_json::from_slice::<serde::de::IgnoredAny>(&bytes).is_ok();
            prop_assert!(is_json || cold.is_err(), "{}", String::from_utf8_lossy(&bytes));
            prop_assert_eq!(warm.fold_json(&bytes, &tenant), cold);
            let expected = Ok(expected(&request, &tenant, &config));
            prop_assert_eq!(warm.fold_json(good.as_bytes(), &tenant), expected);
            Ok(())
        })?;
    }
}

#[test]
fn generated_json_uses_all_variations() {
    let request = otlp::trace_request([otlp::resource_spans([], vec![otlp::span("n", 0, 7); 4])]);
    let variants: std::collections::BTreeSet<_> =
        (0..50).map(|seed| json(&request, &mut Rng::new(seed))).collect();
    assert_eq!(variants.len(), 50);
    let is_there = |what: fn(&str) -> bool| variants.iter().any(|json| what(json));
    assert!(is_there(|json| json.find("\"resource\"") > json.find("\"scopeSpans\"")));
    assert!(is_there(|json| json.find("\"resource\"") < json.find("\"scopeSpans\"")));
    assert!(is_there(|json| json.contains("end_time_unix_nano")));
    assert!(is_there(|json| json.contains(":null") && json.contains("\"unknown\"")));
}
