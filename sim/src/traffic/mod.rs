//! Random requests, mostly with ordinary spans, and with all corner cases.

pub(crate) mod metrics;

use bytes::Bytes;
use madsim::rand::seq::SliceRandom;
use madsim::rand::{Rng, thread_rng};
use opentelemetry_proto::tonic::trace::v1::{ResourceSpans, Span};
use tributary_model::{StatusCode, Tenant};
use tributary_oracle::WINDOW_MS;
use tributary_time::Timestamp;
use tributary_traffic::otlp::{self, encode_traces, integer, resource_spans, status, text};

use crate::clock::{LONGEST_STEP_S, now_ns};
use crate::oracle::{CROWDED, FUTURE_S, LATENESS_S, Limits, MODEL, SentRequest, SentSpan};

const SERVICES: [&str; 5] = ["cart", "checkout", "ads", "mail", ""];
const NAMES: [&str; 4] = ["GET /", "POST /pay", "render", "ü \"quoted\""];
const LONGEST_NAME_BYTES: usize = 1024;
const SECOND_NS: u64 = 1_000_000_000;
/// The maximum time by which a counted span ends in the future.
const AHEAD_S: u64 = 25;

/// Draws the request with this number in the simulation.
pub(crate) fn request(number: usize) -> SentRequest {
    let mut rng = thread_rng();
    let tenant = match rng.gen_range(0..8) {
        0 | 1 => Tenant::new("shop").expect("valid"),
        2 => Tenant::new(CROWDED).expect("valid"),
        _ => Tenant::default(),
    };
    let mut spans: Vec<SentSpan> = (0..rng.gen_range(0..12)).map(|_| span(&tenant)).collect();
    let marker = SentSpan {
        service: format!("request-{number}"),
        limits: Limits::Within,
        end_ns: now_ns(),
        calls: 1,
        ..span(&tenant)
    };
    spans.insert(rng.gen_range(0..=spans.len()), marker.clone());
    if rng.gen_ratio(1, 100) {
        spans.extend(extreme(&tenant));
    }
    if rng.gen_ratio(1, 8) {
        spans.extend(borderline(&tenant, number));
    }
    SentRequest { tenant, body: encode(&spans), spans, marker }
}

/// A request with one ordinary span of each service, which ends now.
pub(crate) fn plain_request(services: &[String]) -> Bytes {
    let spans = services.iter().map(|service| plain_span(service, now_ns(), None));
    encode(&spans.collect::<Vec<_>>())
}

/// A request with ordinary spans of one service, which all end at the same time.
pub(crate) fn requests_ending_at(
    service: &str,
    end: Timestamp,
    healthy: u64,
    failed: u64,
) -> Bytes {
    let end_ns = end.as_ms() as u64 * 1_000_000;
    let status = |number| (number >= healthy).then_some(StatusCode::Error as i32);
    let spans = (0..healthy + failed).map(|number| plain_span(service, end_ns, status(number)));
    encode(&spans.collect::<Vec<_>>())
}

fn plain_span(service: &str, end_ns: u64, status: Option<i32>) -> SentSpan {
    SentSpan {
        tenant: Tenant::default(),
        service: service.into(),
        name: NAMES[0].into(),
        kind: 2,
        status,
        start_ns: end_ns - SECOND_NS,
        end_ns,
        limits: Limits::Within,
        calls: 1,
        pod: None,
        tokens: None,
    }
}

fn span(tenant: &Tenant) -> SentSpan {
    let mut rng = thread_rng();
    let (end_ns, limits) = end();
    let start_ns = match rng.gen_range(0..20) {
        0 => end_ns,
        1 => end_ns.saturating_add(rng.gen_range(1..20 * SECOND_NS)),
        2 => 0,
        3 => end_ns.saturating_sub(2_000_000),
        4 => end_ns.saturating_sub(2_000_001),
        5 => end_ns.saturating_sub(rng.gen_range(0..2_000)),
        _ => end_ns.saturating_sub(rng.gen_range(0..2 * SECOND_NS)),
    };
    SentSpan {
        tenant: tenant.clone(),
        service: (*SERVICES.choose(&mut rng).expect("some")).into(),
        name: (*NAMES.choose(&mut rng).expect("some")).into(),
        kind: rng.gen_range(0..=6),
        status: (rng.gen_range(0..4) > 0).then(|| rng.gen_range(0..=3)),
        start_ns,
        end_ns,
        limits,
        calls: *[1, 1, 1, 1, 2, 4].choose(&mut rng).expect("some"),
        pod: *[None, None, None, Some("pod-1"), Some("pod-2")].choose(&mut rng).expect("some"),
        tokens: rng.gen_ratio(1, 6).then(|| rng.gen_range(200_000..1_000_000)),
    }
}

