//! A walker reads any legal encoding of a request with the same result as `prost`, with and without
//! cached groups.
//!
//! A request that `prost` encoded is taken apart and written again with everything that the format
//! allows: fields in any order, split messages, overlong integers, values that are overridden by
//! later ones, unknown fields and groups.

use std::cell::RefCell;

use opentelemetry_proto::tonic::collector::trace::v1::ExportTraceServiceRequest;
use opentelemetry_proto::tonic::common::v1::any_value::Value;
use opentelemetry_proto::tonic::common::v1::{AnyValue, ArrayValue, KeyValue, KeyValueList};
use opentelemetry_proto::tonic::resource::v1::Resource as OtlpResource;
use opentelemetry_proto::tonic::trace::v1::span::{Event, Link};
use opentelemetry_proto::tonic::trace::v1::{ResourceSpans, ScopeSpans, Span, Status};
use proptest::collection::vec;
use proptest::prelude::*;
use prost::Message;
use tributary_model::{AttributeSum, Labels, Sampling};
use tributary_traffic::{Rng, otlp};

use super::oracle::{NOW, SECOND, TestWalker, expected};
use crate::walker::*;
use crate::wire::{Cursor, FIXED64, Key, LENGTH, VARINT};

/// The fields of a message that are taken apart.
struct Schema {
    /// Sub-messages by field number, and whether the field is repeated.
    messages: &'static [(u32, &'static Schema, bool)],
    /// Integers, fixed-size numbers and texts. If one occurs several times, the last value counts.
    scalars: &'static [(u32, u32)],
}

const LEAF: Schema = Schema { messages: &[], scalars: &[] };
const KEY_VALUE: Schema = Schema { messages: &[(2, &LEAF, false)], scalars: &[(1, LENGTH)] };
const RESOURCE: Schema = Schema { messages: &[(1, &KEY_VALUE, true)], scalars: &[(2, VARINT)] };
const STATUS: Schema = Schema { messages: &[], scalars: &[(2, LENGTH), (3, VARINT)] };
const EVENT: Schema = Schema { messages: &[(3, &KEY_VALUE, true)], scalars: &[(2, LENGTH)] };
const SPAN: Schema = Schema {
    messages: &[(9, &KEY_VALUE, true), (11, &EVENT, true), (13, &LEAF, true), (15, &STATUS, false)],
    scalars: &[(1, LENGTH), (3, LENGTH), (5, LENGTH), (6, VARINT), (7, FIXED64), (8, FIXED64)],
};
const SCOPE_SPANS: Schema = Schema { messages: &[(2, &SPAN, true)], scalars: &[(3, LENGTH)] };
const RESOURCE_SPANS: Schema =
    Schema { messages: &[(1, &RESOURCE, false), (2, &SCOPE_SPANS, true)], scalars: &[(3, LENGTH)] };
const REQUEST: Schema = Schema { messages: &[(1, &RESOURCE_SPANS, true)], scalars: &[] };

/// A field: its number, its wire type, and its value without a length.
type Field = (u32, u32, Vec<u8>);

fn fields(message: &[u8]) -> Vec<Field> {
    let mut cursor = Cursor::new(message);
    let mut found = Vec::new();
    while !cursor.is_empty() {
        let key = cursor.key().expect("from prost");
        let wire_type =
            [VARINT, FIXED64, LENGTH].into_iter().find(|w| key == Key::new(key.field(), *w));
        let value = match wire_type {
            Some(VARINT) => cursor.varint().expect("from prost").to_le_bytes().to_vec(),
            Some(FIXED64) => cursor.fixed64().expect("from prost").to_le_bytes().to_vec(),
            Some(LENGTH) => cursor.bytes().expect("from prost").to_vec(),
            _ => {
                // Fixed32 is only used for a span's flags, which are not read.
                cursor.skip(key).expect("from prost");
                continue;
            }
        };
        found.push((key.field(), wire_type.expect("matched above"), value));
    }
    found
}

fn varint(out: &mut Vec<u8>, value: u64, rng: &mut Rng) {
    let mut bytes = Vec::new();
    let mut rest = value;
    while rest >= 0x80 {
        bytes.push(rest as u8 | 0x80);
        rest >>= 7;
    }
    bytes.push(rest as u8);
    if rng.one_in(6) {
        let longer = bytes.len() + rng.below(11 - bytes.len());
        while bytes.len() < longer {
            *bytes.last_mut().expect("one at least") |= 0x80;
            bytes.push(0);
        }
    }
    out.extend(bytes);
}

