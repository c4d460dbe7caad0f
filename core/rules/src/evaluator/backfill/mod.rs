//! Carries out backfills: one rule after the other, each in chunks of many timestamps, which one
//! range query computes. Rules that read their own results are computed together, as a [`cycle`].
//!
//! A chunk is compared with what is stored. Only the samples that differ are written, as
//! corrections (decision 0141). So a chunk can be repeated, and a new evaluator continues with the
//! one that was saved last.

mod cycle;
mod failure;
mod replay;
mod rule_fill;
mod samples;

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::{Instant, sleep, sleep_until};
use tracing::info;
use tributary_metadata::MetadataCommand;
use tributary_model::Tenant;
use tributary_query::Steps;
use tributary_runtime::Share;
use tributary_time::{Millis, Timestamp};

use self::failure::Failure;
use self::rule_fill::RuleFill;
use super::context::Context;
use super::group_task::REPLICATION_TIME;
use super::outages;
use super::resources::{POLL_INTERVAL, Resources};
use super::role::Deposed;
use crate::cluster::backfill::Backfill;
use crate::cluster::dependencies;
use crate::cluster::document::{Kind, pack, unpack};
use crate::cluster::scheduled_group::ScheduledGroup;
use crate::definition::Rule;
use crate::evaluation::Points;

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
/// How long a backfill is listed after it was ordered, if it has finished.
const LISTED: Millis = Millis::from_days(7);
/// The largest number of errors that a backfill keeps.
const MAX_ERRORS: usize = 20;

/// Carries out a tenant's backfills of one kind, one after the other: those that operators order, or
/// those that heal outages.
pub(super) async fn run(context: Arc<Context>, kind: Kind) -> Result<(), Deposed> {
    let context = &*context;
    context.role.fence_shards().await?;
    let mut ordered = context.backfills.subscribe();
    loop {
        let Some(order) = next_order(context, kind) else {
            let _ = ordered.changed().await;
            continue;
        };
        let tenant = context.tenant.clone();
        if order.is_finished {
            context.role.save([(order.key(&tenant), None)].into()).await?;
        } else {
            // The order may have reached this core before the rule file that it names. A barrier is
            // never refused.
            let _ = context.rules.cluster.change_eventually(MetadataCommand::Barrier).await;
            Box::pin(BackfillTask { context, tenant, order, saved: Instant::now() }.run()).await?;
        }
    }
}

/// Whether a tenant has a backfill to carry out, or an old one to delete.
pub(super) fn has_work(context: &Context) -> bool {
    [Kind::Backfill, Kind::Healing].into_iter().any(|kind| next_order(context, kind).is_some())
}

fn next_order(context: &Context, kind: Kind) -> Option<Backfill> {
    let book = context.rules.cluster.rule_states();
    let orders = kind.for_tenant(&book.states, &context.tenant);
    let orders = orders.filter_map(|order| unpack::<Backfill>(order).ok());
    let due =
        orders.filter(|order| !order.is_finished || order.ordered_at < context.now() - LISTED);
    due.min_by_key(|order| order.ordered_at)
}

/// When the backfill has last changed the samples of a unit, or the name of its rule if it has failed.
type Outcome<'a> = Result<Option<Instant>, &'a str>;

struct BackfillTask<'a> {
    context: &'a Context,
    tenant: Tenant,
    order: Backfill,
    /// When the progress was last saved.
    saved: Instant,
}

