//! Evaluates one rule group, timestamp after timestamp.
//!
//! The task works in **passes**. A pass evaluates all timestamps that are ready, mostly one. Then
//! it stores their samples, saves the state, and notifies. So after an outage only the state at the
//! end is notified.

mod changes;
mod evaluate;
mod schedule;

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use tokio::sync::{Notify, mpsc};
use tokio::time::{Instant, sleep, timeout};
use tracing::{Instrument, debug_span, error, warn};
use tributary_metadata::DocumentChanges;
use tributary_model::{Labels, Tenant};
use tributary_time::{Millis, Timestamp};

use super::context::{Context, GroupRequest, Position};
use super::incidents::link_slo_alerts;
use super::metrics::GroupMetrics;
use super::notification::take_due;
use super::pace::Pace;
use super::readiness::{Absent, PATIENCE};
use super::role::Deposed;
use crate::cluster::SLO_FILE;
use crate::cluster::document::pack;
use crate::cluster::scheduled_group::ScheduledGroup;
use crate::cluster::versions::RuleVersions;
use crate::definition::RuleGroup;
use crate::evaluation::{Gap, GroupEvaluation, Results};

/// The minimum delay between the time at which a timestamp is due and its evaluation. Samples that
/// an edge has acknowledged need about a second to reach their shards.
const SETTLE: Millis = Millis::from_secs(2);
/// The time limit of a pass, which evaluates consecutive timestamps and then stores their results
/// together. After it, the pass begins no further timestamp.
const PASS_TIME: Duration = Duration::from_secs(5);
/// The largest number of timestamps that are evaluated before their results are stored (one pass).
/// It limits the memory of their samples.
const PASS_TIMESTAMPS: usize = 20;
/// The results of a pass may be so many times as large as those of one timestamp, plus some bytes.
const PASS_GROWTH: usize = 3;
const PASS_SPARE_BYTES: usize = 16 << 10;
/// If the first evaluation of a task is overdue by more than this, the cluster is assumed to have
/// been down. A shorter delay is only a failover of the evaluator.
const DOWNTIME: Millis = Millis::from_secs(30);
/// The size limit of a rule group's state after compression, in bytes.
const MAX_STATE_BYTES: usize = 2 << 20;
/// The time for which stored results are still read from memory. After it, a replica either has
/// them, or knows that it lags and serves no queries.
pub(super) const REPLICATION_TIME: Duration = Duration::from_secs(6);
/// The longest sleep until a timestamp is due. After it the clock is read again, since it may have
/// been set.
const MAX_SLEEP: Duration = Duration::from_secs(10);
/// The longest time between two checks of whether an evaluation that waits for missing data should
/// go on without it.
const MAX_WAIT: Duration = Duration::from_secs(2);
/// The built-in rule group with the alert `TributaryWatchdog`.
const WATCHDOG_GROUP: &str = "tributary-watchdog";

pub(super) struct GroupTask {
    context: Arc<Context>,
    scheduled: Arc<ScheduledGroup>,
    evaluation: GroupEvaluation,
    /// The samples of the current pass.
    results: Results,
    /// The samples of earlier passes, with the time at which they were stored.
    recent: Vec<(Instant, Arc<Results>)>,
    inputs_advanced: Arc<Notify>,
    /// When the rule group last skipped timestamps because it was too slow.
    skipped_at: Option<Timestamp>,
    lacks_shards: bool,
    /// The number of the last notifications that did not fit into a queue.
    dropped: usize,
    /// Whether the last pass has reached the present.
    is_current: bool,
    requests: mpsc::Sender<GroupRequest>,
    /// The definition of the rule group that its saved versions end with, if that is known.
    versioned: Option<Arc<RuleGroup>>,
    pace: Pace,
    /// Documents that are saved with the next state.
    unsaved: DocumentChanges,
    /// When the task began. A new rule group begins with the last timestamp before this time.
    began_at: Timestamp,
    /// Whether the task began after a downtime of the cluster, before which all edges were on time.
    follows_downtime: bool,
}

