//! A single core in memory with an evaluator, under a paused clock. Its edges are batches that the
//! test proposes.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use futures::future::BoxFuture;
use parking_lot::Mutex;
use serde::Deserialize;
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tributary_control::source_changes;
use tributary_core::testing::join_edge;
use tributary_core::{Core, CoreHandle, Environment};
use tributary_disk::memory::MemoryDisk;
use tributary_edge::{Sample, SampleDelivery};
use tributary_metadata::MetadataCommand;
use tributary_model::{
    DeltaSet, Feed, FeedKind, Group, GroupContent, Labels, Layout, MAX_AHEAD, METRIC_NAME,
    SpanKind, StatusCode, Tenant, WindowEnd, rfc3339,
};
use tributary_proto::link::{Levels, SourceReport, SourceReports};
use tributary_proto::{
    Ack, BootId, DeltaBatch, Digest, EdgeId, ProducerId, ProducerMessage, Seq, ShardId,
};
use tributary_query::parse_selector;
use tributary_query::source::{Selection, SeriesSource};
use tributary_reader::QueryReads;
use tributary_rules::{
    AlertmanagerClient, AlertmanagerTarget, Author, FileChange, GroupStatus, Options,
};
use tributary_runtime::testing::TokioClock;
use tributary_runtime::{Cause, Clock, Crash, MetricValue, Outcome, Shutdown};
use tributary_store::{DeleteId, DeleteRequest, TimeRange};
use tributary_time::{Millis, Timestamp};

/// A midnight. Times in the tests are seconds after it.
pub(crate) const START: Timestamp = Timestamp::from_secs(20_000 * 86_400);

pub(crate) struct World {
    pub(crate) core: CoreHandle,
    pub(crate) clock: Arc<TokioClock>,
    disk: MemoryDisk,
    rule_options: Options,
    levels: Levels,
    sent: Arc<Sent>,
    /// The core while it is started, but does not run its services.
    idle: Option<Core>,
    /// The task that runs the core otherwise, with the signal that stops it.
    running: Option<(watch::Sender<bool>, JoinHandle<()>)>,
    last_seqs: BTreeMap<u8, Seq>,
}

/// When each alert that was sent began, when it ended, and its annotations.
type Notified = Vec<(i64, Option<i64>, String)>;

struct Sent {
    notified: Mutex<Notified>,
    /// When an alert was first sent as firing, or as resolved.
    changes: Mutex<Vec<(i64, (Labels, bool))>>,
    clock: Arc<TokioClock>,
}

#[async_trait]
impl AlertmanagerClient for Sent {
    async fn addresses(&self) -> io::Result<Vec<SocketAddr>> {
        Ok(vec![SocketAddr::from((Ipv4Addr::LOCALHOST, 9093))])
    }

