//! Gathers the late periods of a tenant's shards for a healing (decision 0145).

use std::collections::BTreeMap;
use std::time::Duration;

use tokio::time::Instant;
use tracing::debug;
use tributary_proto::link::Levels;
use tributary_query::ParsedQuery;
use tributary_reader::LateCursor;
use tributary_store::{LateKind, LatePeriod};
use tributary_time::{Millis, Timestamp};

use crate::cluster::backfill::{Backfill, LateInputs};
use crate::cluster::document::{Kind, pack, unpack};
use crate::cluster::pauses::Pauses;
use crate::cluster::scheduled_group::ScheduledGroup;
use crate::evaluation::Gap;
use crate::evaluator::context::{Context, GroupChange};
use crate::evaluator::late_pace::LatePace;
use crate::evaluator::role::Deposed;

const MIN_READ_INTERVAL: Duration = Duration::from_secs(15);
/// The interval between two reads for one tenant is at least this time for each tenant of the core.
const READ_INTERVAL_PER_TENANT: Duration = Duration::from_millis(100);
/// How far back the first read for a tenant goes. What was late before that has met no rule of this
/// release.
const FIRST_READ: Millis = Millis::from_mins(10);

pub(super) struct LateDataHealer {
    /// `None` before the tenant's first read.
    cursor: Option<LateCursor>,
    read_at: Option<Instant>,
    pace: LatePace,
    /// The data that has been read since the last healing, if it is young enough for one.
    recent: Gathered,
    /// The data that is too old for a healing. It is listed as gaps.
    old: Gathered,
}

#[derive(Default)]
struct Gathered {
    /// The times of the first and the last data. `None` if there is none.
    bounds: Option<(Timestamp, Timestamp)>,
    inputs: LateInputs,
    /// When the last of it was received.
    received: Timestamp,
}

impl LateDataHealer {
    pub(super) fn new(context: &Context) -> Self {
        let key = Kind::LateCursor.key(&context.tenant, "");
        let saved = context.rules.cluster.rule_states().states.get(&key).cloned();
        LateDataHealer {
            cursor: saved.and_then(|saved| unpack(&saved).ok()),
            read_at: None,
            pace: LatePace::default(),
            recent: Gathered::default(),
            old: Gathered::default(),
        }
    }

    pub(super) fn read_interval(context: &Context) -> Duration {
        MIN_READ_INTERVAL.max(READ_INTERVAL_PER_TENANT * context.metrics.tenants.get() as u32)
    }

    /// Reads the late periods and orders their healing, as far as that is due. `is_covered` tells
    /// whether the healing of an edge's outage includes a period.
    pub(super) async fn advance(
        &mut self,
        context: &Context,
        is_covered: impl Fn(&LatePeriod) -> bool,
    ) -> Result<(), Deposed> {
        if context.rules.cluster.membership().level < Levels::LATE_PERIODS
            || !context.tenant_rules().has_objectives()
            || self.read_at.is_some_and(|at| at.elapsed() < Self::read_interval(context))
        {
            return Ok(());
        }
        self.read_at = Some(Instant::now());
        let cursor = self.cursor.clone().unwrap_or_default();
        let mut late = match context.resources.source.late_data(&context.tenant, &cursor).await {
            Ok(late) => late,
            Err(error) => {
                debug!(%error, "the periods of late data cannot be read");
                return Ok(());
            }
        };
        let now = context.now();
        late.periods.retain(|period| period.kind != LateKind::Results);
        if self.cursor.replace(late.cursor).is_none() {
            late.periods.retain(|period| period.received >= now - FIRST_READ);
            if late.periods.is_empty() {
                return self.order(context).await;
            }
        }
        for period in &late.periods {
            if is_covered(period) {
                // The cursor still has to be saved.
                self.pace.note(now, Millis::ZERO);
            } else {
                self.pace.note(now, period.delay);
                self.gather(context, period);
            }
        }
        let has_budget = context.healing_time.free_at(Instant::now()) <= Instant::now();
        if has_budget && !context.rules.healing(&context.tenant).heals() && self.pace.take_due(now)
        {
            self.order(context).await?;
        }
        Ok(())
    }

    fn gather(&mut self, context: &Context, period: &LatePeriod) {
        let max_age = context.rules.options.max_healing_age;
        let received = period.received.min(context.now());
        let oldest = super::oldest_raw(context).max(received.saturating_sub(max_age));
        let notifies_from = context.rules.not_imported_from(&context.tenant, period);
        if period.from < oldest {
            let to = period.to.min(oldest - Millis::ONE);
            self.old.add(&LatePeriod { to, received, ..*period }, None);
        }
        if period.to >= oldest {
            self.recent
                .add(&LatePeriod { from: period.from.max(oldest), ..*period }, notifies_from);
        }
    }

