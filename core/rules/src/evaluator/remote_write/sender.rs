//! Sends series to a target, until it has accepted or rejected each of them.
//!
//! Prometheus stores nothing of a request that has one bad series. So a rejected request is halved
//! again and again, until the good series have got through. Mimir stores the good series at once,
//! and then rejects or ignores their repetition, which changes nothing that it has. The response
//! does not always say which of the two has happened. So the halving has a budget, and a sample
//! counts as `unconfirmed` unless it is known whether the target has it.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::future::join_all;
use parking_lot::Mutex;
use tokio::time::{Instant, sleep};
use tracing::warn;
use tributary_model::Tenant;
use tributary_prometheus::{SeriesPoints, encode_write_request};
use tributary_runtime::{Backoff, Cause, Counter, Outcome};

use super::metrics::TargetMetrics;
use super::suspects::{Partition, Suspects};
use crate::cluster::remote_write_target::RemoteWriteTarget;

/// The budget of extra requests, for each time range that is sent, for halving rejected requests
/// until their bad series are isolated. Finding one bad series among 2,000 takes 22.
const EXTRA_REQUESTS: usize = 1024;
/// The number of rejections with a different reason than the first after which a rejected request
/// is no longer halved, if no part of it was accepted. Such a target has stored the good series at
/// the first attempt, and is now rejecting them as duplicates.
const MAX_NEW_REASONS: usize = 32;
/// The budget of extra requests for halving a rejected request that the target may have received
/// before. It is separate from `EXTRA_REQUESTS`, since a target that already has the samples
/// rejects every part.
const REPETITION_REQUESTS: usize = 32;
const LOG_EVERY: Duration = Duration::from_secs(60);

pub(super) struct Sender {
    pub(super) target: RemoteWriteTarget,
    tenant: Tenant,
    pub(super) metrics: Arc<TargetMetrics>,
    /// The number of extra requests that may still be spent on halving rejected requests in the
    /// current time range. It starts at `EXTRA_REQUESTS`.
    budget: Mutex<usize>,
    suspects: Mutex<Suspects>,
    logged: Mutex<Option<Instant>>,
}

/// What the target may already have of a request.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Known {
    Nothing,
    /// The target may have all samples, since an identical request was sent before.
    All,
    /// The target may have some of the series from an earlier attempt, such as that of an earlier
    /// evaluator. If the request is rejected, it is halved without a budget, until the new series
    /// have got through without the known ones.
    Part,
}

/// The order in which the halves of a rejected remote write request are retried, to isolate the
/// series that the target rejects.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Search {
    /// The largest parts are sent first, so that the budget saves as many samples as it can.
    BreadthFirst,
    /// The smallest parts are sent first, so that some bad series are isolated in each time range,
    /// however many there are. Half of the budget of requests is left for series that have only now
    /// become bad.
    DepthFirst,
    /// The request is not halved.
    None,
}

impl Sender {
    pub(super) fn new(
        target: RemoteWriteTarget,
        tenant: Tenant,
        metrics: Arc<TargetMetrics>,
    ) -> Self {
        let budget = Mutex::new(EXTRA_REQUESTS);
        let suspects = Mutex::new(Suspects::new(tenant.clone()));
        Sender { target, tenant, metrics, budget, suspects, logged: Mutex::default() }
    }

    pub(super) fn begin_chunk(&self) {
        *self.budget.lock() = EXTRA_REQUESTS;
        self.suspects.lock().choose_probes();
    }

    /// Sends series in one request, or in several if some of them were rejected the last time.
    pub(super) async fn send(&self, series: &[SeriesPoints], known: Known) {
        let partition = self.suspects.lock().partition(series);
        let Some(Partition { good, unconfirmed, bad, probes }) = partition else {
            self.deliver(series, known, Search::BreadthFirst).await;
            return;
        };
        self.deliver(&good, known, Search::BreadthFirst).await;
        self.deliver(&unconfirmed, known, Search::DepthFirst).await;
        let mut search = Search::None;
        for probe in probes.chunks(1) {
            if self.deliver(probe, known, Search::None).await {
                // Other bad series have probably recovered too.
                search = Search::DepthFirst;
            }
        }
        self.deliver(&bad, known, search).await;
    }

    /// Sends requests with samples that are older than others which the target has. Many targets reject
    /// all of those, so that is no failure, and the requests are not halved for it. Returns false if the
    /// target is unavailable and the caller `can_repeat` them.
    pub(super) async fn send_late(&self, requests: &[&[SeriesPoints]], can_repeat: bool) -> bool {
        let send = async |request| {
            let mut waiting = vec![(request, Known::All)];
            while let Some((part, known)) = waiting.pop() {
                let samples = count_samples(part);
                let body = Bytes::from(encode_write_request(part, self.target.version));
                let rejected = match self.target.client.send(&self.tenant, body, samples).await {
                    Outcome::Accepted { rejected, .. } => rejected.min(samples),
                    Outcome::TooLarge { .. } if part.len() > 1 => {
                        waiting.extend(halves(part, known));
                        continue;
                    }
                    Outcome::Unavailable { .. } if can_repeat => return false,
                    _ => samples,
                };
                self.metrics.late.add(samples - rejected);
                self.metrics.late_rejected.add(rejected);
            }
            true
        };
        let sending: Vec<_> = requests.iter().map(|request| send(*request)).collect();
        join_all(sending).await.into_iter().all(|is_done| is_done)
    }

