//! The entry point of the fuzz target for forwarded requests.

use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use opentelemetry_proto::tonic::collector::logs::v1::ExportLogsServiceRequest;
use opentelemetry_proto::tonic::collector::metrics::v1::ExportMetricsServiceRequest;
use opentelemetry_proto::tonic::collector::trace::v1::ExportTraceServiceRequest;
use prost::Message;
use serde::Serialize;
use serde_json::Value;
use tributary_model::{Signal, Tenant, Threshold};
use tributary_otlp::count_items;
use tributary_otlp::testing::json_to_protobuf;
use tributary_time::Timestamp;

use crate::addressed_entry::AddressedEntry;
use crate::delivery::check_rounds;
use crate::entry::{Audience, Entry};
use crate::message::span::{each_span, select_spans};
use crate::message::split;
use crate::sampling::policies::Policies;
use crate::sampling::record::Record;
use crate::{AttributeEdits, Destination, Edits, Export, Exporter, Outcome};

/// Converts, edits and splits a request as each signal, and checks that no part is too large, no
/// item is invented, and no match of a mask is left.
pub fn check(input: &[u8]) {
    check_sampling(input);
    if let Some(addressed) = AddressedEntry::decode(Bytes::copy_from_slice(input)) {
        for _name in addressed.recipients.names() {}
    }
    let attributes =
        r#"{"remove": ["a*"], "hash": ["service.*"], "rename": {"b": "c"}, "add": {"d": "e"}}"#;
    let attributes: AttributeEdits = serde_json::from_str(attributes).expect("they are valid");
    let drop =
        r#"[{"name": "x.*", "attributes": {"b": "1"}}, {"body": "y", "severity_below": "warn"}]"#;
    let edits = Edits {
        attributes,
        drop: serde_json::from_str(drop).expect("they are valid"),
        truncate: [("*".into(), 20), ("body".into(), 5)].into(),
        ..Edits::default()
    };
    let masks = r#"[{"pattern": "\\S*@"}, {"pattern": "\\d(.*x)?", "replacement": "a long replacement", "keys": ["h*", "body"]}]"#;
    let masking =
        Edits { masks: serde_json::from_str(masks).expect("they are valid"), ..edits.clone() };
    for signal in Signal::ALL {
        let request = json_to_protobuf(signal, input).unwrap_or_else(|_| input.into());
        check_edits(&edits, signal, &request);
        for edits in [&Edits::default(), &edits, &masking] {
            check_messages(edits, signal, &request);
        }
        let masked = check_edits(&masking, signal, &request).unwrap_or_default();
        match signal {
            Signal::Traces => check_masked::<ExportTraceServiceRequest>(&masked),
            Signal::Metrics => check_masked::<ExportMetricsServiceRequest>(&masked),
            Signal::Logs => check_masked::<ExportLogsServiceRequest>(&masked),
            Signal::Profiles => assert!(masked.is_empty()),
        }
    }
}

/// Applies `edits` to a request, and checks that the result is valid, has no additional items, and
/// can be split. Returns the edited request, or `None` if the input is invalid.
fn check_edits(edits: &Edits, signal: Signal, request: &[u8]) -> Option<Bytes> {
    let items = count_items(signal, request).ok()?;
    let edited = edits.apply(signal, request, usize::MAX).ok()?;
    let request = Bytes::from(edited.request);
    let kept = count_items(signal, &request).expect("edits keep a request valid");
    let parts = split(request.clone(), 200).expect("edits keep a request valid");
    let in_parts = parts.iter().map(|part| count_items(signal, part).expect("a part is valid"));
    assert!(in_parts.sum::<u64>() <= kept && kept + edited.failed <= items);
    assert!(parts.iter().all(|part| part.len() <= 200));
    Some(request)
}

/// Turns a request into small messages, as a sender does.
fn check_messages(edits: &Edits, signal: Signal, request: &[u8]) {
    let Ok(items) = count_items(signal, request) else { return };
    let entry = Entry {
        signal,
        tenant: Tenant::default(),
        audience: Audience::All,
        items: items as u32,
        arrival: Timestamp::EPOCH,
        plain_bytes: request.len() as u32,
        is_gzip: false,
        body: Bytes::copy_from_slice(request),
    };
    let destination = Destination::for_traces("fuzzed", Arc::new(NoServer));
    check_rounds(&Destination { edits: edits.clone(), message_bytes: 200, ..destination }, entry);
}

struct NoServer;

#[async_trait]
impl Exporter for NoServer {
    async fn export(&self, _: &Export) -> Outcome {
        unreachable!("the messages are only prepared")
    }
}

/// Checks that a mask for `@` has missed nothing: once the masked request is decoded, no text
/// contains `@`, apart from keys.
fn check_masked<M: Message + Default + Serialize>(request: &[u8]) {
    if let Ok(decoded) = M::decode(request) {
        assert!(!has_at_sign(&serde_json::to_value(decoded).expect("a message has JSON")));
    }
}

fn has_at_sign(value: &Value) -> bool {
    match value {
        Value::String(text) => text.contains('@'),
        Value::Array(values) => values.iter().any(has_at_sign),
        Value::Object(fields) => {
            fields.iter().any(|(name, value)| name != "key" && has_at_sign(value))
        }
        _ => false,
    }
}

/// Fuzzes tail sampling: decodes the input as a record of a waiting log, and applies sampling
/// policies to it as a trace request. If they accept the request, checks that all its readable
/// spans can be copied out for forwarding.
fn check_sampling(input: &[u8]) {
    Record::decode(Bytes::copy_from_slice(input));
    let policies = r#"{"policies": [{"errors": true, "keep": "100%"}, {"slower_than": "1s", "service": "a.*", "keep": "50%"}, {"attributes": {"exception.type": "T.*", "error.type": ".+"}, "keep": "20%"}, {"keep": "9%"}]}"#;
    let policies = Policies::new(serde_json::from_str(policies).expect("they are valid"));
    let (Ok(spans), Ok(summary)) =
        (count_items(Signal::Traces, input), policies.apply(input, 1.0, Timestamp::EPOCH))
    else {
        return;
    };
    let kept = select_spans(input, |_| Some(Threshold::ALWAYS)).expect("it was accepted");
    let mut readable = 0;
    each_span(input, |_| (), |(), _| readable += 1).expect("it was accepted");
    assert!(readable <= spans);
    assert_eq!(count_items(Signal::Traces, &kept), Ok(readable));
    let record = Record { summary, request: None };
    assert_eq!(Record::decode(record.encode().concat().into()), Some(record));
}
