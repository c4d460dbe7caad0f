use proptest::collection::vec;
use proptest::prelude::*;
use serde_json::{Value, json};
use tributary_model::Signal;
use tributary_otlp::count_items;
use tributary_otlp::fields::value;
use tributary_otlp::testing::json_to_protobuf;
use tributary_traffic::protobuf::nested;

use super::MaskError;
use crate::Edits;
use crate::message::value::ItemError;

/// The pattern that the guide recommends.
const EMAIL: &str = r"[\w.%+-]+@[\w-]+(\.[\w-]+)+";
const ADDRESS: &[u8] = b"ann@example.com";
/// The fields that lead from a request of spans or logs to the keys of attributes, which are not
/// masked.
const ATTRIBUTE_KEYS: [&[u32]; 6] = [
    &[1, 1, 1, 1],
    &[1, 2, 1, 3, 1],
    &[1, 2, 2, 6, 1],
    &[1, 2, 2, 9, 1],
    &[1, 2, 2, 11, 3, 1],
    &[1, 2, 2, 13, 4, 1],
];

fn masking(masks: Value) -> Edits {
    Edits { masks: serde_json::from_value(masks).unwrap(), ..Edits::default() }
}

fn encode(signal: Signal, request: &Value) -> Vec<u8> {
    json_to_protobuf(signal, request.to_string().as_bytes()).unwrap()
}

fn text(key: &str, text: &str) -> Value {
    json!({"key": key, "value": {"stringValue": text}})
}

fn logs(records: Value) -> Vec<u8> {
    encode(Signal::Logs, &json!({"resourceLogs": [{"scopeLogs": [{"logRecords": records}]}]}))
}

/// Edits a log body whose `AnyValue` has `content` in the field `number`.
fn edited_body(edits: &Edits, number: u32, content: &[u8]) -> Vec<u8> {
    let path = [1, 2, 2, 5, number];
    let edited = edits.apply(Signal::Logs, &nested(&path, content), usize::MAX).unwrap();
    assert_eq!(edited.failure, None);
    path.iter().fold(&edited.request[..], |message, number| value(message, *number)).to_vec()
}

/// A request with `name` in each text that is no value, and `content` at the depth of each value.
fn everywhere(signal: Signal, name: &str, content: &str, is_map: &[bool]) -> Vec<u8> {
    let value = is_map.iter().fold(json!({"stringValue": content}), |value, is_map| {
        if *is_map {
            json!({"kvlistValue": {"values": [{"key": name, "value": value}]}})
        } else {
            json!({"arrayValue": {"values": [{"intValue": "1234"}, value]}})
        }
    });
    let attributes = json!([{"key": "key", "value": value}]);
    let resource = json!({"attributes": attributes});
    let scope = json!({"name": name, "version": name, "attributes": attributes});
    let request = match signal {
        Signal::Traces => {
            let span = json!({
                "name": name, "traceState": name, "spanId": "0102030405060708", "kind": 2, "flags": 1, "attributes": attributes,
                "events": [{"name": name, "timeUnixNano": "1", "attributes": attributes}],
                "links": [{"traceState": name, "attributes": attributes}], "status": {"code": 2, "message": name},
            });
            json!({"resourceSpans": [{"resource": resource, "schemaUrl": name, "scopeSpans": [{"scope": scope, "spans": [span]}]}]})
        }
        Signal::Logs => {
            let record = json!({"severityText": name, "eventName": name, "body": value, "attributes": attributes});
            json!({"resourceLogs": [{"resource": resource, "scopeLogs": [{"scope": scope, "logRecords": [record]}]}]})
        }
        _ => {
            let point = json!({"attributes": attributes, "bucketCounts": ["1"], "sum": 0.5, "exemplars": [{"filteredAttributes": attributes}]});
            let metric = json!({"name": name, "description": name, "metadata": attributes, "histogram": {"dataPoints": [point]}});
            json!({"resourceMetrics": [{"resource": resource, "scopeMetrics": [{"scope": scope, "metrics": [metric]}]}]})
        }
    };
    encode(signal, &request)
}

