//! Spans with new names, each of which makes a new group.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use opentelemetry_proto::tonic::trace::v1::Span;
use tokio::task::JoinSet;
use tokio::time::MissedTickBehavior;
use tributary_test_client::{Body, Protocol, Status};
use tributary_traffic::otlp::{encode_traces, span, without_resource};

use super::responses::KindResponses;
use crate::load::{Ports, Wire};

const SENDERS: u32 = 8;
const SPANS: u64 = 1000;
pub(super) const SENT: &str = "new groups sent";
/// The backoff after a rejection. Lost time is made up for, so that a round sends the requested
/// number of groups.
const REJECTED_BACKOFF: Duration = Duration::from_millis(50);

/// Starts senders that together send `rate` new groups a second.
pub(super) fn join(
    ports: Ports,
    rate: u64,
    next: &Arc<AtomicU64>,
    responses: &KindResponses,
    crowd: &mut JoinSet<()>,
) {
    let every = Duration::from_secs_f64((SPANS * u64::from(SENDERS)) as f64 / rate.max(1) as f64);
    for number in 0..SENDERS {
        let next = next.clone();
        let responses = responses.clone();
        crowd.spawn(async move {
            tokio::time::sleep(every * number / SENDERS).await;
            send(ports, every, &next, &responses).await;
        });
    }
}

async fn send(ports: Ports, every: Duration, next: &AtomicU64, responses: &KindResponses) {
    let wire = Wire::new(ports);
    let mut due = tokio::time::interval(every);
    due.set_missed_tick_behavior(MissedTickBehavior::Burst);
    loop {
        due.tick().await;
        let first = next.fetch_add(SPANS, Relaxed);
        responses.add(SENT, SPANS);
        let status = responses.export(wire.channel(Protocol::Grpc), &body(first)).await;
        if status == Some(Status::GRPC_OK) {
            responses.add("new groups taken", SPANS);
        } else {
            tokio::time::sleep(REJECTED_BACKOFF).await;
        }
    }
}

fn body(first: u64) -> Body {
    let now_ns = SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |now| now.as_nanos());
    let now_ns = u64::try_from(now_ns).unwrap_or(u64::MAX);
    let spans = (first..first + SPANS).map(|number| {
        let name = format!("GET /orders/{number:010}/items");
        Span { kind: 2, ..span(&name, now_ns - 1_000_000, now_ns) }
    });
    Body::new(&encode_traces([without_resource(spans)]), None)
}