fn write(out: &mut Vec<u8>, (number, wire_type, value): &Field, rng: &mut Rng) {
    varint(out, u64::from(number << 3 | wire_type), rng);
    match *wire_type {
        VARINT => {
            varint(out, u64::from_le_bytes(value[..8].try_into().expect("eight")), rng);
        }
        LENGTH => {
            varint(out, value.len() as u64, rng);
            out.extend(value);
        }
        _ => out.extend(value),
    }
}

fn unknown(out: &mut Vec<u8>, rng: &mut Rng, depth: u32) {
    let number = 1000 + rng.below(100) as u32;
    match rng.below(5) {
        0 => write(out, &(number, VARINT, rng.next_u64().to_le_bytes().to_vec()), rng),
        1 => write(out, &(number, FIXED64, vec![0xff; 8]), rng),
        2 => write(out, &(number, LENGTH, vec![0xff; 5]), rng),
        3 => {
            varint(out, u64::from(number << 3 | 5), rng);
            out.extend([1, 2, 3, 4]);
        }
        _ => {
            varint(out, u64::from(number << 3 | 3), rng);
            if depth < 3 {
                unknown(out, rng, depth + 1);
            }
            varint(out, u64::from(number << 3 | 4), rng);
        }
    }
}

/// Encodes the same message in another way.
fn rewritten(message: &[u8], schema: &Schema, rng: &mut Rng) -> Vec<u8> {
    let mut unwritten = Vec::new();
    for (number, wire_type, value) in fields(message) {
        let nested = schema.messages.iter().find(|(field, ..)| *field == number);
        if let Some((_, inner, is_repeated)) = nested {
            let inner_fields = fields(&value);
            let cut = if *is_repeated || inner_fields.is_empty() || !rng.one_in(3) {
                inner_fields.len()
            } else {
                rng.below(inner_fields.len() + 1)
            };
            for piece in [&inner_fields[..cut], &inner_fields[cut..]] {
                if piece.is_empty() && cut != 0 && cut != inner_fields.len() {
                    continue;
                }
                let mut bytes = Vec::new();
                for field in piece {
                    write(&mut bytes, field, &mut Rng::new(3));
                }
                if !(piece.is_empty() && cut == inner_fields.len() && cut > 0) {
                    unwritten.push((number, wire_type, rewritten(&bytes, inner, rng)));
                }
            }
        } else {
            if schema.scalars.contains(&(number, wire_type)) && rng.one_in(5) {
                let other = match wire_type {
                    LENGTH => b"other".to_vec(),
                    _ => 77u64.to_le_bytes().to_vec(),
                };
                unwritten.push((number, wire_type, other));
            }
            unwritten.push((number, wire_type, value));
        }
    }
    // Shuffle the fields, but keep those with the same number in order.
    let mut out = Vec::new();
    while !unwritten.is_empty() {
        let drawn = if rng.one_in(3) { rng.below(unwritten.len()) } else { 0 };
        let number = unwritten[drawn].0;
        let first =
            unwritten.iter().position(|field| field.0 == number).expect("it is one of them");
        let field = unwritten.remove(first);
        if rng.one_in(8) {
            unknown(&mut out, rng, 0);
        }
        write(&mut out, &field, rng);
    }
    out
}

fn value() -> impl Strategy<Value = Option<AnyValue>> {
    let scalar = prop_oneof![
        4 => prop_oneof![Just("GET"), Just("/cart/{id}"), Just(""), Just("a longer text of some words")]
            .prop_map(|text| Value::StringValue(text.into())),
        1 => Just(Value::StringValue("x".repeat(1500))),
        1 => any::<bool>().prop_map(Value::BoolValue),
        2 => prop_oneof![Just(200), Just(5000), Just(-1), Just(i64::MAX)].prop_map(Value::IntValue),
        1 => prop_oneof![Just(0.5), Just(1e30), Just(f64::NAN)].prop_map(Value::DoubleValue),
        1 => Just(Value::BytesValue(vec![0xff, 0xfe])),
    ];
    let list = vec(scalar.clone(), 0..3).prop_map(|values| {
        let values = values.into_iter().map(|value| AnyValue { value: Some(value) }).collect();
        Value::ArrayValue(ArrayValue { values })
    });
    let pair = (prop_oneof![Just("a"), Just("b"), Just("")], scalar.clone());
    let map = vec(pair, 0..3).prop_map(|pairs| {
        Value::KvlistValue(KeyValueList {
            values: pairs.into_iter().map(|(key, value)| otlp::attribute(key, value)).collect(),
        })
    });
    let any = prop_oneof![
        8 => scalar.prop_map(Some),
        1 => list.prop_map(Some),
        1 => map.prop_map(Some),
        1 => Just(None)
    ];
    prop_oneof![9 => any.prop_map(|value| Some(AnyValue { value })), 1 => Just(None)]
}

