//! One client: it makes requests and sends each until it is acked, through every restart.
//!
//! ```text
//!            ┌──────────────── unanswered, refused, hung up on ────────────────┐
//!            ▼                                                                 │
//!  draw ─▶ waiting ─▶ sent ─ once ─ hung up on ─ twice at a time ─▶ answered? ─┘
//!                                                                      │ acked
//!                                        tally, once ◀─────────────────┤
//!                                        recent, now and then again ◀──┘
//! ```

use std::collections::VecDeque;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};
use tokio::sync::watch;
use tributary_traffic::corner_cases::{self, Groups, Tally};

use super::request::Request;
use super::wire::{Outcome, Ports, Transport, Wire};

/// The number of acked requests that a client keeps in order to send them again, as if their
/// response had been lost.
const RECENT: usize = 64;
/// A request that is sent again later than this may count twice: the product recognizes repeats for
/// 10 minutes.
const DEDUP_LIMIT: Duration = Duration::from_secs(9 * 60);
/// The age up to which an acked request may be sent again.
const AGAIN_LIMIT: Duration = Duration::from_secs(5 * 60);
/// The number of unacknowledged requests at which a client stops drawing new ones.
const MAX_WAITING: usize = 20;
const KEPT_WRONGS: usize = 20;

/// What a client saw, in numbers.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Seen {
    pub(crate) acked: u64,
    pub(crate) tries: u64,
    pub(crate) refused: u64,
    pub(crate) unanswered: u64,
    pub(crate) hung_up: u64,
    pub(crate) twice: u64,
    pub(crate) again: u64,
    pub(crate) partly_rejected: u64,
    /// Requests acked after at least one try without an answer.
    pub(crate) acked_after_unanswered: u64,
}

impl Seen {
    pub(crate) fn add(&mut self, other: &Seen) {
        self.acked += other.acked;
        self.tries += other.tries;
        self.refused += other.refused;
        self.unanswered += other.unanswered;
        self.hung_up += other.hung_up;
        self.twice += other.twice;
        self.again += other.again;
        self.partly_rejected += other.partly_rejected;
        self.acked_after_unanswered += other.acked_after_unanswered;
    }
}

pub(super) struct Client {
    rng: StdRng,
    groups: Groups,
    test_began_ns: u64,
    waiting: VecDeque<Request>,
    recent: VecDeque<Request>,
    /// Every acked request, once.
    pub(super) acked: Tally,
    pub(super) seen: Seen,
    pub(super) wrong: Vec<String>,
}

impl Client {
    pub(super) fn new(seed: u64, groups: Groups, test_began_ns: u64) -> Self {
        Client {
            rng: StdRng::seed_from_u64(seed),
            groups,
            test_began_ns,
            waiting: VecDeque::new(),
            recent: VecDeque::new(),
            acked: Tally::default(),
            seen: Seen::default(),
            wrong: Vec::new(),
        }
    }

    pub(super) fn waiting(&self) -> usize {
        self.waiting.len()
    }

    /// Sends in all manners until it is told to stop.
    pub(super) async fn load(&mut self, ports: Ports, mut stop: watch::Receiver<bool>) {
        let wires = [Wire::new(ports), Wire::new(ports)];
        while !*stop.borrow_and_update() {
            let request = match self.waiting.pop_front() {
                Some(request) if self.waiting.len() >= MAX_WAITING || self.rng.gen_bool(0.5) => {
                    request
                }
                earlier => {
                    self.waiting.extend(earlier);
                    self.draw()
                }
            };
            let went_well = match self.rng.gen_range(0..20) {
                0..=2 => self.hang_up_on(&wires[0], request).await,
                3..=5 => self.send_twice(&wires, request).await,
                6..=7 => {
                    self.send_again(&wires[0]).await;
                    self.send(&wires[0], request).await
                }
                _ => self.send(&wires[0], request).await,
            };
            if !went_well {
                // Back off, as a client should; a stop is heard at once.
                let pause = Duration::from_millis(self.rng.gen_range(2..40));
                let _ = tokio::time::timeout(pause, stop.changed()).await;
            }
        }
    }

    /// Sends each waiting request once, in the plain manner.
    pub(super) async fn retry(&mut self, ports: Ports) {
        let wire = Wire::new(ports);
        for _ in 0..self.waiting.len() {
            if let Some(request) = self.waiting.pop_front() {
                self.send(&wire, request).await;
            }
        }
    }

    /// Retries the waiting requests until all are acked. Those that are left at `until` count as a
    /// failure.
    pub(super) async fn drain(&mut self, ports: Ports, until: Instant) {
        while !self.waiting.is_empty() && Instant::now() < until {
            self.retry(ports).await;
            if !self.waiting.is_empty() {
                tokio::time::sleep(Duration::from_millis(50)).await;
            }
        }
        let left = self.waiting.len();
        if left > 0 {
            self.note_wrong(format!("{left} requests are not acked, however often they are sent"));
        }
    }

