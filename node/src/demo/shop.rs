//! Generates visits to the shop. A visit is a trace with spans of several services.

use opentelemetry_proto::tonic::common::v1::any_value::Value;
use opentelemetry_proto::tonic::common::v1::{AnyValue, KeyValue};
use opentelemetry_proto::tonic::resource::v1::Resource;
use opentelemetry_proto::tonic::trace::v1::{ResourceSpans, ScopeSpans, Span, Status};
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};
use tributary_time::{NanoTimestamp, Timestamp};

pub(super) struct Shop {
    random: StdRng,
    /// When the demo's incident begins: the time from which the service `payment` runs its faulty
    /// new version.
    pub(super) incident: Timestamp,
}

struct Operation {
    service: &'static str,
    name: &'static str,
    /// Median duration, without the time of the operations that it calls.
    median_ms: f64,
    /// Fraction of calls that fail.
    error_ratio: f64,
    /// The operations that this one calls, as indexes into `OPERATIONS`.
    calls: &'static [usize],
}

/// How a call has ended.
#[derive(Clone, Copy)]
struct CallOutcome {
    duration_ns: u64,
    failed: bool,
}

/// The operations that visits begin with, as indexes into `OPERATIONS`, with the weight of each.
const ENTRIES: [(usize, u32); 4] = [(0, 10), (1, 5), (2, 2), (14, 2)];

/// The operations of all services. Each calls only later ones in this list, so that calls do not
/// form cycles.
const OPERATIONS: [Operation; 19] = [
    op("frontend", "GET /product", 3.0, 0.0001, &[13, 3, 4]),
    op("frontend", "POST /cart", 4.0, 0.0002, &[5]),
    op("frontend", "POST /checkout", 5.0, 0.0003, &[6]),
    op("recommendation", "Recommendation/List", 35.0, 0.0002, &[13]),
    op("ads", "Ads/Get", 9.0, 0.0005, &[]),
    op("cart", "Cart/AddItem", 5.0, 0.0001, &[13]),
    op("checkout", "Checkout/PlaceOrder", 12.0, 0.0003, &[7, 8, 9, 10, 11]),
    op("cart", "Cart/Get", 2.0, 0.0001, &[18]),
    op("currency", "Currency/Convert", 1.0, 0.0, &[]),
    op("shipping", "Shipping/Quote", 18.0, 0.0002, &[]),
    op("payment", "Payment/Charge", 90.0, 0.0005, &[12]),
    op("email", "Email/Confirm", 140.0, 0.0003, &[]),
    op("payment", FRAUD_CHECK, 60.0, 0.0001, &[]),
    op("catalog", "Catalog/GetProduct", 2.0, 0.0001, &[17]),
    op("assistant", BACKGROUND_JOB, 8.0, 0.0001, &[15, 16]),
    op("assistant", "chat small-model", 400.0, 0.0005, &[]),
    op("assistant", "chat large-model", 4000.0, 0.0005, &[]),
    op("catalog", "SELECT products", 4.0, 0.0, &[]),
    op("cart", "SELECT carts", 2.0, 0.0, &[]),
];

const fn op(
    service: &'static str,
    name: &'static str,
    median_ms: f64,
    error_ratio: f64,
    calls: &'static [usize],
) -> Operation {
    Operation { service, name, median_ms, error_ratio, calls }
}

/// One in this many calls takes twenty times as long.
const SLOW_ONE_IN: u32 = 1000;
/// The operation that the new version of `payment` breaks.
const BROKEN: &str = "Payment/Charge";
/// The factor by which the broken operation is slower.
const BROKEN_SLOWER: f64 = 8.0;
/// The fraction of the broken operation's calls that fail.
const BROKEN_ERROR_RATIO: f64 = 0.2;
/// The service of which only every second span is sent.
const SAMPLED: &str = "catalog";
/// The trace state which says that one in two spans is sampled.
const ONE_IN_TWO: &str = "ot=th:8";
const PODS: u32 = 2;
/// The number of tokens at which the response of a model is truncated.
const MAX_OUTPUT_TOKENS: i64 = 1024;
/// The time that a call between two services spends in the network.
const NETWORK_NS: u64 = 300_000;
/// The name of a background job. Its span has no parent, and is not a server span.
const BACKGROUND_JOB: &str = "summarize reviews";
const FRAUD_CHECK: &str = "score fraud";
/// Span kinds in OTLP.
const INTERNAL: i32 = 1;
const SERVER: i32 = 2;
const CLIENT: i32 = 3;
/// `STATUS_CODE_ERROR` in OTLP.
const ERROR: i32 = 2;

