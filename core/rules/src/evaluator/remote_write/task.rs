//! Moves the position of one target forward.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use tokio::time::{Instant, sleep};
use tributary_metadata::DocumentChanges;
use tributary_prometheus::{SeriesPoints, divide_into_requests};
use tributary_proto::EdgeId;
use tributary_query::source::{Selection, Series, SeriesSource, SourceError};
use tributary_reader::{EdgeWatermark, FedSeries, QueryOptions, Selector};
use tributary_runtime::MAX_CLOCK_OFFSET;
use tributary_time::{Millis, Timestamp};

use super::metrics::TargetMetrics;
use super::sender::{Known, Sender};
use crate::cluster::document::{Key, Kind, pack, unpack};
use crate::cluster::remote_write_target::{RemoteWriteTarget, TargetPosition};
use crate::definition::Rule;
use crate::evaluation::Lane;
use crate::evaluator::context::Context;
use crate::evaluator::late_pace::LatePace;
use crate::evaluator::outages;
use crate::evaluator::readiness::Delay;
use crate::evaluator::role::Deposed;

/// How often samples are sent. Data is read this long after it was found to be complete, so that
/// all replicas have it.
pub(super) const SEND_EVERY: Duration = Duration::from_secs(10);
/// The longest range of time that is read at once.
pub(super) const MAX_CHUNK: Millis = Millis::from_mins(10);
/// The length at which a time range with too many samples for one read is no longer halved.
pub(super) const MIN_CHUNK: Millis = Millis::SECOND;
/// If a time range that was sent had fewer samples than this, the next one is twice as long.
pub(super) const SMALL_CHUNK_SAMPLES: usize = 250_000;
pub(super) const REQUEST_SAMPLES: usize = 2000;
/// The number of requests in a round, which are sent at the same time.
pub(super) const ROUND_REQUESTS: usize = 4;
/// How far the saved position may fall behind while there is nothing to send.
const MAX_UNSAVED: Millis = Millis::from_mins(5);

pub(crate) struct TargetTask {
    pub(super) context: Arc<Context>,
    pub(super) sender: Sender,
    key: Key,
    pub(super) position: TargetPosition,
    /// The time up to which the saved position says that samples were sent.
    saved_until: Timestamp,
    /// The ends of the time ranges that were sent once and wait to be sent a second time
    /// (`resend`), each with the time at which it was sent.
    unsettled: VecDeque<(Instant, Timestamp)>,
    chunk_length: Millis,
    pub(super) late_pace: LatePace,
    pub(super) is_sending_late: bool,
    pub(super) late_chunk_length: Millis,
    /// How often the first late samples that wait have been sent.
    pub(super) late_attempts: u32,
}

/// Which of a target's series are read.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Included {
    All,
    /// The series with stored samples, without the counters that are made of deltas.
    Stored,
}

/// The targets that get the series of a tenant.
pub(crate) fn targets_of(context: &Context) -> impl Iterator<Item = &RemoteWriteTarget> {
    let exists = context.rules.catalogue().has_tenant(&context.tenant);
    let targets = context.rules.options.remote_write.iter();
    targets.filter(move |target| target.takes(&context.tenant, exists))
}

