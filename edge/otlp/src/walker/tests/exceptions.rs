//! Tests of the exception that stands in for the `error.type` of a failed span.

use opentelemetry_proto::tonic::trace::v1::Span;
use opentelemetry_proto::tonic::trace::v1::span::Event;
use prost::Message;
use tributary_traffic::otlp::text;

use super::counting::{request, span};
use super::oracle::{NOW, TestWalker};
use crate::exception::{ERROR_TYPE, EXCEPTION_TYPE};
use crate::walker::{Config, Tenant};

fn failed_with(types: &[&str]) -> Span {
    Span {
        events: types
            .iter()
            .map(|name| Event { attributes: vec![text(EXCEPTION_TYPE, name)], ..Event::default() })
            .collect(),
        ..span("a", NOW, NOW)
    }
}

/// The `error.type` with which a request's only span is counted.
fn error_type(walker: &mut TestWalker, request: &[u8]) -> Option<String> {
    let folded = walker.fold(request, &Tenant::default()).unwrap();
    let layouts = folded.content.tenants.values().flat_map(|tenant| tenant.layouts.values());
    let content = layouts.flat_map(|layout| layout.groups.values()).next().unwrap();
    content.group.dimensions.get(ERROR_TYPE).map(String::from)
}

#[test]
fn last_exception_of_a_failed_span_stands_in_for_a_missing_error_type() {
    let own = vec![text(ERROR_TYPE, "503")];
    let long = "x".repeat(70_000);
    let cases = [
        (failed_with(&[]), None),
        (failed_with(&["Timeout"]), Some("Timeout")),
        (failed_with(&["Refused"]), Some("Refused")),
        (failed_with(&["Timeout", "Refused", ""]), Some("Refused")),
        (failed_with(&[long.as_str()]), Some(&long[..1024])),
        (Span { attributes: own, ..failed_with(&["Timeout"]) }, Some("503")),
        (Span { status: None, ..failed_with(&["Timeout"]) }, None),
    ];
    // The second time, all groups are cached.
    let mut walker = TestWalker::new(&Config::default());
    for (span, expected) in cases.iter().chain(&cases) {
        let bytes = request(vec![span.clone()]).encode_to_vec();
        assert_eq!(error_type(&mut walker, &bytes).as_deref(), *expected);
    }
}

#[test]
fn exception_type_that_is_not_utf8_is_ignored() {
    let mut bytes = request(vec![failed_with(&["Timeout"])]).encode_to_vec();
    let at = bytes.windows(7).position(|word| word == b"Timeout").unwrap();
    bytes[at] = 0xff;
    assert_eq!(error_type(&mut TestWalker::new(&Config::default()), &bytes), None);
}