/// Replaces each sequence of characters that belong to a match.
fn masked(patterns: &[regex::Regex], text: &str) -> String {
    let matches: Vec<_> = patterns.iter().flat_map(|pattern| pattern.find_iter(text)).collect();
    let is_masked = |at: usize| matches.iter().any(|found| found.range().contains(&at));
    let mut masked = String::new();
    for (at, character) in text.char_indices() {
        if !is_masked(at) {
            masked.push(character);
        } else if at == 0 || !is_masked(at - 1) {
            masked.push_str("****");
        }
    }
    masked
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(tributary_oracle::cases(100)))]

    #[test]
    fn no_match_survives_anywhere_and_all_else_stays_until_it_is_truncated(
        sent in r"(ann|@|ü\.org|12|7| |😀|bo@b\.c){1,40}",
        is_map in vec(any::<bool>(), 0..12),
        keep_bytes in 1..150usize,
    ) {
        let patterns = [r"[a-zü0-9]+@[a-zü.]+", "[0-9]{3}"];
        let edits = Edits {
            truncate: [("*".into(), keep_bytes)].into(),
            ..masking(patterns.iter().map(|pattern| json!({"pattern": pattern})).collect())
        };
        let name = masked(&patterns.map(|pattern| regex::Regex::new(pattern).unwrap()), &sent);
        let content = &name[..name.floor_char_boundary(keep_bytes)];
        for signal in [Signal::Traces, Signal::Logs, Signal::Metrics] {
            let edited = edits.apply(signal, &everywhere(signal, &sent, &sent, &is_map), usize::MAX).unwrap();
            prop_assert_eq!(edited.request, everywhere(signal, &name, content, &is_map));
        }
    }

    #[test]
    fn no_match_survives_in_a_known_or_unknown_field(
        below in vec(prop_oneof![1..4u32, 1..17u32], 0..6),
        levels in 0..4usize,
        is_overridden: bool,
    ) {
        let to_item = &[1, 2, 2][..levels];
        let path = [to_item, &below].concat();
        let is_in_key = ATTRIBUTE_KEYS.iter().any(|key| path.starts_with(key));
        let mut hidden = nested(&below, ADDRESS);
        if is_overridden {
            hidden.extend(nested(&below, b""));
        }
        // Without an item, a resource or a scope would be left out in any case.
        hidden.extend(nested(&[1, 2, 2][levels..], b""));
        let edits = masking(json!([{"pattern": "ann@"}]));
        for signal in [Signal::Traces, Signal::Logs] {
            let edited = edits.apply(signal, &nested(to_item, &hidden), usize::MAX);
            let request = edited.map(|edited| edited.request).unwrap_or_default();
            prop_assert!(is_in_key || !request.windows(4).any(|word| word == b"ann@"));
        }
    }
}

#[test]
fn unknown_fields_and_wrong_wire_types_are_left_out_and_overridden_fields_are_masked() {
    let span = |address: &[u8], hidden: &[u8]| {
        let any_value = [&nested(&[1], address)[..], hidden, &nested(&[1], b"last")].concat();
        let attribute = [
            &nested(&[1], b"key")[..],
            &nested(&[2], &any_value),
            hidden,
            &nested(&[2, 7], address),
        ];
        let fields = [
            &nested(&[1], address)[..],
            &nested(&[5], address),
            &nested(&[5], b"last"),
            &nested(&[9], &attribute.concat()),
            hidden,
            &nested(&[15, 2], address),
            &nested(&[15], hidden),
        ];
        [&nested(&[1, 2, 2], &fields.concat())[..], hidden].concat()
    };
    // Field 10 of a span is an integer, and the bytes 0x5b and 0x5c enclose a group.
    let group = [&[0x5b][..], &nested(&[1], ADDRESS), &[0x5c]].concat();
    let hidden = [nested(&[99], ADDRESS), nested(&[10], ADDRESS), group].concat();
    let edits = masking(json!([{"pattern": EMAIL}]));
    let edited = edits.apply(Signal::Traces, &span(ADDRESS, &hidden), usize::MAX).unwrap();
    assert_eq!(edited.request, span(b"****", b""));
}