    pub(super) fn report_failure(&self, reason: &str) {
        self.metrics.failures.add(1);
        self.log(&format!("its samples wait: {reason}"));
    }

    /// Sends a request, and halves it as `search` says while it is rejected. Returns whether the
    /// target has accepted any part of it.
    async fn deliver(&self, request: &[SeriesPoints], known: Known, search: Search) -> bool {
        if request.is_empty() {
            return false;
        }
        let metrics = &self.metrics;
        let mut waiting = VecDeque::from([(request, known)]);
        let mut repetition_budget = REPETITION_REQUESTS;
        let mut first_reason = None;
        let mut new_reasons = 0;
        let mut has_accepted = false;
        while let Some((part, mut known)) = search.next_part(&mut waiting) {
            let samples = count_samples(part);
            match self.exchange(part, &mut known).await {
                Outcome::Accepted { rejected: 0, .. } => {
                    has_accepted = true;
                    metrics.sent.add(samples);
                    self.suspects.lock().remove_accepted(part);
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
                    let mut has_budget = || match (known, search) {
                        (Known::Part, _) => true,
                        (_, Search::None) => false,
                        (Known::All, _) => spend(&mut repetition_budget, 0),
                        (Known::Nothing, _) => {
                            may_help && spend(&mut self.budget.lock(), search.reserve())
                        }
                    };
                    if part.len() > 1 && has_budget() {
                        waiting.extend(halves(part, known));
                        continue;
                    }
                    if known == Known::Nothing {
                        self.suspects.lock().add_rejected(part);
                    }
                    let is_certain = part.len() == 1 && !is_new_reason;
                    let counter = if is_certain { &metrics.rejected } else { &metrics.unconfirmed };
                    self.give_up(counter, samples, known, first_reason.as_ref().unwrap_or(&reason));
                }
                Outcome::Unavailable { .. } => unreachable!("such a request is repeated"),
            }
        }
        has_accepted
    }

    /// Repeats a request while the target is unavailable.
    async fn exchange(&self, series: &[SeriesPoints], known: &mut Known) -> Outcome {
        let body = Bytes::from(encode_write_request(series, self.target.version));
        let mut backoff = Backoff::outgoing();
        loop {
            let outcome =
                self.target.client.send(&self.tenant, body.clone(), count_samples(series)).await;
            let Outcome::Unavailable { cause, retry_after, .. } = outcome else { return outcome };
            self.report_failure(&outcome.log_text());
            if *known == Known::Nothing && matches!(cause, Cause::Connection | Cause::Busy) {
                *known = Known::All;
            }
            sleep(backoff.next_delay_after(retry_after)).await;
        }
    }

    /// Counts samples that are not sent again: in `counter`, or as duplicates if the target may
    /// already have had them.
    fn give_up(&self, counter: &Counter, samples: u64, known: Known, reason: &str) {
        if known == Known::Nothing {
            counter.add(samples);
            self.log(&format!("samples are dropped, because {reason}"));
        } else {
            self.metrics.repeated.add(samples);
            self.log(&format!("it rejects samples that it may have got before: {reason}"));
        }
    }

    fn log(&self, problem: &str) {
        let mut logged = self.logged.lock();
        if logged.is_none_or(|at| at.elapsed() >= LOG_EVERY) {
            *logged = Some(Instant::now());
            warn!(
                target_name = self.target.name,
                tenant = %self.tenant,
                "remote write to a target has a problem: {problem}"
            );
        }
    }
}

impl Search {
    fn next_part<T>(self, waiting: &mut VecDeque<T>) -> Option<T> {
        if self == Search::DepthFirst { waiting.pop_back() } else { waiting.pop_front() }
    }

    /// The number of requests of the budget `EXTRA_REQUESTS` that this way of halving must leave
    /// unspent for other rejected requests.
    fn reserve(self) -> usize {
        if self == Search::DepthFirst { EXTRA_REQUESTS / 2 } else { 0 }
    }
}

/// Takes two requests from `budget`, one for each half of a rejected request. Returns false, and
/// takes nothing, if fewer than `reserve` would remain.
fn spend(budget: &mut usize, reserve: usize) -> bool {
    let has_capacity = *budget >= reserve + 2;
    if has_capacity {
        *budget -= 2;
    }
    has_capacity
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
