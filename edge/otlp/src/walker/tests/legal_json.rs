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

use super::legal_encodings::{Dice, WARM, config, requests};
use super::oracle::{TestWalker, expected};
use crate::walker::*;

/// The name of a known field, and its value as JSON.
type Field = (&'static str, String);

fn space(dice: &mut Dice) -> &'static str {
    if dice.one_in(8) { [" ", "\n", "\t", "\r\n  "][dice.roll(4) as usize] } else { "" }
}

fn text(text: &str, dice: &mut Dice) -> String {
    if dice.one_in(4) {
        let escaped: String = text.encode_utf16().map(|unit| format!("\\u{unit:04X}")).collect();
        return format!("\"{escaped}\"");
    }
    serde_json::to_string(text).expect("a text serialises")
}

/// A 64-bit integer, as a number or as a text.
fn long(number: impl ToString, dice: &mut Dice) -> String {
    let number = number.to_string();
    if dice.one_in(2) { text(&number, dice) } else { number }
}

fn double(number: f64, dice: &mut Dice) -> String {
    match number {
        _ if number.is_nan() => "\"NaN\"".into(),
        _ if dice.one_in(3) => format!("\"{number:e}\""),
        _ if dice.one_in(3) => format!("{number:E}"),
        _ => number.to_string(),
    }
}

fn list(items: Vec<String>, dice: &mut Dice) -> String {
    let items: Vec<_> =
        items.into_iter().map(|item| format!("{}{item}{}", space(dice), space(dice))).collect();
    format!("[{}]", items.join(","))
}

