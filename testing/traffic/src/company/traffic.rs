//! Draws the spans of each second.
//!
//! Services and operations follow Zipf's law, so most label sets have a span in only a few windows.
//! Each service calls three others, one of them at the addresses of its pods. Such a call has a
//! server span in the callee, from which the service map learns whose address it is.

use super::parameters::Company;
use super::span::{Instance, Peer, Role, Span};
use crate::Rng;

const SERVICE_EXPONENT: f64 = 0.8;
const OPERATION_EXPONENT: f64 = 1.0;
/// One in this number of operations is a call to another service.
const OPERATIONS_PER_CALL: u32 = 4;
const CALLEES: u32 = 3;
const SPANS_PER_FAILURE: usize = 200;
/// The standard deviation of the natural logarithm of an operation's durations.
const DURATION_SPREAD: f64 = 0.6;
const SECOND_NS: u64 = 1_000_000_000;

pub struct Traffic {
    pub company: Company,
    services: Zipf,
    operations: Zipf,
}

/// A Zipf distribution, stored as the cumulative weights of its ranks.
struct Zipf(Vec<f64>);

impl Traffic {
    pub fn new(company: Company) -> Self {
        Traffic {
            company,
            services: Zipf::new(company.services, SERVICE_EXPONENT),
            operations: Zipf::new(company.operations, OPERATION_EXPONENT),
        }
    }

    /// Draws the spans that end within this second since 1970. There are exactly
    /// `spans_per_second`.
    pub fn spans(&self, second: u32) -> Vec<Span> {
        let mut rng = Rng::scattered(second.into());
        let wanted = self.company.spans_per_second as usize;
        let mut spans = Vec::with_capacity(wanted);
        while spans.len() < wanted {
            let service = self.services.draw(&mut rng);
            let operation = self.operations.draw(&mut rng);
            let span = self.server_span(&mut rng, second, service, operation);
            if !is_call(operation) {
                spans.push(span);
                continue;
            }
            let nth = operation / OPERATIONS_PER_CALL % CALLEES;
            let callee = (service * CALLEES + 1 + nth) % self.company.services;
            let call = Span { parent_id: Some(span_id(&mut rng)), ..span };
            if self.company.without_addresses || !(service + nth).is_multiple_of(CALLEES) {
                spans.push(Span { role: Role::Client(Peer::Service(callee)), ..call });
            } else if spans.len() + 2 <= wanted {
                let served = self.span_of_callee(&mut rng, second, callee, &call);
                let peer = Peer::Pod(served.instance);
                spans.extend([Span { role: Role::Client(peer), ..call }, served]);
            }
        }
        spans
    }

    fn span_of_callee(&self, rng: &mut Rng, second: u32, callee: u32, call: &Span) -> Span {
        let mut operation = self.operations.draw(rng);
        while is_call(operation) {
            operation = self.operations.draw(rng);
        }
        Span {
            end_ns: call.end_ns,
            trace_id: call.trace_id,
            parent_id: Some(call.id),
            ..self.server_span(rng, second, callee, operation)
        }
    }

    /// Draws a server span that begins a trace.
    fn server_span(&self, rng: &mut Rng, second: u32, service: u32, operation: u32) -> Span {
        // The medians of the operations lie between 2.7 and 365 ms.
        let log_median_ms = 1.0 + f64::from((service * 31 + operation * 17) % 50) / 10.0;
        let duration_ms = (log_median_ms + DURATION_SPREAD * rng.normal()).exp();
        let version = self.company.version(service, second);
        let pod = rng.below(self.company.pods as usize) as u32;
        Span {
            instance: Instance { service, version, pod },
            operation,
            role: Role::Server,
            has_failed: rng.one_in(SPANS_PER_FAILURE),
            end_ns: u64::from(second) * SECOND_NS + 1 + rng.below(SECOND_NS as usize - 1) as u64,
            duration_ns: (duration_ms * 1e6) as u64,
            trace_id: ((u128::from(rng.next_u64()) << 64) | u128::from(second)).to_be_bytes(),
            id: span_id(rng),
            parent_id: None,
        }
    }
}

impl Zipf {
    fn new(ranks: u32, exponent: f64) -> Self {
        let mut sum = 0.0;
        let mut cumulative = Vec::with_capacity(ranks as usize);
        for rank in 1..=ranks {
            sum += f64::from(rank).powf(-exponent);
            cumulative.push(sum);
        }
        Zipf(cumulative)
    }

    fn draw(&self, rng: &mut Rng) -> u32 {
        let drawn = rng.unit() * self.0[self.0.len() - 1];
        self.0.partition_point(|sum| *sum < drawn) as u32
    }
}

fn is_call(operation: u32) -> bool {
    operation % OPERATIONS_PER_CALL == OPERATIONS_PER_CALL - 1
}

/// Draws a span id. It is never all zeros, which would be invalid.
fn span_id(rng: &mut Rng) -> [u8; 8] {
    rng.next_u64().max(1).to_be_bytes()
}

#[cfg(test)]
mod tests {
    use std::collections::HashMap;

    use super::*;

    const COMPANY: Company = Company {
        services: 500,
        operations: 60,
        pods: 6,
        spans_per_second: 1000,
        regions: 2,
        without_addresses: false,
    };
    const START: u32 = 1_800_000_000;

    #[test]
    fn every_second_has_exactly_its_number_of_spans_and_always_the_same_ones() {
        let traffic = Traffic::new(COMPANY);
        for second in START..START + 100 {
            let spans = traffic.spans(second);
            assert_eq!(spans.len(), 1000);
            assert!(spans.iter().all(|span| span.end_ns / SECOND_NS == u64::from(second)));
        }
        assert_eq!(traffic.spans(START), Traffic::new(COMPANY).spans(START));
    }

    #[test]
    fn a_third_of_the_calls_go_to_the_address_of_the_pod_that_serves_them() {
        let traffic = Traffic::new(COMPANY);
        let spans: Vec<_> = (START..START + 60).flat_map(|second| traffic.spans(second)).collect();
        let servers = spans.iter().filter(|span| span.role == Role::Server);
        let served_by: HashMap<_, _> = servers
            .filter_map(|span| Some(((span.trace_id, span.parent_id?), span.instance)))
            .collect();
        let mut to_addresses = 0;
        for span in &spans {
            if let Role::Client(Peer::Pod(pod)) = span.role {
                assert_eq!(served_by[&(span.trace_id, span.id)], pod);
                to_addresses += 1;
            }
        }
        let calls = spans.iter().filter(|span| span.role != Role::Server).count();
        let share = f64::from(to_addresses) / calls as f64;
        assert!((0.31..0.36).contains(&share), "{share}");
    }
}