#[test]
fn packed_buckets_stay() {
    let request = nested(&[1, 2, 2, 9, 1, 6], &[1; 16]);
    let edited =
        masking(json!([{"pattern": ".+"}])).apply(Signal::Metrics, &request, usize::MAX).unwrap();
    assert_eq!(edited.request, request);
}

#[test]
fn invalid_utf8_does_not_end_a_match_in_a_text_or_in_bytes() {
    let edits = masking(json!([{"pattern": r"password=\S+", "replacement": "password=?"}]));
    for number in [1, 7] {
        assert_eq!(edited_body(&edits, number, b"\xff password=a\xe9b c"), b"\xff password=? c");
    }
}

#[test]
fn one_mask_does_not_hide_a_match_from_another() {
    let edits = masking(json!([
        {"pattern": r"\b\d{4}\b", "replacement": "[number]"},
        {"pattern": EMAIL, "replacement": "[email]"},
    ]));
    let sent = "to zoë.1984.x@example.co.uk, 号码1234。";
    assert_eq!(edited_body(&edits, 1, sent.as_bytes()), "to [email], 号码[number]。".as_bytes());
}

#[test]
fn keys_select_at_any_depth_and_only_they_mask_integers() {
    let mut edits = masking(json!([
        {"pattern": ".+", "replacement": "hidden", "keys": ["pin", "old"]},
        {"pattern": r"\d+", "except": ["k8s.*"]},
    ]));
    edits.attributes =
        serde_json::from_value(json!({"rename": {"old": "new"}, "hash": ["user"]})).unwrap();
    let record = |pin: Value, attributes: Value| {
        let entries =
            json!([{"key": "pin", "value": pin}, {"key": "count", "value": {"intValue": "7"}}]);
        logs(json!([{"body": {"kvlistValue": {"values": entries}}, "attributes": attributes}]))
    };
    let pod = text("k8s.pod.name", "shop-1");
    let sent = json!([pod, text("host", "node-1"), text("old", "a"), text("user", "42")]);
    let hash = "73475cb40a568e8da8a045ced110137e159f890ac4da883b6b17dc651b3a8049";
    let expected =
        json!([pod, text("host", "node-****"), text("new", "hidden"), text("user", hash)]);
    let edited =
        edits.apply(Signal::Logs, &record(json!({"intValue": "1234"}), sent), usize::MAX).unwrap();
    assert_eq!(edited.request, record(json!({"stringValue": "hidden"}), expected));
}

#[test]
fn the_most_specific_key_decides_where_a_value_is_truncated() {
    let truncate = [("*", 2), ("gen_ai.*", 4), ("gen_ai.x", 1), ("body", 5)];
    let edits = Edits {
        truncate: truncate.map(|(key, bytes)| (key.into(), bytes)).into(),
        ..Edits::default()
    };
    let record = |[body, a, b, c]: [&str; 4]| {
        let attributes = [text("a", a), text("gen_ai.prompt", b), text("gen_ai.x", c)];
        logs(
            json!([{"body": {"stringValue": body}, "eventName": "whole", "attributes": attributes}]),
        )
    };
    let edited = edits.apply(Signal::Logs, &record(["abcü😀"; 4]), usize::MAX).unwrap();
    assert_eq!(edited.request, record(["abcü", "ab", "abc", "a"]));
    assert_eq!(edited_body(&edits, 7, "üüüü".as_bytes()), &"üüü".as_bytes()[..5]);
}

