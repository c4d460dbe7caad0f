//! Makes requests of a shape, one after the other.

use std::f64::consts::E;

use tributary_oracle::Tally;

use super::catalogue::{Catalogue, Group, GroupIndex, Operation, Status};
use super::deck::Deck;
use super::pairs::Pairs;
use super::piece::Piece;
use super::request::{Mark, Request};
use super::shape::{BadShape, FAILS_ONE_IN, Shape};
use crate::Rng;

pub struct Generator {
    shape: Shape,
    catalogue: Catalogue,
    rng: Rng,
    /// The deck from which the next resource is drawn: a service and one of its instances.
    resources: Deck,
    /// For each service, the deck from which its next operation and outcome are drawn.
    operations: Vec<Deck>,
    pairs: Pairs,
    scratch: Scratch,
}

/// Reusable buffers for the nested messages of a request, outermost first. Each message is written
/// separately: see [`Piece`].
#[derive(Default)]
struct Scratch {
    request: Piece,
    resource_spans: Piece,
    resource: Piece,
    scope_spans: Piece,
    scope: Piece,
    span: Piece,
    part: Piece,
}

/// Requests with unique bytes, and the counts that they must produce.
pub struct Batch {
    pub bodies: Vec<Vec<u8>>,
    pub tally: Tally<GroupIndex>,
    pub catalogue: Catalogue,
}

/// The length of the period in which the spans of a request end. It ends at the time with which the
/// request is stamped.
const ENDS_WITHIN_NS: usize = 1_000_000_000;
const LONGEST_NS: f64 = 60e9;
const SPANS_A_TRACE: usize = 4;
const SCOPES: [(&str, &str); 2] = [("http.server", "2.11.0"), ("http.client", "2.11.0")];

impl Generator {
    pub fn new(shape: Shape, seed: u64) -> Result<Self, BadShape> {
        shape.check()?;
        let cards = if shape.outcomes == 2 { FAILS_ONE_IN } else { 1 };
        Ok(Generator {
            catalogue: Catalogue::new(&shape, seed),
            rng: Rng::new(seed),
            resources: Deck::new(shape.services * shape.instances),
            operations: (0..shape.services).map(|_| Deck::new(shape.names * cards)).collect(),
            pairs: Pairs::default(),
            scratch: Scratch::default(),
            shape,
        })
    }

    pub fn shape(&self) -> &Shape {
        &self.shape
    }

    pub fn catalogue(&self) -> &Catalogue {
        &self.catalogue
    }

    /// Generates the next request. Its ids and times are zero until it is stamped.
    pub fn request(&mut self) -> Request {
        self.scratch.request.clear();
        let mut left = self.shape.spans;
        while left > 0 {
            let spans = left.min(self.shape.spans_per_resource);
            self.resource_spans(spans);
            left -= spans;
        }
        Request::new(&self.scratch.request.bytes, &self.scratch.request.marks)
    }

    fn resource_spans(&mut self, spans: usize) {
        let drawn = self.resources.draw(&mut self.rng);
        let service = drawn / self.shape.instances;
        let instance = drawn % self.shape.instances;
        let Scratch { resource_spans, resource, .. } = &mut self.scratch;
        resource.clear();
        let Some(entry) = self.catalogue.services.get(service) else { return };
        let pod = format!("{}-5c9d7f6b4-{:05x}", entry.name, service * 4099 + instance);
        resource.pair(1, "service.name", &entry.name);
        resource.pair(1, "service.version", "1.4.2");
        resource.pair(1, "service.instance.id", &format!("{}.{instance}", entry.name));
        resource.pair(1, "deployment.environment.name", entry.environment);
        resource.pair(1, "k8s.pod.name", &pod);
        resource.pair(1, "telemetry.sdk.language", "go");
        resource_spans.clear();
        resource_spans.put(1, resource);
        // A server's instrumentation and its client's: two scopes, where there are spans for both.
        let second = if spans >= 16 { spans / 4 } else { 0 };
        for ((name, version), spans) in SCOPES.into_iter().zip([spans - second, second]) {
            if spans > 0 {
                self.scope_spans(service, name, version, spans);
            }
        }
        let Scratch { request, resource_spans, .. } = &mut self.scratch;
        resource_spans.text(3, "https://opentelemetry.io/schemas/1.26.0");
        request.put(1, resource_spans);
    }