impl GroupTask {
    pub(super) async fn run(
        context: Arc<Context>,
        scheduled: Arc<ScheduledGroup>,
    ) -> Result<(), Deposed> {
        let saved = scheduled.suspect().compute(|| context.rules.saved_state(&scheduled));
        let saved = saved.inspect_err(|error| {
            let ScheduledGroup { tenant, file, group, .. } = &*scheduled;
            error!(%tenant, file, group = group.name, "{error}");
            *context.metrics.lost_states.lock().entry(tenant.clone()).or_default() = context.now();
        });
        let evaluation = GroupEvaluation::new(saved.unwrap_or_default());
        let began_at = context.now();
        let (requests, mut requested) = mpsc::channel(1);
        let mut task = GroupTask {
            began_at,
            follows_downtime: false,
            context,
            scheduled,
            evaluation,
            results: Default::default(),
            recent: Default::default(),
            inputs_advanced: Arc::default(),
            skipped_at: None,
            lacks_shards: false,
            dropped: 0,
            is_current: false,
            requests,
            versioned: None,
            pace: Pace::default(),
            unsaved: Default::default(),
        };
        task.return_from_the_future();
        task.follows_downtime = task.evaluation.state.evaluated_at.is_some()
            && !task.evaluation.state.lacks_data()
            && began_at - task.due_at(task.next_time()) > DOWNTIME;
        task.publish(false, |_| None);
        let goes_on =
            task.evaluation.state.evaluated_at.is_some() && !task.context.rules.cluster.is_alone();
        if goes_on && !task.scheduled.inputs.is_empty() {
            // The last results of the evaluator before are in no memory of this core.
            sleep(REPLICATION_TIME).await;
        }
        task.find_series().await;
        let mut changes = task.context.loaded.subscribe();
        loop {
            let Some(scheduled) = changes.borrow_and_update().group(&task.scheduled.key).cloned()
            else {
                break;
            };
            if !Arc::ptr_eq(&task.scheduled, &scheduled) {
                task.scheduled = scheduled;
                task.publish(task.is_current, |unchanged| unchanged);
            }
            let arrivals = task.context.resources.arrivals.subscribe();
            if let Ok(request) = requested.try_recv() {
                task.apply(request).await?;
            }
            if task.try_pass().await? {
                continue;
            }
            let until_due = task.due_at(task.next_time()) + SETTLE - task.context.now();
            let is_due = until_due <= Millis::ZERO;
            let pause = if is_due { MAX_WAIT } else { until_due.to_duration().min(MAX_SLEEP) };
            let mut arrivals = is_due.then_some(arrivals);
            let has_arrived = async { arrivals.as_mut()?.changed().await.ok() };
            let woken = async {
                tokio::select! {
                    biased;
                    request = requested.recv() => request,
                    _ = changes.changed() => None,
                    () = task.inputs_advanced.notified(), if is_due => None,
                    Some(()) = has_arrived => None,
                }
            };
            if let Ok(Some(request)) = timeout(pause, woken).await {
                task.apply(request).await?;
            }
        }
        task.remove().await
    }

    /// Evaluates the timestamps that are ready, stores the results and sends notifications (one
    /// pass). Returns false if no timestamp was ready.
    async fn try_pass(&mut self) -> Result<bool, Deposed> {
        self.return_from_the_future();
        self.skip_old_timestamps();
        let Some(absent) = self.ready(self.next_time()).await else { return Ok(false) };
        let ScheduledGroup { tenant, file, group, .. } = &*self.scheduled;
        let span = debug_span!(
            target: "tributary::rules",
            "rule_group",
            %tenant,
            file,
            group = group.name,
        );
        self.scheduled.suspect().run(Box::pin(self.pass(absent).instrument(span))).await?;
        Ok(true)
    }

