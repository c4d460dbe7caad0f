//! A well-behaved client. It sends requests of 512 spans at a steady rate, and retries each until
//! it is acknowledged.
//!
//! Latency is from the moment at which a request was due until its ack, including rejected tries,
//! so an edge that is slow for one request is slow for those that queue up behind it as well.

use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use anyhow::Context;
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};
use tokio::sync::{mpsc, watch};
use tokio::task::JoinSet;
use tributary_test_client::Protocol;
use tributary_traffic::corner_cases::{Groups, Tally, draw_recent};

use crate::load::{Outcome, Ports, Request, Transport, Wire};

const SPANS: usize = 512;
/// The connections of the healthy client. Together they send 50 requests a second by gRPC and 10 by
/// HTTP.
const CONNECTIONS: [Transport; 6] = [
    Transport { protocol: Protocol::Grpc, gzip: false },
    Transport { protocol: Protocol::Grpc, gzip: false },
    Transport { protocol: Protocol::Grpc, gzip: true },
    Transport { protocol: Protocol::Grpc, gzip: false },
    Transport { protocol: Protocol::Grpc, gzip: false },
    Transport { protocol: Protocol::Http, gzip: false },
];
const EVERY: Duration = Duration::from_millis(100);
/// The backoff before a rejected request is retried.
const BACKOFF: Duration = Duration::from_millis(20);
/// The time for which outstanding requests are awaited after the end.
const PATIENCE: Duration = Duration::from_secs(30);

/// A request that was acked.
#[derive(Clone, Copy, Debug)]
pub(super) struct Acked {
    pub(super) due: Instant,
    pub(super) took: Duration,
    /// The number of earlier attempts that were rejected or got no response.
    pub(super) in_vain: u64,
}

/// The client's observations during the test.
#[derive(Debug, Default)]
pub(super) struct Seen {
    pub(super) acked: u64,
    pub(super) refused: u64,
    pub(super) unanswered: u64,
    pub(super) wrong: Vec<String>,
    pub(super) tally: Tally,
}

pub(super) struct Healthy {
    stop: watch::Sender<bool>,
    connections: JoinSet<Seen>,
    acked: mpsc::UnboundedReceiver<Acked>,
    /// For each connection, when its current request is due.
    at: Vec<watch::Receiver<Instant>>,
}

impl Healthy {
    pub(super) fn begin(ports: Ports, groups: &Groups, seed: u64) -> Healthy {
        let (stop, stopped) = watch::channel(false);
        // The channel can be unbounded: a sample is a few words, and a test has some thousands.
        let (tell, acked) = mpsc::unbounded_channel();
        let mut connections = JoinSet::new();
        let began = Instant::now();
        let mut due_times = Vec::new();
        for (number, transport) in (0..).zip(CONNECTIONS) {
            let first = began + EVERY * number as u32 / CONNECTIONS.len() as u32;
            let (tell_at, at) = watch::channel(first);
            due_times.push(at);
            let connection = Connection {
                transport,
                wire: Wire::new(ports),
                groups: groups.clone(),
                rng: StdRng::seed_from_u64(seed.wrapping_add(number)),
                tell: tell.clone(),
                at: tell_at,
                seen: Seen::default(),
            };
            connections.spawn(connection.run(first, stopped.clone()));
        }
        Healthy { stop, connections, acked, at: due_times }
    }

    /// Returns the requests that were acknowledged since the last call.
    pub(super) fn take(&mut self) -> Vec<Acked> {
        std::iter::from_fn(|| self.acked.try_recv().ok()).collect()
    }

    /// Like `take`, but first waits for all requests that were due by `then`. A request that is
    /// still outstanding after the timeout counts as acknowledged at that moment.
    pub(super) async fn acked_by(&mut self, then: Instant) -> Vec<Acked> {
        let give_up = Instant::now() + PATIENCE;
        let mut late = Vec::new();
        for at in &mut self.at {
            let reached = at.wait_for(|due| *due >= then);
            if tokio::time::timeout_at(give_up.into(), reached).await.is_err() {
                let first = *at.borrow();
                let due = (0..).map(|nth| first + EVERY * nth).take_while(|due| *due < then);
                late.extend(due.map(|due| Acked { due, took: due.elapsed(), in_vain: 0 }));
            }
        }
        let mut acked = self.take();
        acked.extend(late);
        acked
    }

    /// Ends once everything that was begun is acked.
    pub(super) async fn stop(mut self) -> anyhow::Result<Seen> {
        // This fails if all connections have already ended with an error.
        let _ = self.stop.send(true);
        let mut total = Seen::default();
        while let Some(seen) = self.connections.join_next().await {
            let seen = seen.context("a connection of the healthy client failed")?;
            total.acked += seen.acked;
            total.refused += seen.refused;
            total.unanswered += seen.unanswered;
            total.wrong.extend(seen.wrong);
            total.tally.merge(&seen.tally);
        }
        Ok(total)
    }
}

struct Connection {
    transport: Transport,
    wire: Wire,
    groups: Groups,
    rng: StdRng,
    tell: mpsc::UnboundedSender<Acked>,
    at: watch::Sender<Instant>,
    seen: Seen,
}

impl Connection {
    async fn run(mut self, mut due: Instant, stop: watch::Receiver<bool>) -> Seen {
        loop {
            // The request is built before it is due, so that building it is not part of its
            // latency.
            let request = self.draw();
            tokio::time::sleep_until(due.into()).await;
            if *stop.borrow() || !self.send(request, due, &stop).await {
                return self.seen;
            }
            due += EVERY;
            self.at.send_replace(due);
        }
    }

    fn draw(&mut self) -> Request {
        let now_ns = SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |now| now.as_nanos());
        let now_ns = u64::try_from(now_ns).unwrap_or(u64::MAX);
        Request::new(draw_recent(&self.groups, SPANS, now_ns, self.rng.r#gen()))
    }

    /// Sends the request until it is acknowledged. Returns false if it never was.
    async fn send(&mut self, request: Request, due: Instant, stop: &watch::Receiver<bool>) -> bool {
        let mut give_up = None;
        let mut in_vain = 0;
        loop {
            let last = match self.wire.send(self.transport, &request.body, &mut self.rng).await {
                Outcome::Acked { rejected: 0 } => {
                    self.seen.acked += 1;
                    request.add_to(&mut self.seen.tally);
                    // The receiver is gone if the test is over, but it has its measurements by
                    // then.
                    let _ = self.tell.send(Acked { due, took: due.elapsed(), in_vain });
                    return true;
                }
                Outcome::Acked { rejected } => {
                    self.seen.wrong.push(format!("{rejected} spans of a good request rejected"));
                    return false;
                }
                Outcome::Wrong(what) => {
                    self.seen.wrong.push(what);
                    return false;
                }
                Outcome::Refused(what) => {
                    self.seen.refused += 1;
                    what
                }
                Outcome::Unanswered(what) => {
                    self.seen.unanswered += 1;
                    what
                }
            };
            if *stop.borrow()
                && Instant::now() > *give_up.get_or_insert_with(|| Instant::now() + PATIENCE)
            {
                self.seen.wrong.push(format!("not acked {PATIENCE:?} after the end: {last}"));
                return false;
            }
            in_vain += 1;
            tokio::time::sleep(BACKOFF).await;
        }
    }
}