    fn scope_spans(&mut self, service: usize, name: &str, version: &str, spans: usize) {
        let Scratch { scope_spans, scope, .. } = &mut self.scratch;
        scope.clear();
        scope.text(1, name);
        scope.text(2, version);
        scope_spans.clear();
        scope_spans.put(1, scope);
        for nth in 0..spans {
            self.span(service, nth.is_multiple_of(SPANS_A_TRACE));
        }
        let Scratch { resource_spans, scope_spans, .. } = &mut self.scratch;
        resource_spans.put(2, scope_spans);
    }

    fn span(&mut self, service: usize, begins_trace: bool) {
        let rng = &mut self.rng;
        let card = self.operations[service].draw(rng);
        let number = card % self.shape.names;
        let turn = card / self.shape.names;
        let operation = &self.catalogue.services[service].operations[number];
        let index = self.catalogue.outcome(operation, turn == FAILS_ONE_IN - 1);
        let group = self.catalogue.group(index);
        let mut mark = Mark {
            begins_trace,
            group: index.0,
            duration_ns: duration_ns(operation, rng),
            before_ns: rng.below(ENDS_WITHIN_NS) as u64,
            ..Mark::default()
        };
        let Scratch { scope_spans, span, part, .. } = &mut self.scratch;
        span.clear();
        mark.trace_id = span.reserve_bytes(1, 16);
        mark.span_id = span.reserve_bytes(2, 8);
        // One in eight is a root; the others were called by a span, here or elsewhere.
        if !(begins_trace && rng.one_in(2)) {
            mark.parent_id = span.reserve_bytes(4, 8);
        }
        span.text(5, &group.name);
        span.varint(6, group.kind as u64);
        mark.start = span.reserve64(7);
        mark.end = span.reserve64(8);
        self.pairs.write(span, group, &self.shape, rng);
        if group.status == Status::Error || rng.one_in(32) {
            mark.event_time = event(span, part, group);
        }
        if rng.one_in(32) {
            link(span, part, &mut mark);
        }
        if group.status == Status::Error {
            part.clear();
            part.text(2, "upstream failed");
            part.varint(3, Status::Error as u64);
            span.put(15, part);
        }
        // Flags: the trace is sampled, and whether the parent is remote is known.
        span.fixed32(16, 0x101);
        span.marks.push(mark);
        scope_spans.put(2, span);
    }
}

fn event(span: &mut Piece, part: &mut Piece, group: &Group) -> u32 {
    part.clear();
    let time = part.reserve64(1);
    if group.status == Status::Error {
        part.text(2, "exception");
        part.pair(3, "exception.type", "TimeoutError");
        part.pair(3, "exception.message", "no answer within 2 s");
    } else {
        part.text(2, "message");
    }
    span.put(11, part);
    (span.bytes.len() - part.bytes.len()) as u32 + time
}

/// Appends a link to the span, and records the offsets of its two ids in `mark`.
fn link(span: &mut Piece, part: &mut Piece, mark: &mut Mark) {
    part.clear();
    let trace_id = part.reserve_bytes(1, 16);
    let span_id = part.reserve_bytes(2, 8);
    span.put(13, part);
    let base = (span.bytes.len() - part.bytes.len()) as u32;
    mark.link = base + trace_id;
    mark.link_span = base + span_id;
}

/// Draws a duration from a log-normal distribution.
fn duration_ns(operation: &Operation, rng: &mut Rng) -> u64 {
    let ln = operation.mean_ln_ns + operation.deviation_ln * rng.normal();
    E.powf(ln).min(LONGEST_NS) as u64
}

/// Generates `count` stamped requests, with their expected counts. The spans of the first end up to
/// `end_ns`, and those of each further one `step_ns` later.
pub fn requests(
    shape: &Shape,
    seed: u64,
    count: usize,
    end_ns: u64,
    step_ns: u64,
) -> Result<Batch, BadShape> {
    let mut generator = Generator::new(shape.clone(), seed)?;
    let mut tally = Tally::default();
    let mut bodies = Vec::with_capacity(count);
    for (number, end_ns) in (0..count as u64).map(|n| (n, end_ns + n * step_ns)) {
        let mut request = generator.request();
        request.stamp(seed.wrapping_add(number), end_ns);
        request.add_to(&mut tally, end_ns);
        bodies.push(request.body().to_vec());
    }
    Ok(Batch { bodies, tally, catalogue: generator.catalogue })
}

#[cfg(test)]
#[path = "generator_test.rs"]
mod tests;
