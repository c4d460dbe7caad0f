//! Fills in the chunks of one rule.

use std::collections::BTreeMap;
use std::mem::take;
use std::time::Duration;

use tokio::time::{Instant, sleep};
use tracing::debug;
use tributary_model::{Labels, METRIC_NAME, SeriesId};
use tributary_proto::link::Levels;
use tributary_query::source::{Selection, SeriesSource};
use tributary_query::{Error, RangeSeries, Steps, Value};
use tributary_selection::{MatchOp, Matcher};
use tributary_store::TimeRange;
use tributary_time::{Millis, Timestamp};

use super::failure::Failure;
use super::history::{RuleHistory, RuleVersion};
use super::replay::{Chunk, Replay};
use super::samples::{self, Samples};
use crate::cluster::backfill::{Backfill, UnsentAlerts};
use crate::cluster::scheduled_group::ScheduledGroup;
use crate::definition::{ALERT_STATE, ALERTS_FOR_STATE, Rule};
use crate::evaluation::{
    Alert, AlertPhase, Correction, Gap, Inputs, MissingData, Oversized, Points, Querier,
};
use crate::evaluator::context::{Context, GroupChange};
use crate::evaluator::outages;
use crate::evaluator::readiness::{Absent, Waiting};
use crate::evaluator::resources::POLL_INTERVAL;

pub(super) struct RuleFill<'a> {
    pub(super) context: &'a Context,
    pub(super) history: &'a RuleHistory,
    /// The rule group and the rule as they were in the present chunk.
    pub(super) scheduled: &'a ScheduledGroup,
    pub(super) rule: &'a Rule,
    /// Whether the rule existed in the present chunk.
    pub(super) exists: bool,
    /// All rules with the same name, also this one.
    namesakes: &'a [&'a RuleVersion],
    purpose: Purpose,
    pub(super) oversized: Oversized,
    /// The alerts at the end of the last chunk.
    pub(super) replay: Replay,
    /// When the backfill has last changed the rule's samples.
    pub(super) written_at: Option<Instant>,
}

/// What a backfill does for one rule.
pub(super) struct Purpose {
    /// The first time whose samples are written.
    from: Timestamp,
    heals: bool,
    /// Missed alerts that had ended before this time are not notified, since an import has caused them.
    /// `None` if that holds for all.
    notifies_from: Option<Timestamp>,
    /// See [`Chunk::shift`].
    shift: Millis,
    /// The edges whose outages are healed, as far as they feed the rule.
    outages: MissingData,
    /// Those of an earlier attempt.
    unsent: UnsentAlerts,
    /// Whether the backfill has begun again after [`Failure::Outdated`].
    is_repeated: bool,
}

/// What is known of one chunk of a rule while it is computed.
pub(super) struct Draft {
    pub(super) chunk: Steps,
    pub(super) querier: Querier,
    /// The samples that the shards have, from the timestamp before the chunk on.
    pub(super) stored: Samples,
    /// The samples that have been computed so far.
    pub(super) wanted: Samples,
    /// The alerts at the last timestamp that was computed.
    pub(super) replay: Replay,
    /// The alerts that have ended without having fired at their time.
    past: Vec<Alert>,
    missing: BTreeMap<u64, MissingData>,
}

impl Purpose {
    pub(super) fn new(
        context: &Context,
        order: &Backfill,
        version: &RuleVersion,
        is_repeated: bool,
    ) -> Self {
        let scheduled = &version.scheduled;
        let inputs = order.late_inputs.unwrap_or_default();
        let edges = outages::as_watermarks(context, &order.outages);
        let late =
            edges.iter().map(|edge| outages::late_edge(context, edge, scheduled, version.rule()));
        let views = context.rules.views(&context.tenant);
        let has_shift = inputs.samples_delay > Millis::ZERO
            && !scheduled.is_built_in()
            && context.tenant_rules().lineages().reads_samples(version.id(), &views);
        let lookback = Millis::from_duration(context.resources.engine.options().lookback);
        let shift = inputs.samples_delay.min(lookback) + scheduled.group.interval;
        Purpose {
            from: order.from,
            heals: order.heals(),
            unsent: order.unsent.clone(),
            is_repeated,
            notifies_from: order
                .late_inputs
                .map_or(Some(Timestamp::MIN), |late| late.notifies_from),
            shift: if has_shift { shift } else { Millis::ZERO },
            outages: MissingData { edges: late.flatten().collect(), ..MissingData::default() },
        }
    }
}