    /// Orders the healing of what was gathered. If none is needed, it saves the cursor at once.
    async fn order(&mut self, context: &Context) -> Result<(), Deposed> {
        let Gathered { bounds, inputs, .. } = std::mem::take(&mut self.recent);
        let healed_from = |scheduled: &ScheduledGroup| {
            bounds
                .filter(|_| inputs.affect_group(scheduled))
                .map_or(context.now(), |(from, _)| from)
        };
        let is_listed = self.old.list_as_gaps(context, healed_from).await;
        if is_listed {
            self.old = Gathered::default();
        } else {
            self.pace.note(context.now(), Millis::ZERO);
        }
        let loaded = context.tenant_rules();
        let is_needed = loaded.groups.iter().any(|scheduled| inputs.affect_group(scheduled));
        // Paused rules need these periods when they are resumed.
        context.check_pauses()?;
        let is_done = is_listed && context.pauses == Pauses::default();
        let late_cursor = self.cursor.clone().filter(|_| is_done);
        let document = if let Some((from, _)) = bounds.filter(|_| is_needed) {
            let ordered_at = context.now();
            let order = Backfill {
                from: from.max(super::oldest_raw(context)).min(ordered_at),
                to: ordered_at,
                ordered_at,
                late_inputs: Some(inputs),
                late_cursor,
                ..Backfill::default()
            };
            (order.key(&context.tenant), Some(pack(&order)))
        } else if let Some(cursor) = late_cursor {
            (Kind::LateCursor.key(&context.tenant, ""), Some(pack(&cursor)))
        } else {
            return Ok(());
        };
        context.role.save([document].into()).await
    }
}

impl Gathered {
    fn add(&mut self, period: &LatePeriod, notifies_from: Option<Timestamp>) {
        let (from, to) = self.bounds.unwrap_or((period.from, period.to));
        self.bounds = Some((from.min(period.from), to.max(period.to)));
        self.received = self.received.max(period.received);
        let inputs = &mut self.inputs;
        if period.kind == LateKind::Spans {
            inputs.has_spans = true;
        } else {
            inputs.samples_delay = inputs.samples_delay.max(period.delay);
        }
        inputs.notifies_from = inputs.notifies_from.into_iter().chain(notifies_from).min();
    }

    /// Adds a gap to each rule group that has recorded values without this data. `healed_from` returns
    /// the time from which the values of a rule group will be right. Returns false if a rule group
    /// could not take its gap.
    async fn list_as_gaps(
        &self,
        context: &Context,
        healed_from: impl Fn(&ScheduledGroup) -> Timestamp,
    ) -> bool {
        let Some((from, last)) = self.bounds else { return true };
        let mut is_listed = true;
        let loaded = context.tenant_rules();
        let lookback = Millis::from_duration(context.resources.engine.options().lookback);
        let mut reaches = BTreeMap::new();
        for scheduled in loaded.in_order_of_inputs() {
            let inputs_reach =
                scheduled.inputs.iter().filter_map(|key| reaches.get(key).copied()).max();
            if inputs_reach.is_none() && !self.inputs.affect_group(scheduled) {
                continue;
            }
            let reach =
                own_reach(scheduled, lookback).saturating_add(inputs_reach.unwrap_or_default());
            reaches.insert(scheduled.key.clone(), reach);
            let to = last.saturating_add(reach).min(healed_from(scheduled)).max(last);
            let first = context.rules.versions(scheduled).first_time();
            if let Some(first) =
                first.filter(|first| *first <= to && scheduled.group.has_recording_rules())
            {
                let data_at = Some(self.received);
                let gap = Gap { from: from.max(first), to, reason: Gap::TOO_LATE.into(), data_at };
                let changed = context.change_group(&scheduled.key, GroupChange::Gap(gap)).await;
                is_listed &= changed.is_ok();
            }
        }
        is_listed
    }
}

/// For how long data shows in the recorded values of a rule group at most, without the time that it takes
/// through other rule groups.
fn own_reach(scheduled: &ScheduledGroup, lookback: Millis) -> Millis {
    let reach = |index: &usize| {
        let rule = Some(&scheduled.group.rules[*index]).filter(|rule| rule.alerting.is_none())?;
        ParsedQuery::new(&rule.query).and_then(|query| query.reach(lookback)).ok()
    };
    let stages = scheduled.stages.iter().filter_map(|stage| stage.iter().filter_map(reach).max());
    stages.fold(Millis::ZERO, Millis::saturating_add)
}
