//! Searches the incidents of one tenant. The present comes first. Late data is examined in between,
//! with a small share of the evaluator's time.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use tokio::time::{Instant, sleep, sleep_until};
use tracing::{debug, info, warn};
use tributary_incidents::{Present, Priority, Progress, Reader, STEP, Watcher};
use tributary_metadata::DocumentChanges;
use tributary_model::{Feed, FeedKind, Tenant};
use tributary_query::source::SourceError;
use tributary_reader::{EdgeWatermark, QueryOptions};
use tributary_runtime::poll_off_runtime;
use tributary_time::{Millis, Timestamp};

use super::alerts::{alert_labels, is_due, notification};
use super::present::{SETTLE, present};
use crate::cluster::document::{Kind, pack};
use crate::evaluator::context::Context;
use crate::evaluator::metrics::ExaminationMetrics;
use crate::evaluator::notification::VALID;
use crate::evaluator::readiness::Delay;
use crate::evaluator::role::Deposed;
use crate::slo::Objectives;

/// The interval at which the search for incidents checks whether the data of an overdue 30-second
/// step has arrived.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// The backoff after a read has failed.
const RETRY_BACKOFF: Duration = Duration::from_secs(5);
/// The interval of the checks for late data while it is arriving. An edge flushes at least once in
/// this time.
const GROWING_CHECK_INTERVAL: Duration = Duration::from_secs(11);
/// The interval of the checks for late data in the task's first minute.
const QUICK_CHECK_INTERVAL: Duration = Duration::from_secs(3);
/// The usual interval of the checks for late data.
const CHECK_INTERVAL: Duration = Duration::from_secs(30);
/// The minimum interval between a tenant's checks for late data is this time multiplied by the
/// number of tenants, so that the checks of all tenants together cost little.
const CHECK_INTERVAL_PER_TENANT: Duration = Duration::from_millis(500);
/// A check for late data is followed by a pause of at least this many times its duration.
const CHECK_PAUSE_FACTOR: u32 = 400;
/// The factor that replaces `CHECK_PAUSE_FACTOR` while late data is arriving.
const GROWING_PAUSE_FACTOR: u32 = 40;
/// The longest pause between two checks for late data. The pause grows with a check's duration, but
/// a check also takes long while a shard has no leader, which must not suspend the checks for
/// hours.
const MAX_CHECK_PAUSE: Duration = Duration::from_secs(15 * 60);
/// How long the checks for late data are postponed each time that the stored span metrics are found
/// unchanged. It is one and a half steps, so that the next step can postpone them again.
const UNCHANGED_PAUSE: Duration = Millis::from_ms(3 * STEP.as_ms() / 2).to_duration();
/// The size of a tenant's state from which on its search runs off the async runtime. A search with
/// less state computes too briefly to be worth a thread of its own.
const LARGE_STATE_BYTES: usize = 256 << 10;
/// How long after its start the task checks for late data at `QUICK_CHECK_INTERVAL`, since a new
/// node often receives historical data.
const YOUNG: Duration = Duration::from_secs(60);
/// An alert is repeated for this long after it was last known to fire: as resolved, in case an
/// Alertmanager was unreachable, or as firing, while the search fails.
const REPEATED: Millis = Millis::from_mins(15);
const NO_ALERTMANAGER: &str =
    "notify_incidents is on, but this tenant has no Alertmanager: add one to rules.alertmanagers";

pub(in crate::evaluator) struct IncidentTask {
    context: Arc<Context>,
    tenant: Tenant,
    watcher: Watcher,
    /// The progress as it was saved last.
    saved: Progress,
    /// The error of the last read, if it has failed.
    error: Option<String>,
    /// The incidents whose alerts have fired lately, with the time at which they last did.
    last_firing: BTreeMap<String, Timestamp>,
    /// An incident's alert fires only if the incident was still visible in the data after this
    /// time. After a downtime or a restore, the Alertmanagers have resolved all alerts, and an
    /// incident that is recorded as ongoing may have ended.
    shown_after: Timestamp,
    /// Whether all shards could be read a moment ago.
    has_all_shards: bool,
    began: Instant,
    /// When the task next checks for late data, indexed by priority.
    check_at: [Instant; 2],
    /// The time until which the checks for late data are postponed, because the stored span metrics
    /// were unchanged at the last step.
    unchanged_until: Instant,
}

#[derive(Clone, Copy, Debug)]
enum Work<'a> {
    Follow(&'a Present),
    CheckHistory(Priority),
    Replay(Priority),
}