/// Draws 100 spans with the longest names that an edge keeps. They are all in one group, and so in
/// one shard, or each in a group of its own.
fn extreme(tenant: &Tenant) -> Vec<SentSpan> {
    let groups = *[1_usize, 100].choose(&mut thread_rng()).expect("some");
    let like = span(tenant);
    let long = |number: usize| format!("{number:x>LONGEST_NAME_BYTES$}");
    (0..100)
        .map(|number: usize| SentSpan {
            service: long(0),
            name: long(number % groups),
            kind: like.kind,
            status: like.status,
            ..span(tenant)
        })
        .collect()
}

/// Returns spans in a group of their own, which are either all late or all accepted, depending on
/// the offset of the edge's clock.
fn borderline(tenant: &Tenant, number: usize) -> Vec<SentSpan> {
    let mut rng = thread_rng();
    let off_ns = rng.gen_range(0..2 * LONGEST_STEP_S * SECOND_NS);
    let end_ns = now_ns() - (LATENESS_S + LONGEST_STEP_S) * SECOND_NS + off_ns;
    let template = SentSpan {
        service: format!("borderline-{number}"),
        limits: Limits::Borderline,
        end_ns,
        ..span(tenant)
    };
    let start_ns = |at: u64| end_ns - at * SECOND_NS;
    (0..rng.gen_range(1..4))
        .map(|at| SentSpan { start_ns: start_ns(at), ..template.clone() })
        .collect()
}

/// Draws an end time that is minutes away from the limits, since the edges' clocks jump by minutes
/// and retries come minutes later.
fn end() -> (u64, Limits) {
    let mut rng = thread_rng();
    let now = now_ns();
    let window = WINDOW_MS as u64 * 1_000_000;
    match rng.gen_range(0..100) {
        0..10 => (now / window * window, Limits::Within),
        10..13 => (now / window * window - 1, Limits::Within),
        13..22 => (now - rng.gen_range(10..LATENESS_S - 900) * SECOND_NS, Limits::Within),
        22..26 => (now - rng.gen_range(LATENESS_S + 900..100_000) * SECOND_NS, Limits::TooLate),
        26..31 => (now + rng.gen_range(0..AHEAD_S) * SECOND_NS, Limits::Within),
        31..33 => (now + rng.gen_range(FUTURE_S * 2..100_000) * SECOND_NS, Limits::TooFarAhead),
        33 => (0, Limits::TooLate),
        34 => (u64::MAX - 100 * SECOND_NS, Limits::TooFarAhead),
        _ => (now - rng.gen_range(0..3 * SECOND_NS), Limits::Within),
    }
}

fn encode(spans: &[SentSpan]) -> Bytes {
    encode_traces(spans.iter().map(to_otlp)).into()
}

fn to_otlp(sent: &SentSpan) -> ResourceSpans {
    let trace_state = match sent.calls {
        2 => "ot=th:8",
        4 => "ot=th:c",
        _ => "",
    };
    let usage = |tokens: u64| {
        vec![
            text("gen_ai.request.model", MODEL),
            integer("gen_ai.usage.input_tokens", tokens as i64),
        ]
    };
    let span = Span {
        kind: sent.kind,
        trace_state: trace_state.into(),
        attributes: sent.tokens.map(usage).unwrap_or_default(),
        status: sent.status.map(status),
        ..otlp::span(&sent.name, sent.start_ns, sent.end_ns)
    };
    let mut attributes = vec![text("service.name", &sent.service)];
    attributes.extend(sent.pod.map(|pod| text("k8s.pod.name", pod)));
    resource_spans(attributes, [span])
}