fn attributes() -> impl Strategy<Value = Vec<KeyValue>> {
    let key = prop_oneof![
        Just("http.method"),
        Just("http.route"),
        Just("http.status"),
        Just("service.name"),
        Just("zone"),
        Just("url.full"),
        Just("k8s.pod.name"),
        Just("bytes"),
        Just("sample.rate"),
        Just("error.type"),
        Just("")
    ];
    let attribute = (key, value()).prop_map(|(key, value)| KeyValue {
        key: key.into(),
        value,
        ..Default::default()
    });
    vec(attribute, 0..8)
}

fn events() -> impl Strategy<Value = Vec<Event>> {
    let key = prop_oneof![3 => Just("exception.type"), 1 => Just("exception.message")];
    let attribute = (key, value()).prop_map(|(key, value)| KeyValue {
        key: key.into(),
        value,
        ..Default::default()
    });
    vec(
        vec(attribute, 0..3).prop_map(|attributes| Event {
            name: "e".into(),
            attributes,
            ..Default::default()
        }),
        0..3,
    )
}

fn spans() -> impl Strategy<Value = Span> {
    let name = prop_oneof![Just("GET /"), Just("a name of a span"), Just("")];
    let end = prop_oneof![
        6 => (0..30u64).prop_map(|s| NOW - s * SECOND),
        1 => Just(NOW - 40 * 24 * 3600 * SECOND),
        1 => Just(NOW + 3600 * SECOND),
    ];
    let status = prop_oneof![Just(None), (0..4i32).prop_map(Some)];
    let state = prop_oneof![3 => Just(""), 1 => Just("ot=th:e666"), 1 => Just("a=b,ot=th:8"), 1 => Just("ot=th:?"), 1 => Just("ot=th:fff")];
    let parent = prop_oneof![Just(vec![]), Just(vec![4; 8]), Just(vec![0; 8]), Just(vec![4; 3])];
    let urls = vec!["http://a/1", "http://a/2", "http://a:81?b", "http://b", "a"];
    let attributes = (attributes(), proptest::option::of(proptest::sample::select(urls))).prop_map(
        |(mut attributes, url)| {
            attributes.extend(url.map(|url| otlp::text("http.url", url)));
            attributes
        },
    );
    (name, -1..7i32, end, 0..20_000_000_000u64, status, attributes, state, parent, events())
        .prop_map(
            |(
                name,
                kind,
                end_ns,
                duration_ns,
                status,
                attributes,
                state,
                parent_span_id,
                events,
            )| Span {
                parent_span_id,
                trace_state: state.into(),
                trace_id: vec![1; 16],
                span_id: vec![2; 8],
                name: name.into(),
                kind,
                start_time_unix_nano: end_ns.wrapping_sub(duration_ns).wrapping_add(5 * SECOND),
                end_time_unix_nano: end_ns,
                status: status.map(|code| Status { code, message: "why".into() }),
                attributes,
                events,
                links: vec![Link { trace_id: vec![3; 16], ..Default::default() }],
                flags: 1,
                ..Default::default()
            },
        )
}

pub(crate) fn requests() -> impl Strategy<Value = ExportTraceServiceRequest> {
    let scope = vec(spans(), 0..5).prop_map(|spans| ScopeSpans {
        spans,
        schema_url: "s".into(),
        ..Default::default()
    });
    let resource = prop_oneof![
        Just(None),
        attributes().prop_map(|attributes| Some(OtlpResource { attributes, ..Default::default() }))
    ];
    let block = (resource, vec(scope, 0..3)).prop_map(|(resource, scope_spans)| ResourceSpans {
        resource,
        scope_spans,
        ..Default::default()
    });
    vec(block, 0..4).prop_map(|resource_spans| ExportTraceServiceRequest { resource_spans })
}

pub(crate) fn config() -> Config {
    let dimensions =
        ["http.method", "http.route", "http.status", "zone", "service.name", "error.type"];
    Config {
        dimensions: dimensions.map(str::to_owned).to_vec(),
        external: Labels::from_pairs([("region", "eu")]),
        sampling: Sampling {
            attribute: Some("sample.rate".into()),
            services: [("GET".into(), 0.25)].into(),
            min_probability: Some(0.001),
        },
        // One of the attributes is a dimension as well.
        sums: Vec::from([("bytes", "url.full"), ("http.status", "zone")].map(
            |(attribute, label)| AttributeSum {
                name: attribute.replace('.', "_"),
                attribute: attribute.into(),
                labels: vec![label.into()],
                ..AttributeSum::default()
            },
        )),
        ..Config::default()
    }
}