impl IncidentTask {
    /// Searches the incidents of a tenant until the tenant is removed.
    pub(in crate::evaluator) async fn run(context: Arc<Context>) -> Result<(), Deposed> {
        let tenant = context.tenant.clone();
        let rules = &context.rules;
        let saved = rules.progress(&tenant);
        let watcher =
            Watcher::new(rules.incidents(&tenant), saved.clone(), rules.options.max_points);
        let firing = watcher
            .records()
            .filter(|record| record.is_ongoing() && !record.alert_labels.is_empty());
        let last_firing =
            firing.map(|record| (record.incident.id.clone(), context.now())).collect();
        let were_resolved = context.now() - saved.examined_to > VALID;
        let shown_after = if were_resolved { context.now() - 2 * STEP } else { Timestamp::MIN };
        let mut task = IncidentTask {
            context,
            tenant,
            watcher,
            saved,
            error: None,
            last_firing,
            shown_after,
            has_all_shards: false,
            began: Instant::now(),
            check_at: [Instant::now(); 2],
            unchanged_until: Instant::now(),
        };
        while task.context.tenant_rules().has_objectives() {
            let Some(present) = task.present().await else {
                task.send_alerts();
                sleep(RETRY_BACKOFF).await;
                continue;
            };
            let now = Instant::now();
            let next = task.work_on_late_data(now);
            if !task.watcher.has_reached(&present) {
                task.work(Work::Follow(&present)).await?;
                // While the task catches up, it does not know which incidents go on.
                if task.watcher.has_reached(&present) {
                    task.fire().await?;
                }
                task.send_alerts();
            } else if !task.has_all_shards {
                sleep(RETRY_BACKOFF).await;
            } else if let Some((_, work)) = next.iter().find(|(at, _)| now >= *at) {
                task.work(*work).await?;
            } else {
                let until_due = present.end + STEP + SETTLE - task.context.now();
                let due_at = now + POLL_INTERVAL.max(until_due.to_duration());
                sleep_until(next.iter().map(|(at, _)| *at).fold(due_at, Instant::min)).await;
            }
        }
        task.context.metrics.examinations.lock().remove(&task.tenant);
        Ok(())
    }

    /// The data that can be examined now. `None` while no shard can be read.
    async fn present(&mut self) -> Option<Present> {
        let freshness = self.context.resources.freshness().await;
        let metadata = self.context.rules.cluster.metadata();
        self.has_all_shards = freshness.has_all_shards;
        let is_read = freshness.has_all_shards || !freshness.edges.is_empty();
        let mut freshness = freshness.for_tenant(&self.tenant);
        self.context.apply_handovers(&mut freshness.edges);
        let has_spans =
            |edge: &EdgeWatermark| edge.feed.series(&self.tenant, FeedKind::Spans).next().is_some();
        let edges = std::mem::take(&mut freshness.edges).into_iter();
        let edges = edges
            .filter(|edge| Delay::for_edge(edge, &freshness) == Delay::OnTime || has_spans(edge));
        freshness.edges = edges.collect();
        let mut members = metadata.edges.clone();
        members.retain(|_, edge| metadata.may_feed(edge, &self.tenant));
        let services_of = |id| {
            let edge = freshness.edges.iter().find(|edge| edge.edge == id);
            let feed = edge.map_or_else(|| metadata.feed(id), |edge| edge.feed.clone());
            let services = feed.values(&self.tenant, FeedKind::Spans, Feed::SERVICE)?;
            Some(services.into_iter().map(String::from).collect())
        };
        is_read.then(|| present(&freshness, &members, services_of, self.context.now()))
    }

    /// Lists the pending checks and replays of late data, the most important first, each with the
    /// time at which it is due.
    fn work_on_late_data(&self, now: Instant) -> Vec<(Instant, Work<'static>)> {
        let checks = Priority::ALL.into_iter().map(|priority| {
            let due_at = self.check_at[priority as usize];
            // The revision of the history can miss a change, so it delays a check only for a while.
            let delayed_at = self.unchanged_until.clamp(due_at, due_at + MAX_CHECK_PAUSE);
            (delayed_at, Work::CheckHistory(priority))
        });
        let ready = Priority::ALL.into_iter().filter(|priority| self.watcher.can_replay(*priority));
        let replays = ready.map(|priority| {
            (self.context.resources.replays[priority as usize].free_at(now), Work::Replay(priority))
        });
        checks.chain(replays).collect()
    }

