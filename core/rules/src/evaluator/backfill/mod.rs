//! Carries out backfills: one rule after the other, each in chunks of many timestamps, which one
//! range query computes.
//!
//! A chunk is compared with what is stored. Only the samples that differ are written, as
//! corrections (decision 0141). So a chunk can be repeated, and a new evaluator continues with the
//! one that was saved last.

mod failure;
mod replay;
mod rule_fill;
mod samples;

use std::sync::Arc;
use std::time::Duration;

use tokio::time::{Instant, sleep};
use tracing::info;
use tributary_metadata::MetadataCommand;
use tributary_model::Tenant;
use tributary_query::Steps;
use tributary_runtime::Share;
use tributary_time::{Millis, Timestamp};

use self::failure::Failure;
use self::rule_fill::RuleFill;
use super::context::Context;
use super::outages;
use super::resources::{POLL_INTERVAL, Resources};
use super::role::Deposed;
use crate::cluster::backfill::Backfill;
use crate::cluster::document::{Kind, pack, unpack};
use crate::cluster::scheduled_group::ScheduledGroup;
use crate::definition::Rule;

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
        let all_rules: Vec<_> = groups.iter().flat_map(|group| &group.group.rules).collect();
        let mut failed = Vec::<&Rule>::new();
        for (number, &(scheduled, rule)) in rules.iter().enumerate() {
            let id = scheduled.id_of(rule);
            if self.order.done.contains(&id) {
                continue;
            }
            let is_namesake =
                |other: &&Rule| other.name == rule.name && !std::ptr::eq(*other, rule);
            let fill = RuleFill {
                context,
                scheduled,
                rule,
                namesakes: all_rules.iter().copied().filter(is_namesake).collect(),
                heals: self.order.heals(),
                oversized: Default::default(),
                replay: Default::default(),
            };
            let outcome = match failed.iter().find(|failed| rule.reads(failed)) {
                Some(input) => Err(Failure::InputFailed(input.name.clone())),
                None if rule.reads(rule) => Err(Failure::ReadsItself),
                None => self.fill(fill, number, rules.len()).await,
            };
            match outcome {
                Ok(()) => drop(self.order.done.insert(id)),
                Err(Failure::Deposed) => return Err(Deposed),
                Err(error) => {
                    self.add_error(rule, &error);
                    failed.push(rule);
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

    /// Fills in one rule, which has the index `number` among the `rule_count` rules of the
    /// backfill.
    async fn fill(
        &mut self,
        mut fill: RuleFill<'_>,
        number: usize,
        rule_count: usize,
    ) -> Result<(), Failure> {
        let RuleFill { scheduled, rule, .. } = fill;
        let id = scheduled.id_of(rule);
        let step = scheduled.group.interval;
        let first = scheduled.group.timestamp_at(self.order.from - Millis::ONE) + step;
        let last = self.await_last_timestamp(scheduled).await?;
        let position =
            self.order.position.filter(|(known, _)| *known == id && rule.alerting.is_none());
        let mut start = position.map_or(first, |(_, next)| next);
        let mut steps = FIRST_STEPS;
        let mut retries = if self.order.heals() { HEALING_RETRIES } else { 0 };
        while start <= last {
            let chunk = Steps { start, end: last.min(start + (steps - 1) * step), step };
            let Resources { healing_chunks, backfill_chunks, .. } = &*self.context.resources;
            let slots = if self.order.heals() { healing_chunks } else { backfill_chunks };
            let slot = slots.acquire_for(&self.tenant, Share::All, 1).await;
            let began = Instant::now();
            let filled =
                scheduled.suspect().run(Box::pin(fill.fill(chunk, chunk.end == last))).await;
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
                    start = chunk.end + step;
                    let share =
                        (start - first).as_ms() as f64 / (last + step - first).as_ms() as f64;
                    self.order.permille =
                        (1000.0 * (number as f64 + share) / rule_count as f64) as u32;
                    self.order.position = Some((id, start));
                    if self.saved.elapsed() >= SAVE_EVERY {
                        self.save().await?;
                    }
                }
            }
        }
        if let Some(error) = fill.oversized.into_error() {
            self.add_error(rule, &error);
        }
        Ok(())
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