impl TargetTask {
    /// Sends a target's samples from its saved position on. A new target begins with the present.
    pub(crate) async fn run(
        context: Arc<Context>,
        target: RemoteWriteTarget,
    ) -> Result<(), Deposed> {
        let key = Kind::Target.key(&context.tenant, &target.name);
        let saved = context
            .rules
            .cluster
            .rule_states()
            .states
            .get(&key)
            .and_then(|saved| unpack(saved).ok());
        let now = context.now();
        let position = saved.unwrap_or(TargetPosition {
            sent_until: now,
            chunk: None,
            settled_until: now,
            abandoned_until: now,
            late: None,
        });
        let tenant = context.tenant.clone();
        let metrics = {
            let mut targets = context.metrics.targets.lock();
            let metrics: &Arc<TargetMetrics> = targets.entry(target.name.clone()).or_default();
            metrics.sent_until.lock().insert(tenant.clone(), position.sent_until);
            Arc::clone(metrics)
        };
        let mut task = TargetTask {
            context,
            sender: Sender::new(target, tenant, metrics),
            key,
            saved_until: position.sent_until,
            position,
            unsettled: VecDeque::new(),
            chunk_length: Millis::MINUTE,
            late_pace: LatePace::default(),
            is_sending_late: true,
            late_chunk_length: Millis::MINUTE,
            late_attempts: 0,
        };
        if !task.sender.target.resend.is_zero() {
            task.position.sent_until = task.position.settled_until;
            task.position.chunk = None;
        }
        task.find_late_periods().await;
        task.save().await?;
        while targets_of(&task.context).any(|target| target.name == task.sender.target.name) {
            task.return_from_the_future();
            let complete = task.complete_until().await;
            sleep(SEND_EVERY).await;
            let Some((until, late_edges)) = complete else { continue };
            task.find_late_periods().await;
            while task.position.sent_until < until && task.send_chunk(until, &late_edges).await? {}
            task.send_late_samples().await?;
        }
        // The tenant was deleted.
        task.sender.metrics.sent_until.lock().remove(&task.context.tenant);
        task.context.role.save([(task.key, None)].into()).await
    }

    /// Resets the target's position to the present if it lies in the future, because the cluster's
    /// clock was ahead. Otherwise sending would wait until that time.
    fn return_from_the_future(&mut self) {
        let now = self.context.now();
        let TargetPosition { sent_until, settled_until, .. } = self.position;
        if sent_until > now.saturating_add(MAX_CLOCK_OFFSET) {
            let sent_until = settled_until.min(now);
            self.position = TargetPosition {
                sent_until,
                chunk: None,
                settled_until: sent_until,
                abandoned_until: now,
                late: self.position.late.take(),
            };
            self.unsettled.clear();
        }
    }

    /// The time up to which samples can be sent, and the edges that are not waited for any longer.
    async fn complete_until(&self) -> Option<(Timestamp, BTreeSet<EdgeId>)> {
        let context = &self.context;
        let target = &self.sender.target;
        let freshness = context.freshness().await;
        if !freshness.has_all_shards {
            self.sender.report_failure("some shards cannot be read");
            return None;
        }
        let loaded = context.tenant_rules();
        let now = context.now();
        let healing = context.rules.healing(&context.tenant);
        let unhealed = outages::unhealed(context, &healing);
        let mut limits = Vec::new();
        for scheduled in &loaded.groups {
            let is_selected =
                |rule: &&Rule| target.selectors.iter().any(|selector| rule.may_match(selector));
            for rule in scheduled.group.rules.iter().filter(is_selected) {
                let stored = context.positions.lock().get(&scheduled.key).map(|own| own.until);
                limits.push(stored.unwrap_or(Timestamp::MIN));
                let edges = unhealed(scheduled.id_of(rule)).into_iter();
                let edges = edges.filter(|edge| outages::feeds(context, edge, scheduled, rule));
                limits.extend(edges.map(|edge| edge.watermark - Millis::ONE));
            }
        }
        let is_awaited = |edge: &&EdgeWatermark| {
            let views = context.rules.views(&context.tenant);
            let feeds = |matchers: &Vec<_>| {
                let selector = Selector::new(matchers, &views);
                !FedSeries::select(&edge.feed, &context.tenant, &selector).is_empty()
            };
            Delay::for_edge(edge, &freshness) != Delay::Late || target.selectors.iter().any(feeds)
        };
        // A group that begins in the next window has a sample at the end of this one. So the
        // watermark must be beyond the time.
        let awaited = freshness.edges.iter().filter(is_awaited);
        limits.extend(awaited.map(|edge| edge.watermark.saturating_sub(Millis::ONE)));
        let [latest, earliest] =
            [target.delay, target.max_wait].map(|age| now - Millis::from_duration(age));
        // After the cluster was down, edges and rules need some time to catch up.
        let earliest = if earliest < context.began_at { Timestamp::MIN } else { earliest };
        let until = limits.into_iter().min().unwrap_or(latest).max(earliest).min(latest);
        let late_edges = freshness.edges.iter().filter(|edge| edge.watermark <= until);
        Some((until, late_edges.map(|edge| edge.edge).collect()))
    }