/// Some JSON value for a field that is not read.
fn junk(dice: &mut Dice, depth: u32) -> String {
    match dice.roll(if depth < 3 { 9 } else { 7 }) {
        0 => "null".into(),
        1 => "-12.5e-3".into(),
        2 => "true".into(),
        3 => r#""a \"text\" [{ \ud83d\ude00""#.into(),
        4 => r#"{"stringValue":"other","spans":[{}],"key":7}"#.into(),
        5 => "18446744073709551616".into(),
        6 => "[]".into(),
        7 => list((0..dice.roll(4)).map(|_| junk(dice, depth + 1)).collect(), dice),
        _ => format!(r#"{{"x":{},"x":{}}}"#, junk(dice, depth + 1), junk(dice, depth + 1)),
    }
}

fn snake(name: &str) -> String {
    let parts = name.chars().map(|c| {
        if c.is_ascii_uppercase() { format!("_{}", c.to_ascii_lowercase()) } else { c.to_string() }
    });
    parts.collect()
}

fn decoy(known: &[Field], dice: &mut Dice) -> (String, String) {
    let name =
        known.get(dice.roll(known.len().max(1) as u64) as usize).map_or("x", |known| known.0);
    let name = match dice.roll(3) {
        0 => name.to_ascii_uppercase(),
        _ => ["unknown", "droppedSpansCount", "", "@type"][dice.roll(4) as usize].to_owned(),
    };
    (name, junk(dice, 0))
}

/// An object with these fields, in this order or shuffled.
fn object(known: Vec<Field>, in_order: bool, dice: &mut Dice) -> String {
    let mut named = |name: &str| if dice.one_in(5) { snake(name) } else { name.to_owned() };
    let mut fields: Vec<(String, String)> =
        known.iter().map(|(name, value)| (named(name), value.clone())).collect();
    if !in_order {
        for at in (1..fields.len()).rev() {
            fields.swap(at, dice.roll(at as u64 + 1) as usize);
        }
    }
    while dice.one_in(3) {
        let at = dice.roll(fields.len() as u64 + 1) as usize;
        fields.insert(at, decoy(&known, dice));
    }
    let fields: Vec<_> = fields
        .into_iter()
        .map(|(name, value)| {
            let [a, b, c, d] = [(); 4].map(|()| space(dice));
            format!("{a}{}{b}:{c}{value}{d}", text(&name, dice))
        })
        .collect();
    format!("{{{}}}", fields.join(","))
}

/// A field that may be left out, or be `null`, if it has its default value.
fn unless(is_default: bool, name: &'static str, value: String, dice: &mut Dice) -> Option<Field> {
    match dice.roll(3) {
        0 if is_default => None,
        1 if is_default => Some((name, "null".into())),
        _ => Some((name, value)),
    }
}

fn any_value(any: &AnyValue, dice: &mut Dice) -> String {
    let mut fields = Vec::new();
    if dice.one_in(6) {
        fields.push(("boolValue", "true".to_owned()));
    }
    match &any.value {
        None => fields.clear(),
        Some(value) => {
            let field = kind(value, dice);
            fields.retain(|overridden| overridden.0 != field.0);
            fields.push(field);
            if dice.one_in(6) {
                fields.push(("bytesValue", "null".into()));
            }
        }
    }
    object(fields, true, dice)
}

fn kind(value: &Value, dice: &mut Dice) -> Field {
    match value {
        Value::StringValue(value) => ("stringValue", text(value, dice)),
        Value::BoolValue(flag) => ("boolValue", flag.to_string()),
        Value::IntValue(number) => ("intValue", long(number, dice)),
        Value::DoubleValue(number) => ("doubleValue", double(*number, dice)),
        Value::BytesValue(bytes) => {
            let engine =
                [&STANDARD, &STANDARD_NO_PAD, &URL_SAFE, &URL_SAFE_NO_PAD][dice.roll(4) as usize];
            ("bytesValue", text(&engine.encode(bytes), dice))
        }
        Value::ArrayValue(array) => {
            let items = array.values.iter().map(|item| any_value(item, dice)).collect();
            ("arrayValue", values(items, dice))
        }
        Value::KvlistValue(map) => {
            let items = map.values.iter().map(|pair| attribute(pair, dice)).collect();
            ("kvlistValue", values(items, dice))
        }
        Value::StringValueStrindex(at) => ("stringValueStrindex", at.to_string()),
    }
}

fn values(items: Vec<String>, dice: &mut Dice) -> String {
    let is_empty = items.is_empty();
    let items = list(items, dice);
    let field = unless(is_empty, "values", items, dice);
    object(field.into_iter().collect(), false, dice)
}

fn attribute(attribute: &KeyValue, dice: &mut Dice) -> String {
    let key = text(&attribute.key, dice);
    let mut fields: Vec<_> =
        unless(attribute.key.is_empty(), "key", key, dice).into_iter().collect();
    match &attribute.value {
        Some(value) => fields.push(("value", any_value(value, dice))),
        None => fields.extend(unless(true, "value", "null".into(), dice)),
    }
    object(fields, false, dice)
}

fn attributes(attributes: &[KeyValue], dice: &mut Dice) -> Option<Field> {
    let items = attributes.iter().map(|pair| attribute(pair, dice)).collect();
    let items = list(items, dice);
    unless(attributes.is_empty(), "attributes", items, dice)
}

fn span(span: &Span, dice: &mut Dice) -> String {
    let name = text(&span.name, dice);
    let start = long(span.start_time_unix_nano, dice);
    let end = long(span.end_time_unix_nano, dice);
    let status = span.status.as_ref().map(|status| {
        let code = unless(status.code == 0, "code", status.code.to_string(), dice);
        let message = ("message", text(&status.message, dice));
        object(code.into_iter().chain([message]).collect(), false, dice)
    });
    let parent =
        span.parent_span_id.iter().map(|byte| format!("{byte:02x}")).collect::<Vec<_>>().concat();
    let events = Vec::from_iter(span.events.iter().map(|event| {
        let fields = attributes(&event.attributes, dice).into_iter().collect();
        object(fields, false, dice)
    }));
    let known = [
        unless(span.name.is_empty(), "name", name, dice),
        unless(span.kind == 0, "kind", span.kind.to_string(), dice),
        unless(span.start_time_unix_nano == 0, "startTimeUnixNano", start, dice),
        unless(span.end_time_unix_nano == 0, "endTimeUnixNano", end, dice),
        attributes(&span.attributes, dice),
        unless(span.trace_state.is_empty(), "traceState", text(&span.trace_state, dice), dice),
        unless(status.is_none(), "status", status.unwrap_or_else(|| "{}".into()), dice),
        Some(("traceId", "\"5B8efff798038103D269b633813fc60c\"".into())),
        unless(parent.is_empty(), "parentSpanId", format!("{parent:?}"), dice),
        unless(events.is_empty(), "events", list(events, dice), dice),
    ];
    object(known.into_iter().flatten().collect(), false, dice)
}

fn scope_spans(scope: &ScopeSpans, dice: &mut Dice) -> String {
    let spans = scope.spans.iter().map(|it| span(it, dice)).collect();
    let spans = list(spans, dice);
    let known = [
        unless(scope.spans.is_empty(), "spans", spans, dice),
        Some(("scope", object(Vec::new(), false, dice))),
        Some(("schemaUrl", text(&scope.schema_url, dice))),
    ];
    object(known.into_iter().flatten().collect(), false, dice)
}

fn resource_spans(of_resource: &ResourceSpans, dice: &mut Dice) -> String {
    let scopes = of_resource.scope_spans.iter().map(|scope| scope_spans(scope, dice)).collect();
    let scopes = list(scopes, dice);
    let resource = of_resource.resource.as_ref().map(|resource| {
        let fields = attributes(&resource.attributes, dice).into_iter().collect();
        object(fields, false, dice)
    });
    let known = [
        unless(of_resource.scope_spans.is_empty(), "scopeSpans", scopes, dice),
        unless(resource.is_none(), "resource", resource.unwrap_or_else(|| "{}".into()), dice),
    ];
    object(known.into_iter().flatten().collect(), false, dice)
}

fn json(request: &ExportTraceServiceRequest, dice: &mut Dice) -> String {
    let items = request.resource_spans.iter().map(|it| resource_spans(it, dice)).collect();
    let items = list(items, dice);
    let field = unless(request.resource_spans.is_empty(), "resourceSpans", items, dice);
    let json = object(field.into_iter().collect(), false, dice);
    format!("{}{json}{}", space(dice), space(dice))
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
        let json = json(&request, &mut Dice(seed));
        let expected = Ok(expected(&request, &tenant, &config));
        let cold = TestWalker::new(&config).fold_json(json.as_bytes(), &tenant);
        prop_assert_eq!(&cold, &expected, "{}", json);
        let warm = WARM.with_borrow_mut(|warm| {
            let of_protobuf = warm.fold(&request.encode_to_vec(), &tenant);
            prop_assert_eq!(&of_protobuf, &expected);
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
        let good = json(&request, &mut Dice(seed));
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
    let span = Span { name: "n".into(), end_time_unix_nano: 7, ..Default::default() };
    let scope_spans = vec![ScopeSpans { spans: vec![span; 4], ..Default::default() }];
    let resource = Some(Default::default());
    let resource_spans = vec![ResourceSpans { resource, scope_spans, ..Default::default() }];
    let request = ExportTraceServiceRequest { resource_spans };
    let all: std::collections::BTreeSet<_> =
        (0..50).map(|seed| json(&request, &mut Dice(seed))).collect();
    assert_eq!(all.len(), 50);
    let is_there = |what: fn(&str) -> bool| all.iter().any(|json| what(json));
    assert!(is_there(|json| json.find("\"resource\"") > json.find("\"scopeSpans\"")));
    assert!(is_there(|json| json.find("\"resource\"") < json.find("\"scopeSpans\"")));
    assert!(is_there(|json| json.contains("end_time_unix_nano")));
    assert!(is_there(|json| json.contains(":null") && json.contains("\"unknown\"")));
}
