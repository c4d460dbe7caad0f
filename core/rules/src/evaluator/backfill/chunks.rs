//! Takes a unit of rules through the period of a backfill, one chunk after the other.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;
use std::time::Duration;

use tokio::time::{Instant, sleep};
use tributary_query::Steps;
use tributary_runtime::Share;
use tributary_time::{Millis, Timestamp};

use super::failure::Failure;
use super::rule_fill::{Draft, RuleFill};
use super::{BackfillTask, await_replication, cycle};
use crate::cluster::scheduled_group::ScheduledGroup;
use crate::evaluation::Points;
use crate::evaluator::resources::Resources;

/// The number of timestamps in the first chunk. Chunks grow while they are small and quick.
const FIRST_STEPS: i64 = 64;
/// The largest number of timestamps in one chunk.
const MAX_STEPS: i64 = 8192;
const SMALL_CHUNK_POINTS: usize = 200_000;
const QUICK_CHUNK: Duration = Duration::from_secs(1);
/// The least time between two saves of the progress.
const SAVE_EVERY: Duration = Duration::from_secs(1);
/// How often a backfill for late edges is retried while its data is incomplete. During a fault of
/// the cluster it is retried without limit, since no operator would order it again.
const HEALING_RETRIES: u32 = 120;
const RETRY_BACKOFF: Duration = Duration::from_secs(5);
/// How often the healing of a cycle goes on with the timestamps that have been evaluated meanwhile,
/// since those have read results that were not healed yet.
const CYCLE_ROUNDS: u32 = 10;
/// The most alerts that stay saved as unsent although they do not go on after the present chunk. A new
/// evaluator needs those of the chunks that it has not reached again.
const MAX_ENDED_UNSENT: usize = 4096;

impl BackfillTask<'_> {
    /// Fills in the timestamps of a unit's rules up to `last`. `progress` converts the share of them that
    /// is done into that of the whole backfill.
    pub(super) async fn fill(
        &mut self,
        fills: &mut [RuleFill<'_>],
        groups: &[&ScheduledGroup],
        is_cycle: bool,
        mut last: Timestamp,
        progress: impl Fn(f64) -> f64,
    ) -> Result<(), Failure> {
        let context = self.context;
        let id = fills[0].scheduled.id_of(fills[0].rule);
        let warm_up = fills.iter().map(|fill| fill.history.warm_up()).max().unwrap_or_default();
        let first = self.order.from - warm_up;
        let has_alerts = fills.iter().any(|fill| fill.rule.alerting.is_some());
        let position = self.order.position.filter(|(known, _)| *known == id && !has_alerts);
        let mut start = position.map_or(first, |(_, next)| next);
        let mut steps = (FIRST_STEPS / fills.len() as i64).max(1);
        let mut retries = if self.order.heals() { HEALING_RETRIES } else { 0 };
        let mut rounds = 0;
        while start <= last {
            if is_cycle {
                let written_at: Vec<_> = fills.iter().filter_map(|fill| fill.written_at).collect();
                await_replication(context, written_at).await;
            }
            let mut end = last;
            for fill in &mut *fills {
                end = end.min(fill.enter(start, steps));
            }
            let Resources { healing_chunks, backfill_chunks, .. } = &*context.resources;
            let slots = if self.order.heals() { healing_chunks } else { backfill_chunks };
            let slot = slots.acquire_for(&self.tenant, Share::All, 1).await;
            let began = Instant::now();
            let filling = Box::pin(self.fill_chunk(fills, is_cycle, start..=end, last));
            let filled = groups[0].suspect().run(filling).await;
            drop(slot);
            if self.order.late_inputs.is_some() {
                context.healing_time.spend(began.elapsed());
            }
            match filled {
                Err(Failure::TooLarge(_)) if steps > 1 => steps /= 2,
                Err(failure) if self.order.heals() && failure.is_fault_of_cluster() => {
                    sleep(RETRY_BACKOFF).await;
                }
                Err(Failure::Incomplete(_)) if retries > 0 => {
                    retries -= 1;
                    sleep(RETRY_BACKOFF).await;
                }
                Err(failure) => return Err(failure),
                Ok(points) => {
                    if points < SMALL_CHUNK_POINTS && began.elapsed() < QUICK_CHUNK {
                        steps = MAX_STEPS.min(2 * steps);
                    }
                    start = end + Millis::ONE;
                    let share = (start - first).as_ms() as f64 / (last - first).as_ms() as f64;
                    self.order.permille = (1000.0 * progress(share.min(1.0))) as u32;
                    self.order.position = Some((id, start));
                    if self.saved.elapsed() >= SAVE_EVERY {
                        self.save().await?;
                    }
                    let has_written = fills.iter().any(|fill| fill.written_at >= Some(began));
                    // The regular evaluation has gone on with the old alerts until they were corrected.
                    let is_behind = is_cycle || (has_alerts && rounds == 0);
                    if start > last && is_behind && has_written {
                        rounds += 1;
                        last = self.await_last_time(groups).await?;
                        if start <= last && rounds > CYCLE_ROUNDS {
                            return Err(Failure::Overtaken);
                        }
                    }
                }
            }
        }
        Ok(())
    }

    /// Computes and writes the timestamps of a unit's rules in a period, and returns their number of
    /// points. `last` is the end of the last period. After an error, the call can be repeated.
    async fn fill_chunk(
        &mut self,
        fills: &mut [RuleFill<'_>],
        is_cycle: bool,
        period: RangeInclusive<Timestamp>,
        last: Timestamp,
    ) -> Result<usize, Failure> {
        let is_last = |draft: &Draft| draft.chunk.end + draft.chunk.step > last;
        let mut drafts = Vec::new();
        let mut stored_points = 0;
        for fill in fills.iter_mut().filter(|fill| fill.exists) {
            let step = fill.scheduled.group.interval;
            let start = (*period.start() - Millis::ONE).floor(step) + step;
            let end = period.end().floor(step);
            if start <= end {
                let draft = fill.begin(Steps { start, end, step }).await?;
                if is_cycle {
                    stored_points += draft.stored.values().map(Points::len).sum::<usize>();
                    cycle::check_size(fill.context, stored_points)?;
                }
                drafts.push((fill, draft));
            }
        }
        if is_cycle {
            Box::pin(cycle::compute(&mut drafts)).await?;
        } else if let [(fill, draft)] = &mut drafts[..] {
            fill.compute(draft).await?;
        }
        let going_on = drafts.iter().map(|(_, draft)| draft).filter(|draft| !is_last(draft));
        self.save_unsent(going_on.collect()).await?;
        let mut points = 0;
        for (fill, draft) in &mut drafts {
            let is_last = is_last(draft);
            points += fill.finish(draft, is_last).await?;
        }
        for (fill, draft) in drafts {
            fill.replay = draft.replay;
        }
        Ok(points)
    }

    /// Saves which missed alerts go on after some chunks, before their series are written.
    async fn save_unsent(&mut self, drafts: Vec<&Draft>) -> Result<(), Failure> {
        let before = self.order.unsent.clone();
        let mut going_on = BTreeSet::new();
        for draft in drafts {
            for key in draft.replay.unsent() {
                let until = self.order.unsent.entry(key).or_insert(draft.chunk.end);
                *until = draft.chunk.end.max(*until);
                going_on.insert(key);
            }
        }
        if self.order.unsent.len() > going_on.len() + MAX_ENDED_UNSENT {
            self.order.unsent.retain(|key, _| going_on.contains(key));
        }
        if self.order.unsent != before {
            self.save().await?;
        }
        Ok(())
    }
}