    /// Schedules the next check or replay of late data after `work` has taken `duration`. The
    /// longer it has taken, the longer the pause. `revision` is that of the history that it has read.
    fn pause_after(&mut self, work: Work<'_>, duration: Duration, revision: Option<u64>) {
        match work {
            Work::Follow(_) => self.compare_history(revision),
            Work::Replay(priority) => {
                self.context.resources.replays[priority as usize].spend(duration);
            }
            Work::CheckHistory(priority) => {
                let tenants = self.context.metrics.examinations.lock().len() as u32;
                let shared = (CHECK_INTERVAL_PER_TENANT * tenants).min(MAX_CHECK_PAUSE);
                let (interval, factor) = if self.watcher.is_history_growing(priority) {
                    (GROWING_CHECK_INTERVAL, GROWING_PAUSE_FACTOR)
                } else if self.began.elapsed() < YOUNG {
                    (QUICK_CHECK_INTERVAL.max(shared), CHECK_PAUSE_FACTOR)
                } else {
                    (CHECK_INTERVAL.max(shared), CHECK_PAUSE_FACTOR)
                };
                let pause = (factor * duration).clamp(interval, MAX_CHECK_PAUSE);
                self.check_at[priority as usize] = Instant::now() + pause;
            }
        }
    }

    /// Postpones the checks for late data while the revision of the stored span metrics is the one
    /// that they last saw. When it changes, they are due at once.
    fn compare_history(&mut self, revision: Option<u64>) {
        let now = Instant::now();
        if self.watcher.confirm_history(revision, self.context.now()) {
            if self.began.elapsed() > YOUNG {
                self.unchanged_until = now + UNCHANGED_PAUSE;
            }
        } else if self.unchanged_until > now {
            self.unchanged_until = now;
            self.check_at = [now; 2];
        }
    }

    /// Examines new data for incidents, checks for late data or replays it, as `work` says, and
    /// saves the results.
    async fn work(&mut self, work: Work<'_>) -> Result<(), Deposed> {
        self.watcher.limit_memory(self.memory_share_bytes());
        let IncidentTask { context, tenant, watcher, .. } = self;
        let now = context.now();
        let is_brief = match work {
            Work::Follow(present) => {
                // After a start, the state is still to be read.
                let is_small = match watcher.heap_bytes() {
                    0 => !watcher.progress().has_data(),
                    bytes => bytes < LARGE_STATE_BYTES,
                };
                is_small && present.end - watcher.progress().examined_to <= 2 * STEP
            }
            Work::CheckHistory(_) => true,
            Work::Replay(_) => false,
        };
        // Without a gap, the services of a shard that has been lost since would seem to have
        // stopped.
        let needs_all_shards = self.has_all_shards;
        let source = context.query(QueryOptions { needs_all_shards, ..QueryOptions::only_spans() });
        let reader = Reader {
            source: &source,
            tenant,
            naming: &context.rules.options.naming,
            matchers: Vec::new(),
            complete_to: now,
            warnings: Default::default(),
        };
        let (origin, reads): (_, BoxFuture<'_, Result<(), SourceError>>) = match work {
            Work::Follow(present) => ("incidents", Box::pin(watcher.follow(&reader, present))),
            Work::CheckHistory(priority) => {
                let source = &source;
                let reader = &reader;
                let check = async move {
                    let revision = source.history_revision(reader.tenant).await;
                    watcher.check_history(reader, priority, revision, now).await
                };
                ("late data for incidents", Box::pin(check))
            }
            Work::Replay(priority) => {
                ("incidents in late data", Box::pin(watcher.replay(&reader, priority)))
            }
        };
        let mut duration = Duration::ZERO;
        let timed = Box::pin(async {
            let began = Instant::now();
            let outcome = if is_brief { reads.await } else { poll_off_runtime(reads).await };
            duration = began.elapsed();
            outcome
        });
        let error = context.search(origin, timed).await.err().map(|error| error.to_string());
        if let Some(error) = &error
            && self.error.is_none()
        {
            warn!(tenant = %self.tenant, error, "the search for incidents has failed, and is tried again");
        }
        // A step that lacks some data leaves it to the checks, although it was not late.
        let is_complete = needs_all_shards && error.is_none();
        let revision = if is_complete { source.history_revision(&self.tenant).await } else { None };
        self.error = error;
        debug!(tenant = %self.tenant, ?work, ?duration, "incidents were searched");
        self.pause_after(work, duration, revision);
        self.context.metrics.examination_ms.add(duration.as_millis() as u64);
        self.save().await?;
        if self.error.is_some() {
            sleep(RETRY_BACKOFF).await;
        }
        Ok(())
    }

    /// The memory limit of this tenant's search: what the other tenants leave of the budget, and at
    /// least an equal share.
    fn memory_share_bytes(&self) -> usize {
        let budget = self.context.rules.options.incidents_bytes;
        let examinations = self.context.metrics.examinations.lock();
        let others = examinations.iter().filter(|(tenant, _)| **tenant != self.tenant);
        let used = others.map(|(_, other)| other.bytes).sum();
        budget.saturating_sub(used).max(budget / examinations.len().max(1))
    }

