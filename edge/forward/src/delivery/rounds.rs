//! Sends a queue to a destination in rounds, several at a time, and repeats what has failed.

use std::convert::Infallible;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures::StreamExt;
use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use tokio::time::{Instant, sleep, timeout};
use tributary_access::Access;
use tributary_runtime::{Backoff, Outcome, Permit, off_runtime_if_large};
use tributary_wal::LogError;

use super::messages;
use super::reading::Input;
use super::scheduler::{Grant, Need, Scheduler};
use super::step::Step;
use super::workspace::{SlotSize, Workspace};
use crate::destination_metrics::DropReason;
use crate::queue::{Attempt, Cursor, Plan, TenantQueue};
use crate::record_log::RecordReader;

/// How long a sender that has caught up with its queue waits for more entries, so that it can join
/// them in one message.
const LINGER: Duration = Duration::from_millis(100);
/// The number of consecutive retries that a sender makes without a rate limit. Further ones share a
/// rate limit with those of the other senders that keep failing.
const FREE_RETRIES: u32 = 2;
/// The duration at or above which a failed request counts as slow. Retries of such requests are
/// limited separately, because each may hold a concurrency slot for as long again.
const SLOW_FAILURE: Duration = Duration::from_secs(1);
/// How long a sender waits for the responses to its requests in flight, before it switches to a
/// destination's new settings.
const FINISH_WITHIN: Duration = Duration::from_secs(10);

/// The sending loop of one sender, which lasts until the settings of its destination change.
pub(super) struct Rounds<'a> {
    pub(super) queue: &'a TenantQueue,
    pub(super) cursor: &'a Arc<Cursor>,
    pub(super) scheduler: &'a Arc<Scheduler>,
    pub(super) workspace: &'a Workspace,
    pub(super) access: &'a Access,
    /// True once the destination's settings have changed, so that no further message may be sent
    /// with the old ones.
    pub(super) is_ending: AtomicBool,
}

/// The rounds that are being sent.
type InFlight<'a> = FuturesUnordered<BoxFuture<'a, Result<(), Failure>>>;

/// One round of sending that is ready to go: its messages, the batch of queue entries that they
/// come from, and its concurrency slot and memory. `attempt` is dropped before `grant`, so that the
/// next round begins with what is left of the batch.
struct Round {
    steps: Vec<Step>,
    attempt: Attempt,
    grant: Grant,
}

/// The queue reader that is kept from the last round with what it has read ahead, and the permit
/// for that memory.
type KeptReader = Option<(RecordReader, Permit)>;

#[derive(Default)]
struct Failure {
    retry_after: Option<Duration>,
    /// Whether the destination had responded to earlier messages of the round before this failure.
    /// If so, the backoff is reset.
    has_progressed: bool,
    is_slow: bool,
}