    async fn post(
        &self,
        _: SocketAddr,
        body: Bytes,
        may_send: BoxFuture<'static, bool>,
    ) -> Outcome {
        if !may_send.await {
            return Outcome::unavailable(Cause::Connection, "the body was not sent");
        }
        for alert in serde_json::from_slice::<Vec<PostedAlert>>(&body).expect("a list of alerts") {
            let starts = rfc3339::parse(&alert.starts_at).expect("a time");
            let ends = rfc3339::parse(&alert.ends_at).expect("a time");
            let ended = (ends <= self.clock.now()).then(|| seconds(ends));
            let notified = (seconds(starts), ended, alert.annotations.to_string());
            self.notified.lock().push(notified);
            let change = (alert.labels.clone(), ended.is_none());
            let mut changes = self.changes.lock();
            if changes.iter().rfind(|(_, known)| known.0 == change.0).map(|(_, known)| known)
                != Some(&change)
            {
                changes.push((seconds(self.clock.now()), change));
            }
        }
        Outcome::accepted()
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct PostedAlert {
    starts_at: String,
    ends_at: String,
    labels: Labels,
    annotations: Labels,
}

/// The spans of a service in one window.
pub(crate) struct Spans {
    pub(crate) service: &'static str,
    pub(crate) end_s: i64,
    pub(crate) fast: u32,
    pub(crate) slow: u32,
    pub(crate) failed: u32,
}

impl World {
    pub(crate) fn reads(&self) -> QueryReads {
        self.core.series.query(Default::default())
    }

    /// `groups` are the items of a rule file's list.
    pub(crate) async fn with(groups: &str) -> Self {
        Self::with_options(groups, Options::default()).await
    }

    pub(crate) async fn with_options(groups: &str, rule_options: Options) -> Self {
        Self::at_level(Levels::SUPPORTED.newest, groups, rule_options).await
    }

    pub(crate) async fn at_level(level: u32, groups: &str, mut rule_options: Options) -> Self {
        let levels = Levels { newest: level, ..Levels::SUPPORTED };
        let clock = Arc::new(TokioClock::starting_at(START.into()));
        let sent = Arc::new(Sent {
            notified: Mutex::default(),
            changes: Mutex::default(),
            clock: clock.clone(),
        });
        rule_options.alertmanagers = vec![AlertmanagerTarget {
            url: "http://alertmanager:9093".into(),
            tenants: Vec::new(),
            is_webhook: false,
            client: sent.clone(),
        }];
        let disk = MemoryDisk::new();
        let core = start_core(&disk, &clock, &rule_options, levels).await;
        let mut world = World {
            core: core.handle().clone(),
            clock,
            disk,
            rule_options,
            levels,
            sent,
            idle: Some(core),
            running: None,
            last_seqs: BTreeMap::new(),
        };
        let no_objectives = "{ availability: off, latency: off }".into();
        world
            .core
            .rules
            .apply_objectives(&Tenant::default(), Author::Operator, no_objectives)
            .await
            .expect("valid");
        world.apply(groups).await;
        world.start_evaluator();
        world
    }

    pub(crate) async fn apply(&self, groups: &str) {
        let file = FileChange { name: "rules.yml".into(), text: format!("groups: [{groups}]") };
        self.core
            .rules
            .apply(&Tenant::default(), Author::Operator, vec![file])
            .await
            .expect("valid");
    }

    pub(crate) fn start_evaluator(&mut self) {
        let mut core = self.idle.take().expect("it is idle");
        let (stop, shutdown) = Shutdown::channel();
        let task = tokio::spawn(async move {
            tokio::select! {
                ended = core.run() => panic!("the core has ended: {ended:?}"),
                () = shutdown.requested() => {}
            }
            core.stop().await.expect("the core stops");
        });
        self.running = Some((stop, task));
    }

    /// Restarts the core without its services, so that it has its data but evaluates no rules.
    pub(crate) async fn stop_evaluator(&mut self) {
        self.stop_core_until(0).await;
    }

    /// Stops the core, and restarts it without its services at this time.
    pub(crate) async fn stop_core_until(&mut self, seconds: i64) {
        let (stop, task) = self.running.take().expect("it runs");
        stop.send_replace(true);
        task.await.expect("no panics");
        self.until(seconds).await;
        // This releases the databases, which the old handles of the core still hold.
        self.disk.kill(1);
        self.disk = self.disk.reopen();
        let core = start_core(&self.disk, &self.clock, &self.rule_options, self.levels).await;
        self.core = core.handle().clone();
        self.idle = Some(core);
    }

    /// Restarts the core as if its process had crashed now, and had noted this suspect.
    pub(crate) async fn crash(&mut self, suspect: &str) {
        let crash =
            Crash { suspect: suspect.into(), cause: "SIGSEGV".into(), at: self.clock.now() };
        self.rule_options.crash = Some(crash);
        self.stop_evaluator().await;
        self.rule_options.crash = None;
        self.start_evaluator();
    }

    pub(crate) async fn until(&self, seconds: i64) {
        tokio::time::sleep((at_second(seconds) - self.clock.now()).to_duration()).await;
    }

    /// Stores the feed that an edge with these services of the default tenant would report.
    pub(crate) async fn report_feed(&mut self, edge: u8, services: &[&str]) {
        self.join(edge).await;
        let feed = feed_with(services);
        let put =
            MetadataCommand::PutFeed { id: EdgeId([edge; 16]).to_string(), feed: feed.into() };
        self.core.cluster.change(put).await.expect("it is never refused");
    }

    /// Stores what an edge would report whose Kafka source has these services, and is complete only up
    /// to `held_s`.
    pub(crate) async fn report_source(&self, edge: u8, services: &[&str], held_s: Option<i64>) {
        let sources = vec![SourceReport {
            tenant: Tenant::default().to_string(),
            held_ms: held_s.map(|held_s| at_second(held_s).as_ms()),
            feed: Some(feed_with(services).encode().into()),
            replaces_feed: false,
        }];
        let cluster = &self.core.cluster;
        let changes =
            source_changes(&cluster.metadata(), EdgeId([edge; 16]), &SourceReports { sources });
        for change in changes.expect("valid") {
            cluster.change(change).await.expect("it is never refused");
        }
    }

    async fn join(&mut self, edge: u8) {
        self.join_as(edge, edge).await;
    }

    /// Lets an edge join under the name of the edge `name`, unless it has joined already.
    pub(crate) async fn join_as(&mut self, edge: u8, name: u8) {
        if let Entry::Vacant(last_seq) = self.last_seqs.entry(edge) {
            last_seq.insert(Seq::default());
            let join = join_edge(EdgeId([edge; 16]), &format!("edge/edge-{name}"));
            self.core.cluster.change(join).await.expect("the edge is new");
        }
    }

    /// Delivers spans of an edge, and its watermark.
    pub(crate) async fn deliver(
        &mut self,
        edge: u8,
        spans: impl IntoIterator<Item = Spans>,
        watermark_s: i64,
    ) {
        let tenant = Tenant::default();
        let layout = Layout::default();
        let mut set = DeltaSet::default();
        for Spans { service, end_s, fast, slow, failed } in spans {
            for (count, duration_ms, status) in [
                (fast, 10, StatusCode::Ok),
                (slow, 1500, StatusCode::Ok),
                (failed, 10, StatusCode::Error),
            ] {
                let group = Group {
                    service: service.into(),
                    kind: SpanKind::Server,
                    status,
                    ..Group::default()
                };
                for _ in 0..count {
                    let groups = &mut set.tenant(&tenant).layout(layout.id(), &layout).groups;
                    let content = groups.entry(group.id(&tenant)).or_insert_with(|| GroupContent {
                        group: group.clone(),
                        windows: BTreeMap::new(),
                    });
                    let delta = content.windows.entry(WindowEnd::at(at_second(end_s))).or_default();
                    delta.observe(&layout, duration_ms * 1_000_000);
                }
            }
        }
        self.propose(edge, set.with_aggregates(), watermark_s).await;
    }

    /// Delivers samples of the series with this name through an edge, and its watermark.
    pub(crate) async fn deliver_samples(
        &mut self,
        edge: u8,
        metric: &str,
        samples: impl IntoIterator<Item = (i64, f64)>,
        watermark_s: i64,
    ) {
        let tenant = Tenant::default();
        let mut set = DeltaSet::default();
        for (time_s, value) in samples {
            let labels = Labels::from_pairs([(METRIC_NAME, metric)]);
            set.tenant(&tenant).sample(&tenant, labels, at_second(time_s), value);
        }
        self.propose(edge, set, watermark_s).await;
    }

    /// Writes samples of the series with this name to the core's built-in edge.
    pub(crate) async fn import_samples(
        &self,
        metric: &str,
        samples: impl IntoIterator<Item = (i64, f64)>,
    ) {
        let labels = Labels::from_pairs([(METRIC_NAME, metric)]);
        let samples = samples.into_iter().map(|(time_s, value)| Sample {
            labels: labels.clone(),
            time: at_second(time_s),
            value,
        });
        let tenant = Tenant::default();
        let written =
            self.core.edge.ingest_samples(&tenant, samples.collect(), SampleDelivery::Soon);
        written.await.expect("the edge takes them");
    }

    /// Deletes the stored series that match, as `delete_series` does without a range.
    pub(crate) async fn delete(&self, selector: &str) {
        let now = self.clock.now();
        let request = DeleteRequest {
            id: DeleteId(now.as_ms() as u128),
            tenant: Tenant::default(),
            groups: None,
            naming: Default::default(),
            series: parse_selector(selector).expect("valid"),
            range: TimeRange { from: Timestamp::MIN, to: now + MAX_AHEAD },
        };
        self.core.cluster.store().delete(request).await.expect("it is accepted");
    }

    async fn propose(&mut self, edge: u8, set: DeltaSet, watermark_s: i64) {
        self.join(edge).await;
        let seq = self.last_seqs.entry(edge).or_default();
        *seq = seq.next();
        let batch = DeltaBatch {
            producer: ProducerId { edge: EdgeId([edge; 16]), boot: BootId([1; 8]) },
            shard: ShardId(0),
            seq: *seq,
            digest: Digest(set.digest()),
            watermark_ms: at_second(watermark_s).as_ms(),
            payload: set.encode().into(),
        };
        assert_eq!(
            self.core.cluster.store().propose(ShardId(0), ProducerMessage::Batch(batch)).await,
            Ok(Ack::Applied)
        );
    }

    /// Does what `ctl edge remove` does.
    pub(crate) async fn remove_edge(&self, edge: u8) {
        let producer = ProducerId { edge: EdgeId([edge; 16]), boot: BootId([1; 8]) };
        let close = ProducerMessage::Close { producer, after: Seq(0) };
        self.core.cluster.store().propose(ShardId(0), close).await.expect("applies");
        let ids = vec![producer.edge.to_string()];
        self.core.cluster.change(MetadataCommand::RemoveEdges { ids }).await.expect("applies");
    }

    /// The samples of the one series that matches, with `None` for a stale marker.
    pub(crate) async fn samples(&self, selector: &str) -> Vec<(i64, Option<f64>)> {
        let matchers = parse_selector(selector).expect("valid");
        let selection = Selection {
            tenant: Tenant::default(),
            matchers,
            start: Timestamp::EPOCH,
            end: self.clock.now(),
        };
        let found = self.reads().select(&selection).await.expect("reads").series;
        assert!(found.len() <= 1, "{found:?}");
        let points = found.iter().flat_map(|series| series.times.iter().zip(&series.values));
        points.map(|(time, value)| (seconds(*time), (!value.is_nan()).then_some(*value))).collect()
    }

    /// The value of one of the evaluator's own counters.
    pub(crate) fn counter(&self, name: &str) -> i64 {
        let metrics = self.core.rule_metrics.collect(self.clock.now());
        match metrics.iter().find(|metric| metric.name == name).map(|metric| &metric.value) {
            Some(MetricValue::Counter(value)) => *value as i64,
            other => panic!("{name} is {other:?}"),
        }
    }

    pub(crate) fn group(&self, name: &str) -> GroupStatus {
        self.core
            .rules
            .groups(&Tenant::default())
            .into_iter()
            .find(|status| status.scheduled.group.name == name)
            .expect("it exists")
    }

    /// The notifications since the last call, without repetitions.
    pub(crate) fn notified(&self) -> Notified {
        let mut notified = std::mem::take(&mut *self.sent.notified.lock());
        notified.dedup();
        notified
    }

    /// The labels of all alerts that were ever sent.
    pub(crate) fn alert_labels(&self) -> BTreeSet<Labels> {
        self.sent.changes.lock().iter().map(|(_, (labels, _))| labels.clone()).collect()
    }

    /// A line for each time that an alert was first sent as firing, or as resolved.
    pub(crate) fn pages(&self) -> String {
        self.sent
            .changes
            .lock()
            .iter()
            .map(|(at_s, (labels, is_firing))| {
                let values = labels.iter().map(|(_, value)| value).collect::<Vec<_>>().join(" ");
                format!("{at_s} {} {values}\n", if *is_firing { "firing" } else { "resolved" })
            })
            .collect()
    }

    /// The values of all series that match up to a time, without stale markers.
    pub(crate) async fn values(
        &self,
        selector: &str,
        until_s: i64,
    ) -> BTreeSet<(Labels, i64, String)> {
        let matchers = parse_selector(selector).expect("valid");
        let end = at_second(until_s);
        let selection =
            Selection { tenant: Tenant::default(), matchers, start: Timestamp::EPOCH, end };
        let mut values = BTreeSet::new();
        for series in self.reads().select(&selection).await.expect("reads").series {
            for (time, value) in series.points().filter(|(_, value)| !value.float().is_nan()) {
                values.insert((
                    series.labels.clone(),
                    seconds(time),
                    format!("{:.9}", value.float()),
                ));
            }
        }
        values
    }
}

fn feed_with(services: &[&str]) -> Feed {
    let mut feed = Feed::default();
    feed.max_lag = Some(Millis::from_secs(13));
    for service in services {
        feed.add(&Tenant::default(), FeedKind::Spans, &[(Feed::SERVICE, service)]);
    }
    feed
}

async fn start_core(
    disk: &MemoryDisk,
    clock: &Arc<TokioClock>,
    rules: &Options,
    levels: Levels,
) -> Core {
    let mut options = tributary_core::Options { rules: rules.clone(), ..Default::default() };
    options.member.shards = 1;
    options.member.levels = levels;
    // Rules also wait for the built-in edge, so it must be ahead of the test's edges.
    options.edge.grace = Duration::ZERO;
    options.edge.config.layout =
        Layout::new(Millis::from_ms(2500), Layout::default().bounds_ns().into()).expect("valid");
    let environment = Environment::new(disk.clone(), clock.clone());
    Core::start(environment, options).await.expect("the core starts")
}

pub(crate) fn seconds(time: Timestamp) -> i64 {
    (time - START).as_secs()
}

pub(crate) fn at_second(seconds: i64) -> Timestamp {
    START + Millis::from_secs(seconds)
}