    async fn save(&mut self) -> Result<(), Deposed> {
        let lacks_alertmanager = !self.context.resources.alertmanagers.has_any_for(&self.tenant)
            && self.wants_notifications();
        let IncidentTask { context, tenant, watcher, .. } = self;
        let mut states = DocumentChanges::new();
        for (id, record) in watcher.take_unsaved() {
            let key = Kind::Incident.key(tenant, &id);
            if let Some(new) = record
                && !context.rules.cluster.rule_states().states.contains_key(&key)
            {
                info!(%tenant, id, "an incident was found: {}", new.incident.text);
            }
            states.insert(key, record.map(pack));
        }
        let mut progress = watcher.progress().clone();
        if let Some(error) = &self.error {
            progress.problem = format!("the search for incidents fails: {error}");
        } else if lacks_alertmanager && progress.problem.is_empty() {
            progress.problem = NO_ALERTMANAGER.into();
        }
        let metrics = ExaminationMetrics {
            examined_to: progress.examined_to,
            ongoing: watcher.records().filter(|record| record.is_ongoing()).count(),
            bytes: watcher.heap_bytes(),
        };
        context.metrics.examinations.lock().insert(tenant.clone(), metrics);
        // Most tenants of some clusters send no spans.
        let is_news =
            progress.has_data() || self.saved.has_data() || progress.problem != self.saved.problem;
        if is_news && progress != self.saved {
            states.insert(Kind::Examination.key(tenant, ""), Some(pack(&progress)));
            self.saved = progress;
        }
        if states.is_empty() {
            return Ok(());
        }
        // A task that catches up has further work waiting.
        let is_current = context.now() - self.saved.examined_to < 2 * STEP + SETTLE;
        let linger = if is_current { context.resources.linger(STEP) } else { Duration::ZERO };
        context.role.save_soon(states, linger).await
    }

    fn wants_notifications(&self) -> bool {
        let text = self.context.rules.objectives_text(&self.tenant).unwrap_or_default();
        !text.is_empty() && Objectives::parse(&text).is_ok_and(|given| given.notifies_incidents())
    }

    /// Marks the alerts of ongoing incidents as firing, and saves the labels of new ones.
    async fn fire(&mut self) -> Result<(), Deposed> {
        let now = self.context.now();
        let notifies = self.wants_notifications()
            && self.context.resources.alertmanagers.has_any_for(&self.tenant);
        let mut new = Vec::new();
        for record in self.watcher.records().filter(|record| record.is_ongoing()) {
            let incident = &record.incident;
            let is_new = record.alert_labels.is_empty();
            if !notifies {
                self.last_firing.remove(&incident.id);
            } else if record.last_seen() > self.shown_after && (!is_new || is_due(incident, now)) {
                self.last_firing.insert(incident.id.clone(), now);
                if is_new {
                    new.push((incident.id.clone(), alert_labels(incident)));
                }
            }
        }
        for (id, labels) in new {
            self.watcher.set_alert_labels(&id, labels);
        }
        // The next evaluator has to send the same labels.
        self.save().await
    }

    /// Sends the alerts that fire, and the ends of those that did.
    fn send_alerts(&mut self) {
        let now = self.context.now();
        self.last_firing.retain(|_, last_firing| now - *last_firing < REPEATED);
        let url = &self.context.rules.options.external.url;
        let due = self.watcher.records().filter(|record| {
            self.last_firing.contains_key(&record.incident.id)
                && (!record.is_ongoing() || record.last_seen() > self.shown_after)
        });
        let due: Vec<_> = due.map(|record| notification(record, &self.tenant, url, now)).collect();
        self.context.notify(&due);
    }
}

/// Deletes the incidents of a tenant, and what it has saved about late data, for as long as it does not exist.
pub(in crate::evaluator) async fn forget_removed_tenant(
    context: Arc<Context>,
) -> Result<(), Deposed> {
    let Context { tenant, rules, role, .. } = &*context;
    while !context.tenant_rules().has_objectives() {
        let book = rules.cluster.rule_states();
        let mut removed = DocumentChanges::new();
        for kind in [Kind::Incident, Kind::Examination, Kind::LateCursor, Kind::Import] {
            let names = kind.named(&book.states, tenant);
            removed.extend(names.map(|(name, _)| (kind.key(tenant, name), None)));
        }
        drop(book);
        role.save(removed).await?;
        sleep(CHECK_INTERVAL).await;
    }
    Ok(())
}