impl BackfillTask<'_> {
    async fn run(mut self) -> Result<(), Deposed> {
        let context = self.context;
        let loaded = context.rules.rules_of(&self.tenant);
        let groups = loaded.in_order_of_inputs();
        let mut rules = Vec::<(&ScheduledGroup, &Rule)>::new();
        for scheduled in &groups {
            for rule in self.rules_of(scheduled) {
                rules.push((scheduled, rule));
            }
        }
        let mut by_name = BTreeMap::<&str, Vec<&Rule>>::new();
        for rule in groups.iter().flat_map(|group| &group.group.rules) {
            by_name.entry(&rule.name).or_default().push(rule);
        }
        let units = dependencies::units(&rules);
        let mut outcomes = Vec::<Outcome<'_>>::new();
        for (number, unit) in units.iter().enumerate() {
            let members = unit.rules.iter().map(|index| rules[*index]);
            let ids: Vec<_> = members.clone().map(|(group, rule)| group.id_of(rule)).collect();
            if ids.iter().all(|id| self.order.done.contains(id)) {
                outcomes.push(Ok(Some(self.saved)));
                continue;
            }
            let mut fills = Vec::new();
            for (scheduled, rule) in members.clone() {
                let namesakes = &by_name[&*rule.name];
                fills.push(RuleFill::new(context, scheduled, rule, namesakes, self.order.heals()));
            }
            let inputs: Result<Vec<_>, _> = unit.inputs.iter().map(|at| outcomes[*at]).collect();
            let filled = match inputs {
                Err(input) => Err(Failure::InputFailed(input.into())),
                Ok(written_at) => {
                    await_replication(context, written_at.into_iter().flatten()).await;
                    self.fill(&mut fills, unit.is_cycle, number, units.len()).await
                }
            };
            outcomes.push(match filled {
                Ok(()) => {
                    self.order.done.extend(ids);
                    Ok(fills.iter().filter_map(|fill| fill.written_at).max())
                }
                Err(Failure::Deposed) => return Err(Deposed),
                Err(error) => {
                    for (_, rule) in members {
                        self.add_error(rule, &error);
                    }
                    Err(&fills[0].rule.name)
                }
            });
            for RuleFill { rule, oversized, .. } in fills {
                if let Some(error) = oversized.into_error() {
                    self.add_error(rule, &error);
                }
            }
        }
        self.order.is_finished = true;
        self.order.permille = 1000;
        info!(tenant = %self.tenant, rules = rules.len(), errors = ?self.order.errors, "a backfill has finished");
        self.save().await
    }

    /// The rules of a rule group that the backfill computes.
    fn rules_of<'a>(&self, scheduled: &'a ScheduledGroup) -> Vec<&'a Rule> {
        if !self.order.heals() {
            return self.order.filter.rules(scheduled).collect();
        }
        let edges = outages::as_watermarks(self.context, &self.order.outages);
        let is_fed = |rule: &&Rule| {
            edges.iter().any(|edge| outages::feeds(self.context, edge, scheduled, rule))
        };
        scheduled.group.rules.iter().filter(is_fed).collect()
    }

    /// Fills in the rules of one unit, which has the index `number` among the `unit_count` units of
    /// the backfill.
    async fn fill(
        &mut self,
        fills: &mut [RuleFill<'_>],
        is_cycle: bool,
        number: usize,
        unit_count: usize,
    ) -> Result<(), Failure> {
        let RuleFill { context, scheduled, rule, .. } = fills[0];
        let id = scheduled.id_of(rule);
        let groups: Vec<_> = fills.iter().map(|fill| fill.scheduled).collect();
        let intervals = groups.iter().map(|scheduled| scheduled.group.interval);
        let step = intervals.clone().min().expect("a unit has a rule");
        let next_after = |time: Timestamp| {
            let next = intervals.clone().map(|interval| time.floor(interval) + interval);
            next.min().expect("a unit has a rule")
        };
        let first = next_after(self.order.from - Millis::ONE);
        let has_alerts = fills.iter().any(|fill| fill.rule.alerting.is_some());
        let position = self.order.position.filter(|(known, _)| *known == id && !has_alerts);
        let mut start = position.map_or(first, |(_, next)| next);
        let mut steps = (FIRST_STEPS / fills.len() as i64).max(1);
        let mut retries = if self.order.heals() { HEALING_RETRIES } else { 0 };
        let mut last = self.await_last_time(&groups).await?;
        let mut rounds = 0;
        while start <= last {
            if is_cycle {
                let written_at: Vec<_> = fills.iter().filter_map(|fill| fill.written_at).collect();
                await_replication(context, written_at).await;
            }
            let end = last.min(start + (steps - 1) * step);
            let Resources { healing_chunks, backfill_chunks, .. } = &*context.resources;
            let slots = if self.order.heals() { healing_chunks } else { backfill_chunks };
            let slot = slots.acquire_for(&self.tenant, Share::All, 1).await;
            let began = Instant::now();
            let filling = Box::pin(fill_chunk(fills, is_cycle, start..=end, last));
            let filled = scheduled.suspect().run(filling).await;
            drop(slot);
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
                    start = next_after(end);
                    let share = (end - first).as_ms() as f64 / (last + step - first).as_ms() as f64;
                    self.order.permille =
                        (1000.0 * (number as f64 + share) / unit_count as f64) as u32;
                    self.order.position = Some((id, start));
                    if self.saved.elapsed() >= SAVE_EVERY {
                        self.save().await?;
                    }
                    let has_written = fills.iter().any(|fill| fill.written_at >= Some(began));
                    if start > last && is_cycle && has_written {
                        rounds += 1;
                        last = self.await_last_time(&groups).await?;
                        if start <= last && rounds > CYCLE_ROUNDS {
                            return Err(Failure::Overtaken);
                        }
                    }
                }
            }
        }
        Ok(())
    }

    /// The time up to which the rules of some rule groups are filled in. It ends just before the
    /// first timestamp that is left to their regular evaluation.
    async fn await_last_time(&self, groups: &[&ScheduledGroup]) -> Result<Timestamp, Failure> {
        let mut last = Timestamp::MAX;
        for scheduled in groups {
            let next = self.await_last_timestamp(scheduled).await? + scheduled.group.interval;
            last = last.min(next - Millis::ONE);
        }
        Ok(last)
    }

    /// Waits until the regular evaluation of the rule group has passed the backfill's last
    /// timestamp, and returns that timestamp. So the two never write the same samples at once.
    async fn await_last_timestamp(&self, scheduled: &ScheduledGroup) -> Result<Timestamp, Failure> {
        let Backfill { to, ordered_at, .. } = self.order;
        let group = &scheduled.group;
        let ordered_to = group.timestamp_at(to.min(ordered_at - group.query_offset));
        let mut last = (!self.order.heals()).then_some(ordered_to);
        while self.context.rules.rules_of(&self.tenant).group(&scheduled.key).is_some() {
            if let Some(position) = self.context.positions.lock().get(&scheduled.key) {
                // Later evaluations read inputs that are healed.
                let last = *last.get_or_insert(position.last_begun);
                if position.until >= last {
                    return Ok(last);
                }
            }
            sleep(POLL_INTERVAL).await;
        }
        Err(Failure::GroupDeleted)
    }

    fn add_error(&mut self, rule: &Rule, error: &dyn std::error::Error) {
        self.order.errors.push(format!("{}: {error}", rule.name));
        self.order.errors.truncate(MAX_ERRORS);
    }

    async fn save(&mut self) -> Result<(), Deposed> {
        self.context.check_pauses()?;
        self.saved = Instant::now();
        let order = (self.order.key(&self.tenant), Some(pack(&self.order)));
        self.context.role.save([order].into()).await
    }
}

/// Computes and writes the timestamps of a unit's rules in a period, and returns their number of
/// points. `last` is the end of the last period. After an error, the call can be repeated.
async fn fill_chunk(
    fills: &mut [RuleFill<'_>],
    is_cycle: bool,
    period: RangeInclusive<Timestamp>,
    last: Timestamp,
) -> Result<usize, Failure> {
    let mut drafts = Vec::new();
    let mut stored_points = 0;
    for fill in fills {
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
    let mut points = 0;
    for (fill, draft) in &mut drafts {
        let is_last = draft.chunk.end + draft.chunk.step > last;
        points += fill.finish(draft, is_last).await?;
    }
    for (fill, draft) in drafts {
        fill.replay = draft.replay;
    }
    Ok(points)
}

/// Waits until all replicas that serve queries have the samples that were written at these times.
async fn await_replication(context: &Context, written_at: impl IntoIterator<Item = Instant>) {
    let latest = written_at.into_iter().max();
    if let Some(latest) = latest.filter(|_| !context.rules.cluster.is_alone()) {
        sleep_until(latest + REPLICATION_TIME).await;
    }
}
