//! Sends series to a target, until it has accepted or rejected each of them.
//!
//! Prometheus stores nothing of a request that has one bad series. So a rejected request is halved
//! again and again, until the good series have got through. Mimir stores the good series at once,
//! and then rejects or ignores their repetition, which changes nothing that it has. The response
//! does not always say which of the two has happened. So the halving has a budget, and a sample
//! counts as `unconfirmed` unless it is known whether the target has it.

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use tokio::time::{Instant, sleep};
use tracing::warn;
use tributary_model::SeriesId;
use tributary_prometheus::{SeriesPoints, encode_write_request};
use tributary_proto::{Backoff, Cause, Counter, Outcome};

use super::metrics::TargetMetrics;
use crate::cluster::remote_write_target::RemoteWriteTarget;

/// The most requests that rejections add to one chunk of time. One bad series among 2,000 takes 22.
const EXTRA_REQUESTS: usize = 1024;
/// If a target accepts no part of a request, and rejects this many for a new reason, it has stored
/// the good series, and is now rejecting their repetition.
const MAX_NEW_REASONS: usize = 32;
/// The most series that are remembered as rejected. Beyond it, all are forgotten.
const MAX_SUSPECTS: usize = 100_000;
const LOG_EVERY: Duration = Duration::from_secs(60);

pub(super) struct Sender {
    pub(super) target: RemoteWriteTarget,
    pub(super) metrics: Arc<TargetMetrics>,
    /// What is left of `EXTRA_REQUESTS`.
    budget: Mutex<usize>,
    /// The series whose last request was rejected. They are sent apart from the others, so that a
    /// series that stays bad does not have to be searched for again.
    suspects: Mutex<BTreeSet<SeriesId>>,
    logged: Mutex<Option<Instant>>,
}

/// What the target may already have of a request.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Known {
    Nothing,
    /// The same request was sent before.
    All,
    /// An earlier evaluator has sent some of the series. The request is halved without a budget,
    /// until the new series have got through without the known ones.
    Part,
}

impl Sender {
    pub(super) fn new(target: RemoteWriteTarget, metrics: Arc<TargetMetrics>) -> Self {
        let budget = Mutex::new(EXTRA_REQUESTS);
        Sender { target, metrics, budget, suspects: Mutex::default(), logged: Mutex::default() }
    }

    pub(super) fn begin_chunk(&self) {
        *self.budget.lock() = EXTRA_REQUESTS;
    }

    /// Sends series in one request, or in two if some of them were rejected the last time.
    pub(super) async fn send(&self, series: &[SeriesPoints], known: Known) {
        let is_suspect = |series: &SeriesPoints| {
            let suspects = self.suspects.lock();
            !suspects.is_empty() && suspects.contains(&self.id_of(series))
        };
        if !series.iter().any(is_suspect) {
            return self.deliver(series, known, 0).await;
        }
        let (suspects, others): (Vec<_>, Vec<_>) = series.iter().cloned().partition(is_suspect);
        if !others.is_empty() {
            self.deliver(&others, known, 0).await;
        }
        // Half of the budget is kept for finding series that have only now become bad.
        self.deliver(&suspects, known, EXTRA_REQUESTS / 2).await;
    }

    pub(super) fn report_failure(&self, reason: &str) {
        self.metrics.failures.add(1);
        self.log(&format!("its samples wait: {reason}"));
    }