    /// Evaluates consecutive timestamps while they are ready, and then stores their samples, saves
    /// the state and sends notifications. The first timestamp has to be ready, and `absent` is the
    /// data that it lacks.
    async fn pass(&mut self, mut absent: Absent) -> Result<(), Deposed> {
        let began = Instant::now();
        let first = self.next_time();
        self.follow_edits(first);
        let mut has_caught_up = false;
        let mut has_failed = false;
        for _ in 0..PASS_TIMESTAMPS {
            let time_ms = self.next_time().as_ms();
            let span = debug_span!(target: "tributary::rules", "evaluate", time_ms);
            self.evaluate(&absent, has_failed).instrument(span).await?;
            has_failed |= self.evaluation.state.rules.values().any(|rule| rule.error.is_some());
            let next = self.ready(self.next_time()).await;
            has_caught_up = next.is_none();
            match next {
                Some(next) if began.elapsed() < PASS_TIME && self.can_grow() => absent = next,
                _ => break,
            }
        }
        let last = self.evaluation.state.evaluated_at.unwrap_or(first);
        let span = debug_span!(target: "tributary::rules", "store_samples");
        self.store(first, last).instrument(span).await?;
        let state = &mut self.evaluation.state;
        if self.scheduled.file == SLO_FILE
            && state.rules.values().any(|rule| !rule.alerts.is_empty())
        {
            let rules = &self.context.rules;
            link_slo_alerts(
                state,
                &rules.incidents(&self.scheduled.tenant),
                &rules.options.naming,
                last,
            );
        }
        let is_too_slow = self.pace.end_pass(Instant::now(), has_caught_up);
        if is_too_slow {
            self.skip_due_timestamps();
        }
        self.save().await?;
        let is_current = is_too_slow
            || self.context.now() - self.due_at(self.next_time()) < 2 * PATIENCE
            || (has_caught_up && self.follows_current_inputs());
        self.publish(is_current, |_| (!has_failed).then_some(first));
        self.notify();
        Ok(())
    }

    /// Whether the results of this pass are small enough for those of another timestamp. Mostly it
    /// has the same series, and adds little.
    fn can_grow(&self) -> bool {
        self.results.bytes() <= PASS_GROWTH * self.evaluation.held_bytes() + PASS_SPARE_BYTES
    }

    async fn save(&mut self) -> Result<(), Deposed> {
        let mut states = std::mem::take(&mut self.unsaved);
        states.insert(self.scheduled.key.clone(), Some(self.packed_state()));
        let span = debug_span!(target: "tributary::rules", "save_state");
        self.context.role.save_soon(states, self.linger()).instrument(span).await
    }

    fn linger(&self) -> Duration {
        self.context.resources.linger(self.scheduled.group.interval)
    }

    fn notify(&mut self) {
        if !self.is_current || self.is_silenced_watchdog() {
            return;
        }
        let catalogue = self.context.rules.catalogue();
        let is_tenant = |name: &str| {
            Tenant::new(name).is_ok_and(|tenant| {
                tenant.is_system() || (tenant != Tenant::default() && catalogue.has_tenant(&tenant))
            })
        };
        let now = self.context.now();
        let due = take_due(&self.scheduled, &mut self.evaluation.state, is_tenant, now);
        if !due.is_empty() {
            self.dropped = self.context.notify_in(&self.scheduled.lane(), &due);
        }
    }

    /// Whether the rule group is lagging only because other rule groups are, for example by their
    /// `query_offset`.
    fn follows_current_inputs(&self) -> bool {
        let inputs = &self.scheduled.inputs;
        let positions = self.context.positions.lock();
        !inputs.is_empty()
            && inputs.iter().all(|input| positions.get(input).is_some_and(|input| input.is_current))
    }

    /// Whether this is the rule group of the Watchdog alert while alerting is impaired. Its
    /// notifications then stop, which is how the receiver learns that other alerts may not fire.
    fn is_silenced_watchdog(&self) -> bool {
        let has_error = self.evaluation.state.rules.values().any(|rule| rule.error.is_some());
        self.scheduled.is_built_in()
            && self.scheduled.group.name == WATCHDOG_GROUP
            && (has_error || self.lacks_shards || self.context.rules.is_alerting_impaired())
    }

    /// Stores the samples of a pass. If the shards do not accept them, alerting continues anyway.
    async fn store(&mut self, first: Timestamp, last: Timestamp) -> Result<(), Deposed> {
        let ScheduledGroup { tenant, file, group, .. } = &*self.scheduled.clone();
        let stored =
            self.context.role.store(self.results.iter(), first - Millis::ONE, self.linger());
        if let Err(error) = stored.await? {
            if self.evaluation.state.rules.values().all(|rule| rule.error.is_none())
                && !self.lacks_shards
            {
                warn!(%tenant, file, group = group.name, %error, "the results of rules could not be stored");
            }
            for rule in self.evaluation.state.rules.values_mut() {
                rule.error
                    .get_or_insert_with(|| format!("some results could not be stored: {error}"));
            }
            self.add_gap(first, last, "the shards did not take the results".into());
        }
        self.recent.retain(|(stored, _)| stored.elapsed() < REPLICATION_TIME);
        self.recent.push((Instant::now(), Arc::new(std::mem::take(&mut self.results))));
        Ok(())
    }