#[test]
fn only_an_item_that_cannot_be_masked_is_dropped() {
    let edits = masking(json!([
        {"pattern": "x(.*y)?"},
        {"pattern": "1", "replacement": "a replacement that is much longer"},
    ]));
    let deep = |depth: usize| nested(&[&[5][..], &[5, 1].repeat(depth), &[1]].concat(), b"a");
    let good = nested(&[2], &deep(32));
    let request = |records: &[&[u8]]| nested(&[1, 2], &records.concat());
    for (record, expected) in [
        (deep(33), ItemError::TooDeep),
        (nested(&[5, 1], &[b'x'; 1000]), MaskError::TooSlow.into()),
        (nested(&[5, 1], "1 ".repeat(1000).as_bytes()), MaskError::Growth.into()),
        (nested(&[6], &[0x12, 9, b'x']), tributary_otlp::wire::BrokenWire::Truncated.into()),
    ] {
        let sent = request(&[&good, &nested(&[2], &record), &good]);
        let edited = edits.apply(Signal::Logs, &sent, usize::MAX).unwrap();
        assert_eq!((edited.failed, edited.failure), (1, Some(expected)));
        assert_eq!(edited.request, request(&[&good, &good]));
    }
}

#[test]
fn a_failure_drops_the_data_points_below_it_and_leaves_no_empty_metric() {
    let good = json!({"attributes": [text("a", "b")]});
    let bad = json!({"attributes": [text("a", &"x".repeat(1000))]});
    let metric = |points: &[&Value]| json!({"name": "m", "sum": {"dataPoints": points}});
    let block = |resource: &Value, scope: &Value, metrics: &[Value]| json!({"resource": resource, "scopeMetrics": [{"scope": scope, "metrics": metrics}]});
    let sent = json!({"resourceMetrics": [
        block(&good, &good, &[metric(&[&bad, &good]), metric(&[&bad])]),
        block(&bad, &good, &[metric(&[&good, &good])]),
        block(&good, &bad, &[metric(&[&good, &bad, &good])]),
    ]});
    let expected = json!({"resourceMetrics": [block(&good, &good, &[metric(&[&good])])]});
    let edits = masking(json!([{"pattern": "x(.*y)?"}]));
    let edited = edits.apply(Signal::Metrics, &encode(Signal::Metrics, &sent), usize::MAX).unwrap();
    assert_eq!((edited.request, edited.failed), (encode(Signal::Metrics, &expected), 7));
}

#[test]
fn profiles_do_not_pass_a_mask() {
    let edits = masking(json!([{"pattern": EMAIL}]));
    let edited = edits.apply(Signal::Profiles, &nested(&[1, 2, 2], ADDRESS), usize::MAX).unwrap();
    assert_eq!((count_items(Signal::Profiles, &edited.request), edited.failed), (Ok(0), 1));
}

#[test]
fn masks_see_through_the_escapes_of_json_and_leave_it_valid() {
    let edits = masking(json!([{"pattern": r"[\w.%+-]+@[\w-]+(\.[\w-]+)+", "replacement": "E"}]));
    for (prompt, masked) in [
        (r#"["jo@b\u00fccher.de", "ok"]"#, r#"["E", "ok"]"#),
        (r#"["\t\"jos\u00e9\u0040example.com\" \u00e9"]"#, r#"["\t\"E\" \u00e9"]"#),
        (r#"["Hi,\nann@example.com\nBye"]"#, r#"["Hi,E\nBye"]"#),
        (r#"["{\"to\": \"jos\\u00e9@example.com\"}"]"#, r#"["{\"to\": \"E\"}"]"#),
        (r"CORP\ann@example.com \", r"CORP\E \"),
    ] {
        assert_eq!(edited_body(&edits, 1, prompt.as_bytes()), masked.as_bytes(), "{prompt}");
    }
}