    /// Reads and sends the next chunk, up to `until` at most. Returns false if the read has
    /// failed, so that it is better to wait.
    async fn send_chunk(
        &mut self,
        until: Timestamp,
        late_edges: &BTreeSet<EdgeId>,
    ) -> Result<bool, Deposed> {
        let TargetPosition { sent_until, abandoned_until, .. } = self.position;
        // A request must not have new samples of a series together with known ones, for which the
        // target may reject it.
        let until = if sent_until < abandoned_until { until.min(abandoned_until) } else { until };
        let mut was_begun = self.position.chunk.is_some();
        let (end, done) = self
            .position
            .chunk
            .clone()
            .unwrap_or((until.min(sent_until + self.chunk_length), None));
        let mut series = match self.read(sent_until, end, late_edges, Included::All).await {
            Ok(series) => series,
            Err(SourceError::TooMuch(_)) if end - sent_until > MIN_CHUNK => {
                self.chunk_length = (end - sent_until) / 2;
                let begun = self.position.chunk.take();
                self.position.abandoned_until =
                    begun.map_or(abandoned_until, |(end, _)| end.max(abandoned_until));
                return Ok(true);
            }
            Err(error) => {
                self.sender.report_failure(&error.to_string());
                return Ok(false);
            }
        };
        if series.iter().map(|(_, points)| points.len()).sum::<usize>() < SMALL_CHUNK_SAMPLES {
            self.chunk_length = MAX_CHUNK.min(2 * self.chunk_length);
        }
        series.retain(|(labels, _)| Some(labels) > done.as_ref());
        let mut done = done;
        self.sender.begin_chunk();
        let requests: Vec<_> = divide_into_requests(&series, REQUEST_SAMPLES).collect();
        for round in requests.chunks(ROUND_REQUESTS) {
            let known = if was_begun || sent_until < abandoned_until {
                Known::Part
            } else {
                Known::Nothing
            };
            self.position.chunk = Some((end, done));
            self.save().await?;
            self.send_round(round, known).await;
            done =
                round.last().and_then(|request| request.last()).map(|(labels, _)| labels.clone());
            was_begun = false;
        }
        self.advance_to(end);
        self.settle(late_edges).await;
        if !series.is_empty() || end - self.saved_until >= MAX_UNSAVED {
            self.save().await?;
        }
        Ok(true)
    }

    /// The samples with `start < time <= end`, in the order of their labels.
    pub(super) async fn read(
        &self,
        start: Timestamp,
        end: Timestamp,
        late_edges: &BTreeSet<EdgeId>,
        included: Included,
    ) -> Result<Vec<SeriesPoints>, SourceError> {
        let read = Box::pin(self.read_selectors(start, end, late_edges, included));
        let lane = Lane::built_in(&self.context.tenant);
        self.context.read(&lane, &self.sender.target.name, read).await
    }