    fn add_gap(&mut self, from: Timestamp, to: Timestamp, reason: String) {
        if self.scheduled.group.has_recording_rules() {
            let gap = Gap { from, to, reason, data_at: None };
            self.evaluation.state.add_gap(gap, self.scheduled.group.interval);
        }
    }

    /// Encodes the state for saving. If it is too large, the rules with the most alerts lose them.
    fn packed_state(&mut self) -> Bytes {
        let scheduled = &self.scheduled;
        let state = &mut self.evaluation.state;
        if !state.gaps.is_empty() {
            let backfills = self.context.rules.backfills(&scheduled.tenant);
            state.gaps.retain(|gap| {
                !backfills.iter().any(|backfill| backfill.has_filled(scheduled, gap))
            });
        }
        loop {
            let packed = pack(state);
            if packed.len() <= MAX_STATE_BYTES {
                return packed;
            }
            let largest = state
                .rules
                .values_mut()
                .filter(|rule| !rule.alerts.is_empty())
                .max_by_key(|rule| rule.alerts.len());
            let Some(largest) = largest else { return packed };
            largest.alerts.clear();
            largest.error = Some("the alerts of the rule group are too large: aggregate them, or shorten their annotations".into());
        }
    }

    /// Publishes the rule group's progress to the metrics and to the rule groups that wait for its
    /// results. `complete_from` maps the old value of [`Position::complete_from`], which a backfill
    /// may have cleared, to the new one.
    fn publish(
        &mut self,
        is_current: bool,
        complete_from: impl FnOnce(Option<Timestamp>) -> Option<Timestamp>,
    ) {
        self.is_current = is_current;
        let scheduled = self.scheduled.clone();
        let state = &self.evaluation.state;
        let key = scheduled.key.clone();
        let failing = state.rules.values().filter(|rule| rule.error.is_some()).count();
        let metrics = GroupMetrics {
            scheduled: scheduled.clone(),
            due_at: self.due_at(self.next_time()),
            skipped_at: self.skipped_at,
            failing,
            seconds: state.seconds,
        };
        self.context.metrics.groups.lock().insert(key.clone(), metrics);
        let recent = self.recent.iter().map(|(_, results)| results.clone()).collect();
        let mut positions = self.context.positions.lock();
        let position = Position {
            inputs_advanced: self.inputs_advanced.clone(),
            complete_from: complete_from(positions.get(&key).and_then(|own| own.complete_from)),
            until: self.next_time() - Millis::ONE,
            last_begun: self.next_time() - self.scheduled.group.interval,
            requests: self.requests.clone(),
            is_current,
            recent,
        };
        positions.insert(key, position);
        for reader in scheduled.readers.iter().filter_map(|reader| positions.get(reader)) {
            reader.inputs_advanced.notify_one();
        }
    }

    /// Ends the series of a rule group that was deleted, and deletes its state. Alertmanagers
    /// resolve its alerts when they expire. A paused rule group keeps its state.
    async fn remove(mut self) -> Result<(), Deposed> {
        let key = self.scheduled.key.clone();
        if self.context.tenant_rules().is_paused(&key) {
            return Ok(());
        }
        let time = self.next_time().min(self.context.now());
        self.context.metrics.groups.lock().remove(&key);
        self.context.positions.lock().remove(&key);
        self.evaluation.remove_rules(|_| true, time, &mut self.results);
        // A rule group that was renamed or moved continues with the same series.
        let loaded = self.context.tenant_rules();
        self.results.retain(|metric| {
            let rules = loaded.groups.iter().flat_map(|other| &other.group.rules);
            let rules: Vec<_> = rules.filter(|rule| rule.metrics().contains(&metric)).collect();
            move |series: &Labels| !rules.iter().any(|rule| rule.may_write(series))
        });
        self.store(time, time).await?;
        self.context.role.save([(RuleVersions::key(&key), None), (key, None)].into()).await
    }
}