    fn draw(&mut self) -> Request {
        let now_ns = SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |now| now.as_nanos());
        let now_ns = u64::try_from(now_ns).unwrap_or(u64::MAX);
        let drawn = corner_cases::draw(&self.groups, self.test_began_ns, now_ns, self.rng.r#gen());
        Request::new(drawn)
    }

    async fn send(&mut self, wire: &Wire, mut request: Request) -> bool {
        self.note_try(&mut request);
        let transport = Transport::draw(&mut self.rng);
        let outcome = wire.send(transport, &request.body, &mut self.rng).await;
        self.record_outcome(request, outcome)
    }

    /// Sends a request, and drops the call after a random time unless it has a response by then.
    async fn hang_up_on(&mut self, wire: &Wire, mut request: Request) -> bool {
        self.note_try(&mut request);
        let transport = Transport::draw(&mut self.rng);
        let patience = Duration::from_micros(10f64.powf(self.rng.gen_range(1.5..4.3)) as u64);
        let sending = wire.send(transport, &request.body, &mut self.rng);
        let outcome = match tokio::time::timeout(patience, sending).await {
            Ok(outcome) => outcome,
            Err(_) => {
                self.seen.hung_up += 1;
                request.unanswered += 1;
                self.waiting.push_back(request);
                return true;
            }
        };
        self.record_outcome(request, outcome)
    }

    /// Sends a request on two connections at the same time.
    async fn send_twice(&mut self, wires: &[Wire; 2], mut request: Request) -> bool {
        self.seen.twice += 1;
        self.note_try(&mut request);
        self.note_try(&mut request);
        let transports = [Transport::draw(&mut self.rng), Transport::draw(&mut self.rng)];
        let mut other_rng = StdRng::seed_from_u64(self.rng.r#gen());
        let [first, second] = wires;
        let (first_outcome, second_outcome) = tokio::join!(
            first.send(transports[0], &request.body, &mut self.rng),
            second.send(transports[1], &request.body, &mut other_rng),
        );
        let is_acked = |outcome: &Outcome| matches!(outcome, Outcome::Acked { .. });
        let (best, other) = if is_acked(&first_outcome) {
            (first_outcome, second_outcome)
        } else {
            (second_outcome, first_outcome)
        };
        self.check(&request, &other);
        self.record_outcome(request, best)
    }

    /// Sends a recently acked request again, as if its response had been lost.
    async fn send_again(&mut self, wire: &Wire) {
        while let Some(sent) = self.recent.front().and_then(|request| request.first_sent)
            && sent.elapsed() > AGAIN_LIMIT
        {
            self.recent.pop_front();
        }
        if self.recent.is_empty() {
            return;
        }
        let at = self.rng.gen_range(0..self.recent.len());
        let Some(mut request) = self.recent.remove(at) else { return };
        self.seen.again += 1;
        self.note_try(&mut request);
        let transport = Transport::draw(&mut self.rng);
        let outcome = wire.send(transport, &request.body, &mut self.rng).await;
        self.check(&request, &outcome);
    }

    fn note_try(&mut self, request: &mut Request) {
        let first_sent = *request.first_sent.get_or_insert_with(Instant::now);
        if first_sent.elapsed() > DEDUP_LIMIT {
            self.note_wrong(format!(
                "a request first sent {:?} ago is still not acked: the product recognizes repeats \
                 for 10 minutes only, so this run says nothing more",
                first_sent.elapsed()
            ));
        }
        self.seen.tries += 1;
    }

    /// Records how a try ended. Returns whether the request was acked.
    fn record_outcome(&mut self, mut request: Request, outcome: Outcome) -> bool {
        self.check(&request, &outcome);
        match outcome {
            Outcome::Acked { .. } => {
                self.seen.acked += 1;
                self.seen.partly_rejected += u64::from(request.rejected > 0);
                self.seen.acked_after_unanswered += u64::from(request.unanswered > 0);
                request.add_to(&mut self.acked);
                self.recent.push_back(request);
                if self.recent.len() > RECENT {
                    self.recent.pop_front();
                }
                return true;
            }
            Outcome::Refused(_) => self.seen.refused += 1,
            Outcome::Unanswered(_) | Outcome::Wrong(_) => {
                self.seen.unanswered += 1;
                request.unanswered += 1;
            }
        }
        self.waiting.push_back(request);
        false
    }

    fn check(&mut self, request: &Request, outcome: &Outcome) {
        match outcome {
            Outcome::Acked { rejected } if *rejected != request.rejected => {
                let expected = request.rejected;
                let tries = request.unanswered;
                self.note_wrong(format!(
                    "{rejected} spans rejected, {expected} expected, after {tries} tries without an \
                     answer"
                ));
            }
            Outcome::Wrong(what) => self.note_wrong(what.clone()),
            _ => {}
        }
    }

    fn note_wrong(&mut self, what: String) {
        if self.wrong.len() < KEPT_WRONGS {
            self.wrong.push(what);
        }
    }
}