impl<'a> RuleFill<'a> {
    pub(super) fn new(
        context: &'a Context,
        latest: &'a RuleVersion,
        history: &'a RuleHistory,
        namesakes: &'a [&'a RuleVersion],
        purpose: Purpose,
    ) -> Self {
        RuleFill {
            context,
            history,
            scheduled: &latest.scheduled,
            rule: latest.rule(),
            exists: false,
            namesakes,
            purpose,
            oversized: Oversized::default(),
            replay: Replay::default(),
            written_at: None,
        }
    }

    /// Takes the definition that the rule had at `start`. Returns the latest end of a chunk that begins
    /// there, and has at most this number of timestamps.
    pub(super) fn enter(&mut self, start: Timestamp, steps: i64) -> Timestamp {
        let (version, until) = self.history.at(start);
        self.exists = version.is_some();
        let Some(version) = version else {
            self.replay = Replay::default();
            return until;
        };
        self.scheduled = &version.scheduled;
        self.rule = version.rule();
        until.min(start + steps * self.scheduled.group.interval - Millis::ONE)
    }

    /// Waits for the data of a chunk, and reads what the rule has stored in it.
    pub(super) async fn begin(&self, chunk: Steps) -> Result<Draft, Failure> {
        let RuleFill { context, scheduled, rule, .. } = *self;
        let absent = self.await_data(chunk.end).await?;
        // The running backfill has healed the inputs of this rule.
        let healed = Backfill::default();
        let shift = if rule.alerting.is_some() { self.purpose.shift } else { Millis::ZERO };
        Ok(Draft {
            chunk,
            querier: context.backfill_querier(scheduled, &absent),
            stored: self.read_stored(chunk.start - chunk.step, chunk.end + shift).await?,
            wanted: Samples::new(),
            replay: self.replay.clone(),
            past: Vec::new(),
            missing: outages::missing_data(context, scheduled, [rule], &absent.edges, &healed),
        })
    }

    /// Computes all timestamps of a chunk with one range query.
    pub(super) async fn compute(&self, draft: &mut Draft) -> Result<(), Failure> {
        let steps = with_previous(draft.chunk);
        let Value::Matrix(found) = draft.querier.range(&self.rule.query, steps).await?.value else {
            unreachable!("a range query returns a matrix")
        };
        self.add(draft, steps, found).await
    }

    /// Adds the samples for the result of the rule's query. `steps` begin with a timestamp that is
    /// not computed, but shows which series end at the next one.
    pub(super) async fn add(
        &self,
        draft: &mut Draft,
        steps: Steps,
        found: Vec<RangeSeries>,
    ) -> Result<(), Failure> {
        let RuleFill { context, scheduled, rule, .. } = *self;
        let samples = match &rule.alerting {
            None => samples::recorded(rule, found)?,
            Some(alerting) => {
                let inputs = Inputs {
                    group: &scheduled.group,
                    time: steps.end,
                    querier: &draft.querier,
                    external: &context.rules.options.external,
                    missing: &draft.missing,
                };
                let is_shared = &|labels: &Labels| self.is_shared(labels);
                let found = &found[..];
                let stored = &draft.stored;
                let Purpose { from, shift, ref unsent, ref outages, .. } = self.purpose;
                let chunk = Chunk {
                    rule,
                    alerting,
                    inputs,
                    steps,
                    found,
                    stored,
                    shift,
                    from,
                    unsent,
                    outages,
                    is_shared,
                };
                draft.replay.run(&chunk, &mut draft.past).await?
            }
        };
        for (labels, points) in samples {
            draft.wanted.entry(labels).or_default().extend(points);
        }
        Ok(())
    }

    /// Corrects the rule's alerts and samples, and returns the chunk's number of points. After an
    /// error, the chunk can be computed again.
    pub(super) async fn finish(
        &mut self,
        draft: &mut Draft,
        is_last: bool,
    ) -> Result<usize, Failure> {
        let Draft { chunk, querier, stored, wanted, replay, past, .. } = draft;
        if replay.has_ended_held_alert && !self.purpose.is_repeated {
            return Err(Failure::Outdated);
        }
        // A shard may have failed during the queries.
        self.await_data(chunk.end).await?;
        if let Some(from) = self.purpose.notifies_from.filter(|_| self.rule.alerting.is_some()) {
            let now = chunk.end + self.scheduled.group.query_offset;
            let is_removed = self.history.at(chunk.end + chunk.step).0.is_none();
            if is_removed {
                past.extend(replay.end(now + chunk.step));
            }
            let present = (is_last && !is_removed).then(|| replay.hand_over(now));
            past.retain(|alert| {
                !matches!(alert.phase, AlertPhase::Resolved { resolved_at, .. } if resolved_at < from)
            });
            let past = self.without_deleted_alerts(take(past)).await?;
            let active = present.as_ref().map(|present| present.active.len());
            let unsent = replay.unsent().count();
            debug!(
                rule = self.rule.name,
                ?chunk,
                past = past.len(),
                ?active,
                unsent,
                "alerts were replayed"
            );
            // Once the samples are written, the alerts seem to have fired.
            let change = GroupChange::Alerts {
                rule: self.rule.id,
                name: self.rule.name.clone(),
                correction: Correction { past, present },
            };
            self.context.change_group(&self.scheduled.key, change).await?;
        }
        for (labels, points) in &mut *wanted {
            samples::finish(points, *chunk);
            let refused =
                points.extract_if(.., |_, value| !self.oversized.admits(querier, labels, value));
            for (time, _) in refused {
                // What was recorded in place of a sample that exceeds a limit has not vanished.
                stored.get_mut(labels).and_then(|old| old.remove(&time));
            }
        }
        let points = wanted.values().map(Points::len).sum();
        self.write(take(wanted), take(stored), *chunk).await?;
        Ok(points)
    }

    /// Waits for the edges that are about to send their data up to `time`, and returns the data
    /// that is still missing. Fails if the rule group was deleted, or if the data is too incomplete
    /// for the backfill to write results.
    async fn await_data(&self, time: Timestamp) -> Result<Absent, Failure> {
        let RuleFill { context, scheduled, rule, .. } = *self;
        let mut rules = scheduled.group.rules.iter().zip(&scheduled.reads_spans);
        let reads_spans = rules.any(|(other, reads)| other.id == rule.id && *reads);
        let is_fed_by = |edge: &_| outages::feeds(context, edge, scheduled, rule);
        let absent = loop {
            if context.rules.rules_of(&scheduled.tenant).group(&scheduled.key).is_none() {
                return Err(Failure::GroupDeleted);
            }
            let freshness = context.freshness().await;
            let absent = Absent::at(
                &Waiting {
                    time,
                    waited: Millis::MAX,
                    reads_spans,
                    follows_downtime: false,
                    is_fed_by: &is_fed_by,
                },
                &freshness,
            );
            match absent {
                Some(absent) => break absent,
                None => sleep(POLL_INTERVAL).await,
            }
        };
        if absent.lacks_shards {
            return Err(Failure::Incomplete(Gap::LACKS_SHARDS.into()));
        }
        // Each outage has a healing of its own, which must not wait for another edge.
        match absent.edges.iter().find(|edge| !self.purpose.heals && is_fed_by(edge)) {
            Some(edge) => Err(Failure::Incomplete(format!("the edge {} is late", edge.name))),
            None => Ok(absent),
        }
    }

    /// Reads the stored samples of all series that the rule may have written, from `first` to `last`.
    async fn read_stored(&self, first: Timestamp, last: Timestamp) -> Result<Samples, Failure> {
        let RuleFill { context, scheduled: ScheduledGroup { tenant, .. }, rule, .. } = *self;
        let mut stored = Samples::new();
        for metric in rule.metrics() {
            let labels = rule.fixed_labels().chain([(METRIC_NAME, metric)]);
            let matchers = labels
                .map(|(name, value)| {
                    Matcher::new(name, MatchOp::Equal, value).expect("it is no pattern")
                })
                .collect();
            let selection = Selection {
                tenant: tenant.clone(),
                matchers,
                start: first - Millis::ONE,
                end: last,
            };
            let source = context.query(Default::default());
            let found =
                context.read(&self.scheduled.lane(), &rule.name, source.select(&selection)).await;
            for series in found.map_err(Error::from)?.series {
                let points = series.points().collect();
                stored.insert(series.labels, points);
            }
        }
        Ok(stored)
    }

    /// Leaves out the alerts that may only seem to have been missed, because a client has deleted their
    /// series `ALERTS`. One that an edge of a healed outage feeds is rather sent twice.
    async fn without_deleted_alerts(&self, mut past: Vec<Alert>) -> Result<Vec<Alert>, Failure> {
        let series: Vec<_> = past.iter().map(|alert| alert.series_in_state("firing")).collect();
        let deleted = self.deleted_ranges(series.iter()).await?;
        let mut series = series.iter();
        past.retain(|alert| {
            let ranges = series.next().and_then(|labels| deleted.get(labels));
            let AlertPhase::Resolved { fired_at, .. } = alert.phase else { return true };
            let time = fired_at - self.scheduled.group.query_offset;
            !ranges.into_iter().flatten().any(|range| range.contains(time))
                || !self.purpose.outages.edge_names(time, Some(&alert.labels)).is_empty()
        });
        Ok(past)
    }

    /// The ranges in which clients have deleted some series, as far as they concern a healing. The
    /// backfill of an operator fills them in again.
    async fn deleted_ranges<'l>(
        &self,
        series: impl Iterator<Item = &'l Labels>,
    ) -> Result<BTreeMap<Labels, Vec<TimeRange>>, Failure> {
        let Context { tenant, rules, resources, .. } = self.context;
        if !self.purpose.heals || rules.cluster.membership().level < Levels::LATE_PERIODS {
            return Ok(BTreeMap::new());
        }
        let by_id: BTreeMap<_, _> =
            series.map(|labels| (SeriesId::from_labels(tenant, labels), labels)).collect();
        let ids: Vec<_> = by_id.keys().copied().collect();
        if ids.is_empty() {
            return Ok(BTreeMap::new());
        }
        let within = TimeRange { from: self.purpose.from - Millis::ONE, to: Timestamp::MAX };
        let deleted = resources.source.deleted_ranges(tenant, &ids, within).await;
        let deleted = deleted.map_err(Error::from)?.into_iter();
        Ok(deleted.filter_map(|(id, ranges)| Some(((*by_id.get(&id)?).clone(), ranges))).collect())
    }

    async fn write(
        &mut self,
        mut wanted: Samples,
        mut stored: Samples,
        chunk: Steps,
    ) -> Result<(), Failure> {
        let RuleFill { context, scheduled, .. } = *self;
        let gaps = context.rules.saved_state(scheduled).unwrap_or_default().gaps;
        let chunk = Steps { start: chunk.start.max(self.purpose.from), ..chunk };
        for points in stored.values_mut().chain(wanted.values_mut()) {
            points.retain(|time, _| (chunk.start..=chunk.end).contains(time));
        }
        let is_own: Vec<_> = stored
            .keys()
            .map(|labels| !self.is_shared(labels) || self.has_alert_of(labels, &wanted))
            .collect();
        for ((labels, old), is_own) in stored.iter().zip(is_own) {
            // Elsewhere, the data from which a value was recorded may have expired since.
            let may_vanish = |time| {
                let has_time = |gap: &Gap| (gap.from..=gap.to).contains(&time);
                is_own && (self.purpose.heals || gaps.iter().any(has_time))
            };
            let wanted = wanted.entry(labels.clone()).or_default();
            samples::reconcile(wanted, old, may_vanish, chunk.step);
        }
        // A sample that is stored was written after any delete.
        let is_new = |labels: &Labels, time: &Timestamp| {
            stored.get(labels).is_none_or(|old| !old.contains_key(time))
        };
        let with_new =
            wanted.iter().filter(|(labels, points)| points.keys().any(|time| is_new(labels, time)));
        let with_new: Vec<_> = with_new.map(|(labels, _)| labels).collect();
        for (labels, ranges) in self.deleted_ranges(with_new.into_iter()).await? {
            let is_deleted = |time: &Timestamp| ranges.iter().any(|range| range.contains(*time));
            if let Some(points) = wanted.get_mut(&labels) {
                points.retain(|time, _| !(is_new(&labels, time) && is_deleted(time)));
            }
        }
        wanted.retain(|_, points| !points.is_empty());
        // The results in memory are outdated now, so their readers have to ask the shards.
        if let Some(position) = context.positions.lock().get_mut(&scheduled.key) {
            position.complete_from = None;
        }
        if wanted.is_empty() {
            return Ok(());
        }
        let written = if context.rules.cluster.membership().level < Levels::CORRECTIONS {
            self.delete_and_store(wanted, stored, chunk).await
        } else {
            context.role.correct(wanted.iter()).await?.map_err(Failure::Write)
        };
        self.written_at = Some(Instant::now());
        written
    }

    /// Writes the `changed` samples without corrections. A series in which one replaces a `stored`
    /// sample is deleted in the range of the chunk, and written again.
    async fn delete_and_store(
        &self,
        mut changed: Samples,
        stored: Samples,
        chunk: Steps,
    ) -> Result<(), Failure> {
        let context = self.context;
        let mut replaced = Vec::new();
        for (labels, old) in stored {
            let Some(points) = changed.get_mut(&labels) else { continue };
            if points.keys().any(|time| old.contains_key(time)) {
                replaced.push(SeriesId::from_labels(&context.tenant, &labels));
                for (time, value) in old {
                    points.entry(time).or_insert(value);
                }
            }
        }
        let range = TimeRange { from: chunk.start - Millis::ONE, to: chunk.end };
        context.role.delete(&replaced, range, context.now()).await??;
        Ok(context.role.store(changed.iter(), Timestamp::MIN, Duration::ZERO).await??)
    }

    pub(super) fn is_shared(&self, series: &Labels) -> bool {
        let is_same = |other: &RuleVersion| {
            other.rule().id == self.rule.id && other.scheduled.key == self.scheduled.key
        };
        self.namesakes.iter().any(|other| !is_same(other) && other.rule().may_write(series))
    }

    /// Whether a stored series of `ALERTS` or `ALERTS_FOR_STATE` belongs to an alert that this rule
    /// has produced in the backfill, whose samples are `wanted`.
    fn has_alert_of(&self, series: &Labels, wanted: &Samples) -> bool {
        let mut labels = series.clone();
        labels.set(METRIC_NAME, ALERTS_FOR_STATE);
        labels.remove(ALERT_STATE);
        self.rule.alerting.is_some() && wanted.get(&labels).is_some_and(|points| !points.is_empty())
    }
}

/// A chunk with the timestamp before it.
pub(super) fn with_previous(chunk: Steps) -> Steps {
    Steps { start: chunk.start - chunk.step, ..chunk }
}