impl Shop {
    pub(super) fn new(seed: u64) -> Self {
        Shop { random: StdRng::seed_from_u64(seed), incident: Timestamp::MAX }
    }

    /// Generates the trace of one visit to the demo shop, which ends at `end`.
    pub(super) fn visit(&mut self, end: Timestamp) -> Vec<ResourceSpans> {
        let total: u32 = ENTRIES.iter().map(|(_, weight)| weight).sum();
        let mut drawn = self.random.gen_range(0..total);
        let entry = ENTRIES.iter().find(|(_, weight)| {
            let found = drawn < *weight;
            drawn = drawn.saturating_sub(*weight);
            found
        });
        let trace: [u8; 16] = self.random.r#gen();
        let mut spans = Vec::new();
        let (operation, _) = entry.expect("the drawn number is below the sum of the weights");
        self.call(*operation, &trace, &[], NanoTimestamp::from(end).as_ns(), &mut spans);
        spans
    }

    /// Adds the spans of the operation, and of all that it calls, to `spans`.
    fn call(
        &mut self,
        operation: usize,
        trace: &[u8; 16],
        parent: &[u8],
        end_ns: u64,
        spans: &mut Vec<ResourceSpans>,
    ) -> CallOutcome {
        let operation = &OPERATIONS[operation];
        let id: [u8; 8] = self.random.r#gen();
        let is_new = operation.service == "payment"
            && NanoTimestamp::from_ns(end_ns) >= self.incident.into();
        let (median_ms, error_ratio) = if is_new && operation.name == BROKEN {
            (operation.median_ms * BROKEN_SLOWER, BROKEN_ERROR_RATIO)
        } else {
            (operation.median_ms, operation.error_ratio)
        };
        let version = if is_new { "2.4.0" } else { "2.3.0" };
        let pod = self.random.gen_range(0..PODS);
        let is_sampled = operation.service == SAMPLED;
        // A sampler decides by the trace's id.
        let is_kept = !is_sampled || trace[15] >= 0x80;
        let span = |id: [u8; 8],
                    parent: &[u8],
                    name: &str,
                    end_ns: u64,
                    CallOutcome { duration_ns, failed }: CallOutcome| Span {
            trace_state: if is_sampled { ONE_IN_TWO } else { "" }.into(),
            trace_id: trace.to_vec(),
            span_id: id.to_vec(),
            parent_span_id: parent.to_vec(),
            name: name.into(),
            start_time_unix_nano: end_ns.saturating_sub(duration_ns),
            end_time_unix_nano: end_ns,
            status: failed
                .then(|| Status { code: ERROR, message: "random error of the demo".into() }),
            ..Span::default()
        };
        let mut duration_ns = self.own_time_ns(median_ms);
        let mut failed = self.random.gen_bool(error_ratio);
        let mut own = Vec::new();
        for &called in operation.calls {
            let callee = &OPERATIONS[called];
            let call_end_ns = end_ns.saturating_sub(duration_ns);
            let is_remote = callee.service != operation.service;
            let call_id = if is_remote { self.random.r#gen() } else { id };
            let mut outcome = self.call(called, trace, &call_id, call_end_ns, spans);
            if is_remote {
                outcome.duration_ns += NETWORK_NS;
                let attributes =
                    vec![text("server.address", &format!("{}.shop.internal", callee.service))];
                own.push(Span {
                    kind: CLIENT,
                    attributes,
                    ..span(call_id, &id, callee.name, call_end_ns, outcome)
                });
            }
            duration_ns += outcome.duration_ns;
            failed = failed || outcome.failed;
        }
        let (kind, attributes) = match operation.name.split_once(' ') {
            Some(("chat", model)) => (CLIENT, self.call_to_model(model, duration_ns, failed)),
            Some(("SELECT", _)) => {
                (CLIENT, vec![text("db.system.name", "postgresql"), text("db.namespace", "shop")])
            }
            _ if operation.name == BACKGROUND_JOB || operation.name == FRAUD_CHECK => {
                (INTERNAL, Vec::new())
            }
            _ => (SERVER, Vec::new()),
        };
        let outcome = CallOutcome { duration_ns, failed };
        own.push(Span { kind, attributes, ..span(id, parent, operation.name, end_ns, outcome) });
        if is_kept {
            spans.push(service_spans(operation.service, version, pod, own));
        }
        outcome
    }

    /// The attributes of a call to a language model, which writes about 100 tokens per second. Its
    /// failures are rate limits.
    fn call_to_model(&mut self, model: &str, duration_ns: u64, failed: bool) -> Vec<KeyValue> {
        let mut attributes = vec![
            text("gen_ai.operation.name", "chat"),
            text("gen_ai.provider.name", "demo"),
            text("gen_ai.request.model", model),
        ];
        if failed {
            attributes.push(text("error.type", "RateLimitError"));
            return attributes;
        }
        let wanted_output = duration_ns as f64 / 1e9 * self.random.gen_range(70.0..130.0);
        let output = (wanted_output as i64).min(MAX_OUTPUT_TOKENS);
        let tokens = [
            ("input", self.random.gen_range(1200..4000)),
            ("cache_read.input", 1024),
            ("output", output),
            ("reasoning.output", output / 4),
        ];
        attributes.extend(tokens.map(|(kind, count)| {
            attribute(&format!("gen_ai.usage.{kind}_tokens"), Value::IntValue(count))
        }));
        let finish_reason = if output == MAX_OUTPUT_TOKENS { "length" } else { "stop" };
        let first_token = Value::DoubleValue(duration_ns as f64 / 1e9 / 5.0);
        attributes.push(text("gen_ai.response.finish_reasons", finish_reason));
        attributes.push(attribute("gen_ai.response.time_to_first_chunk", first_token));
        attributes
    }

    /// A random duration with a log-normal distribution around the median. Some calls are much
    /// slower.
    fn own_time_ns(&mut self, median_ms: f64) -> u64 {
        // A normally distributed number, by the Box-Muller transform.
        let radius = (-2.0 * (1.0 - self.random.r#gen::<f64>()).ln()).sqrt();
        let normal = radius * (std::f64::consts::TAU * self.random.r#gen::<f64>()).cos();
        let slow = if self.random.gen_ratio(1, SLOW_ONE_IN) { 20.0 } else { 1.0 };
        (median_ms * 1e6 * slow * (0.5 * normal).exp()) as u64
    }
}

fn attribute(key: &str, value: Value) -> KeyValue {
    KeyValue {
        key: key.into(),
        value: Some(AnyValue { value: Some(value) }),
        ..KeyValue::default()
    }
}

fn text(key: &str, value: &str) -> KeyValue {
    attribute(key, Value::StringValue(value.into()))
}

fn service_spans(service: &str, version: &str, pod: u32, spans: Vec<Span>) -> ResourceSpans {
    let pod = format!("{service}-{}-{pod}", version.replace('.', ""));
    let attributes = vec![
        text("service.name", service),
        text("service.version", version),
        text("k8s.pod.name", &pod),
    ];
    let resource = Some(Resource { attributes, ..Resource::default() });
    let scope_spans = vec![ScopeSpans { spans, ..ScopeSpans::default() }];
    ResourceSpans { resource, scope_spans, ..ResourceSpans::default() }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    const END: Timestamp = NanoTimestamp::from_ns(1 << 60).to_timestamp();

    #[test]
    fn visits_reach_all_services_and_some_fail() {
        let mut shop = Shop { incident: Timestamp::EPOCH, ..Shop::new(7) };
        let visits: Vec<_> = (0..2000).flat_map(|_| shop.visit(END)).collect();
        let spans = || visits.iter().flat_map(|r| &r.scope_spans).flat_map(|s| &s.spans);
        let names: BTreeSet<_> = spans().map(|span| span.name.as_str()).collect();
        assert_eq!(names.len(), OPERATIONS.len());
        let services: BTreeSet<_> = OPERATIONS.iter().map(|operation| operation.service).collect();
        assert_eq!(services.len(), 11);
        assert!(spans().any(|span| span.status.is_some()));
        assert!(spans().all(|span| span.start_time_unix_nano < span.end_time_unix_nano));
    }

    #[test]
    fn same_seed_gives_the_same_visits() {
        let visits = |seed| {
            let mut shop = Shop::new(seed);
            (0..50).map(|_| shop.visit(END)).collect::<Vec<_>>()
        };
        assert_eq!(visits(3), visits(3));
        assert_ne!(visits(3), visits(4));
    }

    #[test]
    fn calls_refer_to_later_operations() {
        for (at, operation) in OPERATIONS.iter().enumerate() {
            assert!(operation.calls.iter().all(|called| *called > at), "{}", operation.name);
        }
    }
}