thread_local! {
    /// A walker whose caches are kept across all test cases.
    pub(crate) static WARM: RefCell<TestWalker> = RefCell::new(TestWalker::new(&config()));
}

/// Encodes the same message with the fields in descending order, as the OpenTelemetry Collector
/// does.
fn descending(message: &[u8], schema: &Schema) -> Vec<u8> {
    let mut sorted = fields(message);
    sorted.sort_by_key(|(number, ..)| std::cmp::Reverse(*number));
    let mut out = Vec::new();
    for (number, wire_type, value) in sorted {
        let nested = schema.messages.iter().find(|(field, ..)| *field == number);
        let value = nested.map_or(value.clone(), |(_, inner, _)| descending(&value, inner));
        write(&mut out, &(number, wire_type, value), &mut Rng::new(3));
    }
    out
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(tributary_oracle::cases(300)))]

    #[test]
    fn descending_fields_are_read_as_prost_reads_them(request in requests()) {
        let config = config();
        let tenant = Tenant::default();
        let bytes = descending(&request.encode_to_vec(), &REQUEST);
        let expected = Ok(expected(&request, &tenant, &config));
        let cold = TestWalker::new(&config).fold(&bytes, &tenant);
        prop_assert_eq!(&cold, &expected);
        let warm = WARM.with_borrow_mut(|warm| warm.fold(&bytes, &tenant));
        prop_assert_eq!(&warm, &expected);
    }

    #[test]
    fn any_legal_encoding_is_read_as_prost_reads_it(request in requests(), seed: u64) {
        let config = config();
        let tenant = if seed % 4 == 0 { Tenant::new("second").expect("a name") } else { Tenant::default() };
        let bytes = rewritten(&request.encode_to_vec(), &REQUEST, &mut Rng::new(seed));
        let read = ExportTraceServiceRequest::decode(&bytes[..]).expect("legal");
        let expected = Ok(expected(&read, &tenant, &config));
        let cold = TestWalker::new(&config).fold(&bytes, &tenant);
        prop_assert_eq!(&cold, &expected);
        let warm = WARM.with_borrow_mut(|warm| {
            if seed % 7 == 0 {
                // Occasionally the group table is full.
                warm.groups.set_memory(0, 0);
                warm.fold(&bytes, &tenant).expect("legal");
                warm.groups.set_memory(usize::MAX, 0);
            }
            if seed % 50 == 0 {
                warm.groups.retire(|slot| slot.0 % 2 == 0);
            }
            warm.fold(&bytes, &tenant)
        });
        prop_assert_eq!(&warm, &expected);
    }

    #[test]
    fn invalid_bytes_never_panic_and_change_nothing(
        request in requests(), flips in vec((any::<usize>(), any::<u8>()), 1..6), cut: usize,
    ) {
        let config = config();
        let tenant = Tenant::default();
        let good = request.encode_to_vec();
        let mut bytes = good.clone();
        for (at, byte) in flips {
            if !bytes.is_empty() {
                let at = at % bytes.len();
                bytes[at] = byte;
            }
        }
        bytes.truncate(bytes.len() - cut % (bytes.len() / 4 + 1));
        WARM.with_borrow_mut(|warm| {
            let cold = TestWalker::new(&config).fold(&bytes, &tenant);
            prop_assert_eq!(warm.fold(&bytes, &tenant), cold);
            let expected = Ok(expected(&request, &tenant, &config));
            prop_assert_eq!(warm.fold(&good, &tenant), expected);
            Ok(())
        })?;
    }
}

#[test]
fn generated_encodings_differ() {
    let span = Span {
        name: "n".into(),
        end_time_unix_nano: NOW,
        status: Some(Status { code: 2, message: "m".into() }),
        ..Default::default()
    };
    let plain = otlp::encode_traces([otlp::resource_spans([], vec![span; 4])]);
    let encodings: std::collections::BTreeSet<_> =
        (0..50).map(|seed| rewritten(&plain, &REQUEST, &mut Rng::new(seed))).collect();
    assert_eq!(encodings.len(), 50);
    assert!(encodings.iter().any(|bytes| bytes.len() > plain.len() + 40));
}
