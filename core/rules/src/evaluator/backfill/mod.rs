//! Carries out backfills: one rule after the other, each in chunks of many timestamps, which one
//! range query computes. Rules that read their own results are computed together, as a [`cycle`].
//!
//! A chunk is compared with what is stored. Only the samples that differ are written, as
//! corrections (decision 0141). So a chunk can be repeated, and a new evaluator continues with the
//! one that was saved last.

mod chunks;
mod cycle;
mod failure;
mod history;
mod replay;
mod rule_fill;
mod samples;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use tokio::time::{Instant, sleep, sleep_until};
use tracing::{debug, info};
use tributary_metadata::MetadataCommand;
use tributary_model::{Tenant, rfc3339};
use tributary_proto::link::Levels;
use tributary_time::{Millis, Timestamp};

use self::failure::Failure;
use self::history::{Histories, RuleHistory, RuleVersion};
use self::rule_fill::{Purpose, RuleFill};
use super::context::{Context, GroupChange};
use super::group_task::REPLICATION_TIME;
use super::outages;
use super::resources::POLL_INTERVAL;
use super::role::Deposed;
use crate::cluster::backfill::Backfill;
use crate::cluster::dependencies::{self, Unit};
use crate::cluster::document::{Key, Kind, pack, unpack};
use crate::cluster::pauses::Pauses;
use crate::cluster::scheduled_group::ScheduledGroup;

/// How long a backfill is listed after it was ordered, if it has finished.
const LISTED: Millis = Millis::from_days(7);
/// The largest number of errors that a backfill keeps.
const MAX_ERRORS: usize = 20;
/// The name in the key under which the healings that have failed stay listed, as one.
const FAILED: &str = "failed";

/// Carries out a tenant's backfills of one kind, one after the other: those that operators order, or
/// those that heal late data.
pub(super) async fn run(context: Arc<Context>, kind: Kind) -> Result<(), Deposed> {
    let context = &*context;
    context.role.fence_shards().await?;
    let mut ordered = context.backfills.subscribe();
    loop {
        let Some((key, order)) = next_order(context, kind) else {
            let _ = ordered.changed().await;
            continue;
        };
        let tenant = context.tenant.clone();
        if order.is_finished {
            context.role.save([(key, None)].into()).await?;
        } else {
            // The order may have reached this core before the rule file that it names. A barrier is
            // never refused.
            let _ = context.rules.cluster.change_eventually(MetadataCommand::Barrier).await;
            let histories = Histories::new(&context.rules);
            let task = BackfillTask {
                context,
                tenant,
                order,
                histories,
                saved: Instant::now(),
                is_repeated: false,
            };
            Box::pin(task.run()).await?;
        }
    }
}

/// Whether a tenant has a backfill to carry out, or an old one to delete.
pub(super) fn has_work(context: &Context) -> bool {
    [Kind::Backfill, Kind::Healing].into_iter().any(|kind| next_order(context, kind).is_some())
}

fn next_order(context: &Context, kind: Kind) -> Option<(Key, Backfill)> {
    let book = context.rules.cluster.rule_states();
    let orders = kind.named(&book.states, &context.tenant);
    let orders = orders.filter_map(|(name, order)| Some((name, unpack::<Backfill>(order).ok()?)));
    let due =
        orders.filter(|(_, order)| !order.is_finished || order.ordered_at < context.now() - LISTED);
    let (name, order) = due.min_by_key(|(_, order)| order.ordered_at)?;
    Some((kind.key(&context.tenant, name), order))
}

/// What a backfill has done for a unit of rules.
#[derive(Clone, Copy)]
enum Outcome<'a> {
    /// The late data does not reach its rules.
    Unaffected,
    /// It is filled in. The time is that at which its samples were last changed.
    Filled(Option<Instant>),
    /// The rule of this name has failed.
    Failed(&'a str),
    /// All rules have to be filled in again.
    Outdated,
}

struct BackfillTask<'a> {
    context: &'a Context,
    tenant: Tenant,
    order: Backfill,
    histories: Histories<'a>,
    /// When the progress was last saved.
    saved: Instant,
    /// Whether the backfill has begun again after [`Failure::Outdated`]. It does so only once.
    is_repeated: bool,
}

/// The rules that a backfill may have to compute.
struct Candidates<'a> {
    rules: &'a [RuleVersion],
    /// All rules of the tenant, by their names.
    by_name: BTreeMap<&'a str, Vec<&'a RuleVersion>>,
    units: Vec<Unit>,
}

