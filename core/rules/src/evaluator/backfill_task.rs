//! Carries out backfills: one rule after the other, each in chunks of many timestamps, which one
//! range query computes.
//!
//! A chunk is compared with what is stored. Only series with other values are deleted in its range,
//! and only missing samples are written. So a chunk can be repeated, and a new evaluator continues
//! with the one that was saved last.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::{Instant, sleep};
use tracing::info;
use tributary_metadata::MetadataCommand;
use tributary_model::{Labels, METRIC_NAME, SampleValue, SeriesId, Tenant};
use tributary_query::source::{Selection, SeriesSource, SourceError};
use tributary_query::{Error, RangeSeries, Steps, Value};
use tributary_runtime::DAY_MS;
use tributary_store::{MatchOp, Matcher, TimeRange};

use super::context::{Context, POLL_INTERVAL};
use super::readiness::Absent;
use super::role::{Deposed, WriteError};
use crate::cluster::backfill::Backfill;
use crate::cluster::backfill_key;
use crate::cluster::catalogue::ScheduledGroup;
use crate::cluster::document::{Kind, pack, unpack};
use crate::definition::Rule;
use crate::evaluation::{EvaluationError, Oversized, Points, is_close, is_stale};

/// The timestamps of the first chunk, and of the largest. Chunks grow while they are small and
/// quick.
const FIRST_STEPS: i64 = 64;
const MAX_STEPS: i64 = 8192;
const SMALL_CHUNK_POINTS: usize = 200_000;
const QUICK_CHUNK: Duration = Duration::from_secs(1);
/// How long a backfill is listed after it was ordered, if it has finished.
const LISTED_MS: i64 = 7 * DAY_MS;
/// The errors that a backfill keeps.
const MAX_ERRORS: usize = 20;

pub(super) async fn run(context: Arc<Context>) -> Result<(), Deposed> {
    loop {
        let book = context.rules.cluster.rule_states();
        let all = Kind::Backfill
            .all(&book.states)
            .filter_map(|(tenant, _, order)| Some((tenant, unpack::<Backfill>(order).ok()?)));
        let needs_work = |(_, order): &(_, Backfill)| {
            !order.is_finished || order.ordered_ms < context.now_ms() - LISTED_MS
        };
        match all.filter(needs_work).min_by_key(|(_, order)| order.ordered_ms) {
            Some((tenant, order)) if order.is_finished => {
                context.role.save([(backfill_key(&tenant, &order), None)].into()).await?;
            }
            Some((tenant, order)) => {
                // The order may have reached this core before the rule file that it names. A
                // barrier is never refused.
                let _ = context.rules.cluster.change_eventually(MetadataCommand::Barrier).await;
                BackfillTask { context: &context, tenant, order }.run().await?;
            }
            None => sleep(4 * POLL_INTERVAL).await,
        }
    }
}

struct BackfillTask<'a> {
    context: &'a Context,
    tenant: Tenant,
    order: Backfill,
}