impl Rounds<'_> {
    /// Sends rounds until the future `end` completes, and returns its result. Before returning, it
    /// waits for the requests in flight, because the destination would otherwise get them twice.
    pub(super) async fn run_until<T>(&self, end: impl Future<Output = T>) -> T {
        let mut in_flight = InFlight::new();
        let result = tokio::select! {
            biased;
            result = end => result,
            never = self.run(&mut in_flight) => match never {},
        };
        self.is_ending.store(true, Ordering::Relaxed);
        let responses = async { while in_flight.next().await.is_some() {} };
        let _ = timeout(FINISH_WITHIN, responses).await;
        result
    }

    async fn run<'a>(&'a self, in_flight: &mut InFlight<'a>) -> Infallible {
        // A new sender has its first entry already, which others may join.
        sleep(LINGER).await;
        loop {
            let failure = self.send_until_failure(in_flight).await;
            self.retry_until_success(failure, in_flight).await;
            self.cursor.report_recovery();
        }
    }

    /// Sends rounds concurrently until one fails, waits for the others in flight, and returns the
    /// failure.
    async fn send_until_failure<'a>(&'a self, in_flight: &mut InFlight<'a>) -> Failure {
        let mut reader = None;
        let mut failure: Failure = 'sending: loop {
            let mut next = pin!(async {
                self.await_plan(&mut reader).await;
                self.next_round(&mut reader).await
            });
            let round = loop {
                tokio::select! {
                    biased;
                    Some(sent) = in_flight.next() => if let Err(failure) = sent {
                        break 'sending failure;
                    },
                    round = &mut next => break round,
                }
            };
            match round {
                Ok(Some(round)) => in_flight.push(Box::pin(self.send(round))),
                Ok(None) => {}
                Err(failure) => break failure,
            }
        };
        drop(reader);
        while let Some(sent) = in_flight.next().await {
            if let Err(other) = sent {
                failure.retry_after = failure.retry_after.max(other.retry_after);
                failure.is_slow |= other.is_slow;
            }
        }
        failure
    }

    /// Sends one round at a time, with a backoff before each, until one succeeds.
    async fn retry_until_success<'a>(&'a self, mut failure: Failure, in_flight: &mut InFlight<'a>) {
        let mut backoff = Backoff::outgoing();
        let mut retries = 0;
        loop {
            if failure.has_progressed {
                backoff.reset();
                retries = 0;
            }
            sleep(backoff.next_delay_after(failure.retry_after)).await;
            self.await_plan(&mut None).await;
            let limits = &self.scheduler.retries;
            let _permit = if failure.is_slow { Some(limits.permit_slow().await) } else { None };
            let retry = self.retry(in_flight);
            let result =
                if retries < FREE_RETRIES { retry.await } else { limits.pace(retry).await };
            let Err(next_failure) = result else { return };
            failure = next_failure;
            retries += 1;
        }
    }

    /// Sends one round while no other is in flight.
    async fn retry<'a>(&'a self, in_flight: &mut InFlight<'a>) -> Result<(), Failure> {
        let Some(round) = self.next_round(&mut None).await? else { return Err(Failure::default()) };
        in_flight.push(Box::pin(self.send(round)));
        in_flight.next().await.expect("a round was just added")
    }

    async fn await_plan(&self, reader: &mut KeptReader) {
        if self.cursor.plan(self.window()).is_some() {
            return;
        }
        let has_caught_up = !self.cursor.has_unread();
        if has_caught_up {
            *reader = None;
        }
        if self.cursor.await_plan(self.window()).await.is_new && has_caught_up {
            sleep(LINGER).await;
        }
    }

    /// The maximum number of batches that this sender may have begun and not finished. It is the
    /// destination's concurrency plus one, so that the sender is already waiting when one of its
    /// rounds ends, and competes for the freed slot.
    fn window(&self) -> usize {
        self.scheduler.destination.concurrency + 1
    }

    /// Waits for a slot, and prepares a round. Returns `None` if its entries are gone.
    async fn next_round(&self, kept: &mut KeptReader) -> Result<Option<Round>, Failure> {
        let tenant = &self.queue.key().tenant;
        let is_shared = self.access.is_shared(tenant);
        let grant = self.scheduler.acquire(tenant, is_shared, Need::SmallRound).await;
        let is_small = grant.is_small();
        let round = self.prepare(grant, kept).await?;
        if round.is_some() || !is_small {
            return Ok(round);
        }
        let grant = self.scheduler.acquire(tenant, is_shared, Need::AnyRound).await;
        self.prepare(grant, kept).await
    }

    /// Reads the next entries from the queue, and turns them into the messages of one round.
    /// Returns `None` if the entries were evicted, or if `grant` has only the memory for a small
    /// round and this one needs more.
    async fn prepare(
        &self,
        mut grant: Grant,
        kept: &mut KeptReader,
    ) -> Result<Option<Round>, Failure> {
        let tenant = &self.queue.key().tenant;
        let destination = &self.scheduler.destination;
        for size in [SlotSize::Small, SlotSize::Large] {
            let _slot = self.workspace.enter(tenant, size).await;
            let Some(plan) = self.cursor.plan(self.window()) else { break };
            let input = self.read(&plan, size, kept).await.map_err(|error| {
                self.cursor.report_failure(format!("the queue cannot be read: {error}"), "");
                Failure::default()
            })?;
            let input = match input {
                Some(input) => input,
                None if grant.is_small() => break,
                None => continue,
            };
            let Some(attempt) = self.cursor.begin(&plan, input.end, input.arrival()) else {
                break;
            };
            let steps = off_runtime_if_large(input.plain_bytes(), || {
                messages::prepare(destination, &plan, &input)
            });
            let fits = grant.try_set_bytes(steps.iter().map(Step::bytes).sum());
            return Ok(fits.then_some(Round { steps, attempt, grant }));
        }
        Ok(None)
    }

    /// Reads the entries of a plan. Returns `None` if the first request needs a larger workspace
    /// slot than `size`.
    async fn read(
        &self,
        plan: &Plan,
        size: SlotSize,
        kept: &mut KeptReader,
    ) -> Result<Option<Input>, LogError> {
        let mut reader = match kept.take() {
            Some((reader, _)) if reader.position() == plan.start.index => reader,
            _ => RecordReader::new(self.queue.log.clone(), plan.start.index),
        };
        let destination = &self.scheduler.destination;
        let input = Input::read(&mut reader, plan, destination, size.max_request_bytes()).await?;
        if reader.is_in_file() {
            *kept = self.workspace.keep_read_ahead().map(|permit| (reader, permit));
        }
        Ok(input)
    }

    /// Sends the messages of a round in order, and stops at the first that has to be repeated.
    async fn send(&self, mut round: Round) -> Result<(), Failure> {
        let Rounds { cursor, scheduler, .. } = self;
        let mut has_progressed = false;
        for Step { message, items, is_joined, next } in std::mem::take(&mut round.steps) {
            if let Some(message) = message {
                if has_progressed {
                    round.grant.pass().await;
                }
                if self.is_ending.load(Ordering::Relaxed) {
                    return Ok(());
                }
                round.grant.charge(message.body.len());
                let began = Instant::now();
                let (rejected, reason) = match scheduler.destination.exporter.export(&message).await
                {
                    Outcome::Accepted { rejected, reason } => (rejected.min(items.kept), reason),
                    // Each entry is tried alone, so that only those at fault are dropped.
                    Outcome::Rejected { .. } | Outcome::TooLarge { .. } if is_joined => {
                        round.attempt.forbid_joining();
                        return Ok(());
                    }
                    Outcome::Rejected { reason } | Outcome::TooLarge { reason } => {
                        (items.kept, reason)
                    }
                    Outcome::Unavailable { cause, reason, detail, retry_after } => {
                        cursor.metrics.count_failure(cause);
                        cursor.report_failure(reason, &detail);
                        let is_slow = began.elapsed() >= SLOW_FAILURE;
                        return Err(Failure { retry_after, has_progressed, is_slow });
                    }
                };
                cursor.metrics.count_sent(message.signal, items.kept - rejected);
                cursor.count_dropped(DropReason::Rejected, rejected, &reason);
                has_progressed = true;
            }
            for (reason, count, detail) in items.dropped() {
                cursor.count_dropped(reason, count, detail);
            }
            round.attempt.advance(next, items.total());
        }
        Ok(())
    }
}