impl BackfillTask<'_> {
    async fn run(mut self) -> Result<(), Deposed> {
        let all = self.all_rules();
        let mut rules = all.clone();
        if !self.order.heals() {
            rules.retain(|version| self.order.filter.matches(&version.scheduled, version.rule()));
        }
        let mut by_name = BTreeMap::<&str, Vec<_>>::new();
        for version in &all {
            by_name.entry(&version.rule().name).or_default().push(version);
        }
        let places: Vec<_> = rules.iter().map(|own| (&*own.scheduled, own.rule())).collect();
        let candidates = Candidates { rules: &rules, by_name, units: dependencies::units(&places) };
        let mut outcomes = Vec::new();
        while outcomes.len() < candidates.units.len() {
            match self.run_unit(&candidates, outcomes.len(), &outcomes).await? {
                Outcome::Outdated => {
                    debug!(tenant = %self.tenant, "a healing begins again with more data");
                    self.is_repeated = true;
                    self.order.done.clear();
                    self.order.position = None;
                    outcomes.clear();
                }
                outcome => outcomes.push(outcome),
            }
        }
        self.finish().await
    }

    /// The rules of the tenant. For a healing, these include those that were deleted in its period.
    fn all_rules(&mut self) -> Vec<RuleVersion> {
        let loaded = self.context.rules.rules_of(&self.tenant);
        let mut rules = Vec::new();
        for scheduled in loaded.in_order_of_inputs() {
            let indexes = 0..scheduled.group.rules.len();
            rules.extend(indexes.map(|index| RuleVersion { scheduled: scheduled.clone(), index }));
            if !self.order.heals() {
                continue;
            }
            rules.extend(self.histories.removed(scheduled, self.order.from));
            let dropped_before = self.histories.versions(scheduled).dropped_before;
            if let Some(time) = dropped_before.filter(|time| *time > self.order.from) {
                let time = rfc3339::format(time);
                let reason = format!("it was edited too often to know its rules before {time}");
                self.add_error(&scheduled.group.name, &reason);
            }
        }
        rules
    }

    /// Fills in the unit with the index `number`. `outcomes` has those of the earlier units.
    async fn run_unit<'a>(
        &mut self,
        candidates: &Candidates<'a>,
        number: usize,
        outcomes: &[Outcome<'a>],
    ) -> Result<Outcome<'a>, Deposed> {
        let unit = &candidates.units[number];
        let members: Vec<_> = unit.rules.iter().map(|index| &candidates.rules[*index]).collect();
        if members.iter().all(|member| self.order.done.contains(&member.id())) {
            return Ok(Outcome::Filled(Some(self.saved)));
        }
        let mut is_affected = members.iter().any(|member| self.is_affected(member));
        let mut written_at = Vec::new();
        let mut failed_input = None;
        for input in &unit.inputs {
            match outcomes[*input] {
                Outcome::Unaffected | Outcome::Outdated => continue,
                Outcome::Filled(time) => written_at.extend(time),
                Outcome::Failed(name) => failed_input = failed_input.or(Some(name)),
            }
            is_affected = true;
        }
        if !is_affected {
            return Ok(Outcome::Unaffected);
        }
        let filled = match failed_input {
            Some(input) => Err(Failure::InputFailed(input.into())),
            None => {
                await_replication(self.context, written_at).await;
                self.fill_unit(candidates, number, &members).await
            }
        };
        match filled {
            Ok(written_at) => {
                self.order.done.extend(members.iter().map(|member| member.id()));
                Ok(Outcome::Filled(written_at))
            }
            Err(Failure::Deposed) => Err(Deposed),
            Err(Failure::Outdated) => Ok(Outcome::Outdated),
            Err(Failure::GroupDeleted) if self.order.heals() => Ok(Outcome::Unaffected),
            Err(error) => {
                for member in &members {
                    self.add_error(&member.rule().name, &error);
                }
                Ok(Outcome::Failed(&members[0].rule().name))
            }
        }
    }

    /// Whether the backfill has to compute a rule even if it computes none of its inputs.
    fn is_affected(&mut self, version: &RuleVersion) -> bool {
        let RuleVersion { scheduled, index } = version;
        let Backfill { outages, late_inputs, from, .. } = &self.order;
        let edges = outages::as_watermarks(self.context, outages);
        !self.order.heals()
            || late_inputs.is_some_and(|inputs| inputs.affect(scheduled, *index))
            || edges
                .iter()
                .any(|edge| outages::feeds(self.context, edge, scheduled, version.rule()))
            || self.histories.is_edited(version, *from)
    }

    /// Fills in the rules of one unit, and returns when it has last changed their samples.
    async fn fill_unit(
        &mut self,
        candidates: &Candidates<'_>,
        number: usize,
        members: &[&RuleVersion],
    ) -> Result<Option<Instant>, Failure> {
        let context = self.context;
        let groups: Vec<_> = members.iter().map(|member| &*member.scheduled).collect();
        let last = self.await_last_time(&groups).await?;
        // The versions are saved up to that time now.
        let history = |member: &&RuleVersion| {
            if self.order.heals() {
                let warm_up = self.histories.since(member, self.order.from).warm_up();
                self.histories.since(member, self.order.from - warm_up)
            } else {
                RuleHistory::unchanged(RuleVersion::clone(member))
            }
        };
        let histories: Vec<_> = members.iter().map(history).collect();
        let mut fills = Vec::new();
        for (member, history) in members.iter().zip(&histories) {
            let namesakes = &candidates.by_name[&*member.rule().name];
            let purpose = Purpose::new(context, &self.order, member, self.is_repeated);
            fills.push(RuleFill::new(context, member, history, namesakes, purpose));
        }
        let progress = |share: f64| (number as f64 + share) / candidates.units.len() as f64;
        let is_cycle = candidates.units[number].is_cycle;
        let filled = self.fill(&mut fills, &groups, is_cycle, last, progress).await;
        let written_at = fills.iter().filter_map(|fill| fill.written_at).max();
        for RuleFill { rule, oversized, .. } in fills {
            if let Some(error) = oversized.into_error() {
                self.add_error(&rule.name, &error);
            }
        }
        filled?;
        for member in members.iter().filter(|_| !self.order.heals()) {
            let group = member.scheduled.group.clone();
            let range = self.order.from..=last.max(self.order.from);
            let change = GroupChange::Backfilled { group, rule: member.rule().id, range };
            context.change_group(&member.scheduled.key, change).await?;
        }
        Ok(written_at)
    }

    async fn finish(mut self) -> Result<(), Deposed> {
        let BackfillTask { context, tenant, order, .. } = &mut self;
        order.is_finished = true;
        order.permille = 1000;
        order.unsent.clear();
        let has_failed = !order.errors.is_empty();
        if has_failed || order.late_inputs.is_none() {
            info!(%tenant, rules = order.done.len(), errors = ?order.errors, "a backfill has finished");
        } else {
            debug!(%tenant, rules = order.done.len(), "late data is healed");
        }
        context.metrics.healings.add(order.heals().into());
        context.metrics.failed_healings.add((order.heals() && has_failed).into());
        context.check_pauses()?;
        let mut documents = BTreeMap::new();
        // Paused rules need the late periods when they are resumed.
        if let Some(cursor) =
            order.late_cursor.take().filter(|_| context.pauses == Pauses::default())
        {
            documents.insert(Kind::LateCursor.key(tenant, ""), Some(pack(&cursor)));
        }
        let mut key = order.key(tenant);
        let keeps_failures = context.rules.cluster.membership().level >= Levels::LATE_PERIODS;
        if order.heals() && has_failed && keeps_failures {
            // The next healing takes the key of this one.
            documents.insert(key, None);
            key = Kind::Healing.key(tenant, FAILED);
            let saved = context.rules.cluster.rule_states().states.get(&key).cloned();
            if let Some(earlier) = saved.and_then(|saved| unpack(&saved).ok()) {
                add_earlier_failure(order, earlier);
            }
        }
        documents.insert(key, Some(pack(&*order)));
        context.role.save(documents).await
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

    /// `name` is that of a rule or a rule group.
    fn add_error(&mut self, name: &str, error: &dyn std::fmt::Display) {
        let error = format!("{name}: {error}");
        if !self.order.errors.contains(&error) {
            self.order.errors.push(error);
        }
        self.order.errors.truncate(MAX_ERRORS);
    }

    async fn save(&mut self) -> Result<(), Deposed> {
        self.context.check_pauses()?;
        self.saved = Instant::now();
        let order = (self.order.key(&self.tenant), Some(pack(&self.order)));
        self.context.role.save([order].into()).await
    }
}

/// Lets a healing that has failed stand for an earlier one too.
fn add_earlier_failure(order: &mut Backfill, earlier: Backfill) {
    order.from = order.from.min(earlier.from);
    order.outages.extend(earlier.outages);
    order.done.clear();
    order.errors.extend(earlier.errors);
    let mut known = BTreeSet::new();
    order.errors.retain(|error| known.insert(error.clone()));
    order.errors.truncate(MAX_ERRORS);
}

/// Waits until all replicas that serve queries have the samples that were written at these times.
async fn await_replication(context: &Context, written_at: impl IntoIterator<Item = Instant>) {
    let latest = written_at.into_iter().max();
    if let Some(latest) = latest.filter(|_| !context.rules.cluster.is_alone()) {
        sleep_until(latest + REPLICATION_TIME).await;
    }
}