    /// The largest parts are sent first, so that the budget saves as many samples as it can.
    /// `reserve` is the part of the budget that this request leaves to others.
    async fn deliver(&self, request: &[SeriesPoints], known: Known, reserve: usize) {
        let metrics = &self.metrics;
        let mut waiting = VecDeque::from([(request, known)]);
        let mut first_reason = None;
        let mut new_reasons = 0;
        let mut has_accepted = false;
        while let Some((part, mut known)) = waiting.pop_front() {
            let samples = count_samples(part);
            match self.exchange(part, &mut known).await {
                Outcome::Accepted { rejected: 0, .. } => {
                    has_accepted = true;
                    metrics.sent.add(samples);
                    self.clear_suspicion(part);
                }
                Outcome::Accepted { rejected, reason } => {
                    metrics.sent.add(samples.saturating_sub(rejected));
                    self.give_up(&metrics.rejected, rejected.min(samples), known, &reason);
                }
                Outcome::TooLarge { .. } if part.len() > 1 => waiting.extend(halves(part, known)),
                Outcome::TooLarge { reason } => {
                    self.give_up(&metrics.rejected, samples, Known::Nothing, &reason);
                }
                Outcome::Rejected { reason } => {
                    let is_new_reason =
                        *first_reason.get_or_insert_with(|| reason.clone()) != reason;
                    new_reasons += usize::from(is_new_reason);
                    let may_help = has_accepted || new_reasons < MAX_NEW_REASONS;
                    if part.len() > 1 && (known == Known::Part || may_help && self.spend(reserve)) {
                        waiting.extend(halves(part, known));
                        continue;
                    }
                    if known == Known::Nothing {
                        self.suspect(part);
                    }
                    let is_certain = part.len() == 1 && !is_new_reason;
                    let counter = if is_certain { &metrics.rejected } else { &metrics.unconfirmed };
                    self.give_up(counter, samples, known, first_reason.as_ref().unwrap_or(&reason));
                }
                Outcome::Unavailable { .. } => unreachable!("such a request is repeated"),
            }
        }
    }

    /// Repeats a request while the target is unavailable.
    async fn exchange(&self, series: &[SeriesPoints], known: &mut Known) -> Outcome {
        let body = Bytes::from(encode_write_request(series, self.target.version));
        let mut backoff = Backoff::outgoing();
        loop {
            let outcome = self.target.client.send(body.clone(), count_samples(series)).await;
            let Outcome::Unavailable { cause, retry_after, .. } = outcome else { return outcome };
            self.report_failure(&outcome.log_text());
            if *known == Known::Nothing && matches!(cause, Cause::Connection | Cause::Busy) {
                *known = Known::All;
            }
            sleep(backoff.next_delay_after(retry_after)).await;
        }
    }

    /// Takes the requests for two halves from the budget. Returns false if it lacks them.
    fn spend(&self, reserve: usize) -> bool {
        let mut budget = self.budget.lock();
        let has_room = *budget >= reserve + 2;
        if has_room {
            *budget -= 2;
        }
        has_room
    }

    /// Counts samples that are not sent again, as repeated if the target may have had them.
    fn give_up(&self, counter: &Counter, samples: u64, known: Known, reason: &str) {
        if known == Known::Nothing {
            counter.add(samples);
            self.log(&format!("samples are dropped, because {reason}"));
        } else {
            self.metrics.repeated.add(samples);
            self.log(&format!("it rejects samples that it may have got before: {reason}"));
        }
    }

    fn suspect(&self, series: &[SeriesPoints]) {
        let mut suspects = self.suspects.lock();
        if suspects.len() + series.len() > MAX_SUSPECTS {
            suspects.clear();
        }
        suspects.extend(series.iter().map(|series| self.id_of(series)));
    }

    fn clear_suspicion(&self, series: &[SeriesPoints]) {
        let mut suspects = self.suspects.lock();
        if !suspects.is_empty() {
            for series in series {
                suspects.remove(&self.id_of(series));
            }
        }
    }

    fn id_of(&self, (labels, _): &SeriesPoints) -> SeriesId {
        SeriesId::of(&self.target.tenant, labels)
    }

    fn log(&self, problem: &str) {
        let mut logged = self.logged.lock();
        if logged.is_none_or(|at| at.elapsed() >= LOG_EVERY) {
            *logged = Some(Instant::now());
            warn!(
                target_name = self.target.name,
                "remote write to a target has a problem: {problem}"
            );
        }
    }
}

fn count_samples(series: &[SeriesPoints]) -> u64 {
    series.iter().map(|(_, points)| points.len() as u64).sum()
}

fn halves(series: &[SeriesPoints], known: Known) -> [(&[SeriesPoints], Known); 2] {
    let (first, second) = series.split_at(series.len() / 2);
    [(first, known), (second, known)]
}

#[cfg(test)]
#[path = "sender_test.rs"]
mod tests;