    async fn read_selectors(
        &self,
        start: Timestamp,
        end: Timestamp,
        late_edges: &BTreeSet<EdgeId>,
        included: Included,
    ) -> Result<Vec<SeriesPoints>, SourceError> {
        let limit = self.context.rules.options.max_points;
        let mut points = 0;
        let not_awaited = late_edges.clone();
        let source = self.context.query(QueryOptions { not_awaited, ..QueryOptions::default() });
        let mut by_labels = BTreeMap::new();
        for matchers in &self.sender.target.selectors {
            let selection = Selection {
                tenant: self.context.tenant.clone(),
                matchers: matchers.clone(),
                start,
                end,
            };
            let mut found = source.select(&selection).await?;
            if let Some(warning) = found.warnings.iter().rfind(|warning| warning.is_incomplete()) {
                return Err(SourceError::Store(warning.to_string()));
            }
            // A request has the buckets of each repetition of a histogram.
            points += found.series.iter().map(Series::written_size).sum::<usize>();
            if points > limit {
                return Err(SourceError::TooMuch(format!(
                    "it has {points} points, and may have {limit}, which depend on the setting memory"
                )));
            }
            // As in queries, a span metric hides stored samples with the same labels.
            found.series.sort_by_key(|series| series.complete_to.is_some());
            for series in found.series {
                if included == Included::Stored && series.complete_to.is_some() {
                    by_labels.remove(&series.labels);
                    continue;
                }
                let points: Vec<_> = series.points().collect();
                by_labels.insert(series.labels, points);
            }
        }
        Ok(by_labels.into_iter().collect())
    }

    fn advance_to(&mut self, sent_until: Timestamp) {
        self.position.sent_until = sent_until;
        self.position.chunk = None;
        self.sender.metrics.sent_until.lock().insert(self.context.tenant.clone(), sent_until);
        self.unsettled.push_back((Instant::now(), sent_until));
    }

    /// Sends chunks for the second time, when `resend` has passed. A target may lose what it has
    /// acknowledged, and be back from its crash before any request fails. So this does not wait for
    /// a failure.
    async fn settle(&mut self, late_edges: &BTreeSet<EdgeId>) {
        let resend = self.sender.target.resend;
        while let Some(&(_, end)) = self.unsettled.front().filter(|(at, _)| at.elapsed() >= resend)
        {
            let read = if resend.is_zero() {
                Ok(Vec::new())
            } else {
                self.read(self.position.settled_until, end, late_edges, Included::All).await
            };
            match read {
                Ok(series) => {
                    let requests: Vec<_> = divide_into_requests(&series, REQUEST_SAMPLES).collect();
                    for round in requests.chunks(ROUND_REQUESTS) {
                        self.send_round(round, Known::All).await;
                    }
                }
                // Late samples have made the chunk too large, and it will stay so.
                Err(SourceError::TooMuch(_)) => self.sender.metrics.failures.add(1),
                Err(error) => return self.sender.report_failure(&error.to_string()),
            }
            self.position.settled_until = end;
            self.unsettled.pop_front();
        }
    }

    async fn send_round(&self, requests: &[&[SeriesPoints]], known: Known) {
        join_all(
            requests.iter().map(|request| self.sender.send(request, known)).collect::<Vec<_>>(),
        )
        .await;
    }

    pub(super) async fn save(&mut self) -> Result<(), Deposed> {
        self.saved_until = self.position.sent_until;
        self.context.role.save([(self.key.clone(), Some(pack(&self.position)))].into()).await
    }
}

/// Deletes the saved position of each remote write target that is not in this core's configuration,
/// once that position is a day old. Until then, the configuration of another core may still have
/// the target.
pub(crate) async fn forget_removed_targets(context: Arc<Context>) -> Result<(), Deposed> {
    loop {
        let tenant = &context.tenant;
        let mut removed = DocumentChanges::new();
        for (name, saved) in Kind::Target.named(&context.rules.cluster.rule_states().states, tenant)
        {
            let is_recent =
                |position: TargetPosition| position.sent_until > context.now() - Millis::DAY;
            if !targets_of(&context).any(|target| target.name == name)
                && !unpack(saved).is_ok_and(is_recent)
            {
                removed.insert(Kind::Target.key(tenant, name), None);
            }
        }
        context.role.save(removed).await?;
        sleep(Duration::from_secs(3600)).await;
    }
}