/// Why a backfill does not fill in a rule.
#[derive(Debug, thiserror::Error)]
enum Failure {
    #[error("this core no longer evaluates the rules")]
    Deposed,
    /// A smaller chunk may succeed.
    #[error(transparent)]
    TooLarge(Error),
    #[error(transparent)]
    Evaluation(#[from] EvaluationError),
    #[error(transparent)]
    Write(#[from] WriteError),
    #[error("it reads {0}, which failed")]
    InputFailed(String),
    #[error("the rule reads its own results, so its timestamps cannot be computed together")]
    ReadsItself,
    #[error("the rule group was deleted")]
    GroupDeleted,
    #[error("the data is still incomplete, because {0}: repeat the backfill later")]
    Incomplete(String),
}

impl From<Deposed> for Failure {
    fn from(_: Deposed) -> Self {
        Failure::Deposed
    }
}

impl From<Error> for Failure {
    fn from(error: Error) -> Self {
        match error {
            Error::Timeout
            | Error::TooManySamples { .. }
            | Error::Source(SourceError::TooMuch(_)) => Failure::TooLarge(error),
            other => EvaluationError::Query(other).into(),
        }
    }
}

impl BackfillTask<'_> {
    async fn run(mut self) -> Result<(), Deposed> {
        let catalogue = self.context.rules.catalogue();
        let filter = self.order.filter.clone();
        let groups = catalogue.in_order_of_inputs(&self.tenant);
        let rules = Vec::from_iter(
            groups.iter().flat_map(|group| filter.rules(group).map(move |rule| (*group, rule))),
        );
        let all = Vec::from_iter(groups.iter().flat_map(|group| &group.group.rules));
        let mut failed = Vec::<&Rule>::new();
        for (number, (group, rule)) in rules.iter().enumerate() {
            let id = group.id_of(rule);
            if self.order.done.contains(&id) {
                continue;
            }
            let namesakes = all
                .iter()
                .copied()
                .filter(|other| other.name == rule.name && !std::ptr::eq(*other, *rule));
            let outcome = match failed.iter().find(|failed| rule.reads(failed)) {
                Some(input) => Err(Failure::InputFailed(input.name.clone())),
                None => {
                    self.fill(group, rule, &Vec::from_iter(namesakes), (number, rules.len())).await
                }
            };
            match outcome {
                Ok(()) => drop(self.order.done.insert(id)),
                Err(Failure::Deposed) => return Err(Deposed),
                Err(error) => {
                    self.order.errors.push(format!("{}: {error}", rule.name));
                    self.order.errors.truncate(MAX_ERRORS);
                    failed.push(rule);
                }
            }
        }
        self.order.is_finished = true;
        self.order.permille = 1000;
        info!(tenant = %self.tenant, rules = rules.len(), errors = ?self.order.errors, "a backfill has finished");
        self.save().await
    }

    /// Fills in one rule, which is at this position among those of the backfill.
    async fn fill(
        &mut self,
        scheduled: &ScheduledGroup,
        rule: &Rule,
        namesakes: &[&Rule],
        (number, of): (usize, usize),
    ) -> Result<(), Failure> {
        if rule.reads(rule) {
            return Err(Failure::ReadsItself);
        }
        let group = &scheduled.group;
        let id = scheduled.id_of(rule);
        let first_ms = group.timestamp_at(self.order.from_ms - 1) + group.interval_ms;
        let step = group.interval_ms;
        let last_ms =
            group.timestamp_at(self.order.to_ms.min(self.order.ordered_ms - group.query_offset_ms));
        self.await_live_evaluation(scheduled, last_ms).await;
        let mut start = self
            .order
            .position
            .filter(|(known, _)| *known == id)
            .map_or(first_ms, |(_, next_ms)| next_ms);
        let mut steps = FIRST_STEPS;
        let mut oversized = Oversized::default();
        while start <= last_ms {
            let began = Instant::now();
            let chunk = Steps { start, end: last_ms.min(start + (steps - 1) * step), step };
            match self.fill_chunk(scheduled, rule, namesakes, chunk, &mut oversized).await {
                Err(Failure::TooLarge(_)) if steps > 1 => steps /= 2,
                Err(failure) => return Err(failure),
                Ok(points) => {
                    if points < SMALL_CHUNK_POINTS && began.elapsed() < QUICK_CHUNK {
                        steps = MAX_STEPS.min(2 * steps);
                    }
                    start = chunk.end + step;
                    let share = (start - first_ms) as f64 / (last_ms + step - first_ms) as f64;
                    self.order.permille = (1000.0 * (number as f64 + share) / of as f64) as u32;
                    self.order.position = Some((id, start));
                    self.save().await?;
                }
            }
        }
        self.order
            .errors
            .extend(oversized.into_error().map(|error| format!("{}: {error}", rule.name)));
        self.order.errors.truncate(MAX_ERRORS);
        Ok(())
    }

    /// Waits until the task of a rule group has passed a timestamp, so that the two do not write
    /// the same samples at once.
    async fn await_live_evaluation(&self, scheduled: &ScheduledGroup, time_ms: i64) {
        let is_pending = || {
            self.context
                .positions
                .borrow()
                .get(&scheduled.key)
                .is_none_or(|position| position.until_ms < time_ms)
        };
        while is_pending() && self.context.rules.catalogue().get(&scheduled.key).is_some() {
            sleep(POLL_INTERVAL).await;
        }
    }

    /// Fails if a chunk that was just computed must not be written.
    async fn check(
        &self,
        scheduled: &ScheduledGroup,
        rule: &Rule,
        end_ms: i64,
    ) -> Result<(), Failure> {
        if self.context.rules.catalogue().get(&scheduled.key).is_none() {
            return Err(Failure::GroupDeleted);
        }
        let mut rules = scheduled.group.rules.iter().zip(&scheduled.reads_spans);
        let reads_spans = rules.any(|(other, reads)| other.id == rule.id && *reads);
        let absent = Absent::at(end_ms, reads_spans, &*self.context.freshness().await, i64::MAX);
        absent
            .and_then(|absent| absent.reason())
            .map_or(Ok(()), |reason| Err(Failure::Incomplete(reason)))
    }

    /// Returns the number of points in the chunk.
    async fn fill_chunk(
        &self,
        scheduled: &ScheduledGroup,
        rule: &Rule,
        namesakes: &[&Rule],
        chunk: Steps,
        oversized: &mut Oversized,
    ) -> Result<usize, Failure> {
        let context = self.context;
        let tenant = &self.tenant;
        // The timestamp before shows which series end at the first one.
        let steps = Steps { start: chunk.start - chunk.step, ..chunk };
        let querier = context.querier(tenant, &Absent::default(), "backfill".into());
        let answer = querier.range(&rule.query, steps).await?;
        self.check(scheduled, rule, chunk.end).await?;
        let Value::Matrix(computed) = answer.value else {
            unreachable!("a range query returns a matrix")
        };
        let mut wanted = recorded(rule, computed, chunk)?;
        for (labels, points) in &mut wanted {
            points.retain(|_, value| oversized.admits(labels, value));
        }
        let points = wanted.values().map(Points::len).sum();

        let labels = rule
            .labels
            .iter()
            .map(|(name, value)| (&**name, &**value))
            .chain([(METRIC_NAME, &*rule.name)]);
        let matchers = labels
            .map(|(name, value)| {
                Matcher::new(name, MatchOp::Equal, value).expect("it is no pattern")
            })
            .collect();
        let selection =
            Selection { tenant: tenant.clone(), matchers, start: chunk.start - 1, end: chunk.end };
        let mut replaced = Vec::new();
        let gaps = context.rules.saved_state(scheduled).unwrap_or_default().gaps;
        let found = context.read(tenant, &rule.name, context.source.select(&selection)).await;
        for stored in found.map_err(Error::from)?.series {
            let old: Points = stored.points().collect();
            let is_shared = namesakes.iter().any(|other| other.may_write(&stored.labels));
            // Elsewhere, the data from which a value was recorded may have expired since.
            let may_vanish = |time_ms| {
                !is_shared && gaps.iter().any(|gap| (gap.from_ms..=gap.to_ms).contains(&time_ms))
            };
            let id = SeriesId::of(tenant, &stored.labels);
            let wanted = wanted.entry(stored.labels).or_default();
            replaced.extend(reconcile(wanted, &old, may_vanish, chunk.step).then_some(id));
        }
        let range = TimeRange { from_ms: selection.start, to_ms: selection.end };
        context.role.delete(tenant, &replaced, range, context.now_ms()).await??;
        context.role.store(tenant, wanted.iter(), i64::MIN).await??;
        Ok(points)
    }

    async fn save(&self) -> Result<(), Deposed> {
        self.context
            .role
            .save([(backfill_key(&self.tenant, &self.order), Some(pack(&self.order)))].into())
            .await
    }
}

/// The samples that a rule records in a chunk, with a stale marker after the end of each series.
fn recorded(
    rule: &Rule,
    computed: Vec<RangeSeries>,
    chunk: Steps,
) -> Result<BTreeMap<Labels, Points>, EvaluationError> {
    let mut all = BTreeMap::<Labels, Points>::new();
    for computed in computed {
        let points = computed.stored_points();
        let labels = rule.recorded(computed.labels);
        let series = all.entry(labels.clone()).or_default();
        for (time_ms, value) in points {
            if series.insert(time_ms, value).is_some_and(|other| !is_stale(&other)) {
                return Err(EvaluationError::SameLabels(labels));
            }
            series.entry(time_ms + chunk.step).or_insert(SampleValue::STALE);
        }
    }
    all.values_mut()
        .for_each(|points| points.retain(|time_ms, _| (chunk.start..=chunk.end).contains(time_ms)));
    Ok(all)
}

/// Turns the samples that a series should have into those that have to be written. Returns whether
/// the `old` ones have to be deleted first. `may_vanish`: whether the old value of a timestamp goes
/// if there is no new one.
fn reconcile(
    wanted: &mut Points,
    old: &Points,
    may_vanish: impl Fn(i64) -> bool,
    interval_ms: i64,
) -> bool {
    // Samples between the timestamps are those of another writer, such as a Prometheus with the
    // same rule.
    let is_foreign =
        old.iter().any(|(time_ms, value)| time_ms % interval_ms != 0 && !is_stale(value));
    for (time_ms, value) in old.iter().filter(|(time_ms, _)| !may_vanish(**time_ms)) {
        if wanted.get(time_ms).is_none_or(is_stale) {
            wanted.insert(*time_ms, value.clone());
        }
    }
    let is_right = |(time_ms, old): (&i64, &SampleValue)| match wanted
        .get(time_ms)
        .filter(|new| !is_stale(new))
    {
        Some(new) => !is_stale(old) && is_close(old, new),
        None => is_stale(old),
    };
    let is_replaced = !is_foreign && !old.iter().all(is_right);
    wanted.retain(|time_ms, _| is_replaced || !old.contains_key(time_ms));
    is_replaced
}
