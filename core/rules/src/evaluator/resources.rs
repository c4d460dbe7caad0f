//! What the tenants that one core evaluates have to share.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::{Mutex, watch};
use tokio::time::{Instant, sleep};
use tributary_model::Tenant;
use tributary_query::{Engine, POINT_BYTES};
use tributary_reader::{Freshness, Reader};
use tributary_runtime::Budget;
use tributary_time::{Millis, Timestamp};

use super::EvaluatorService;
use super::alertmanagers::Alertmanagers;
use super::lost_edges::without_lost_edges;
use super::metrics::RuleMetrics;
use super::readiness::{Delay, late_edges};
use super::time_share::TimeShare;
use super::writer::Writer;
use crate::cluster::Rules;
use crate::cluster::catalogue::Catalogue;
use crate::evaluation::{OwnMemory, Permits};

/// For each priority, how long the search for incidents may work on late data before it is
/// throttled. The first is sized for the last hours of 1,000 services, and the second for the
/// history of a few.
const REPLAY_BURSTS: [Duration; 2] = [Duration::from_secs(180), Duration::from_secs(60)];
/// The seconds of pause that follow each second of that work. A read may keep two threads busy, so the
/// work takes up to a sixtieth of a CPU.
const REPLAY_PAUSE_FACTOR: u32 = 120;
/// The least memory that a query may have, in bytes, however small `query.memory` is.
const MIN_QUERY_BYTES: usize = 16 << 20;
const QUERY_TIMEOUT: Duration = Duration::from_secs(30);
/// The interval at which a task checks whether its data has arrived.
pub(super) const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// How long the edges' watermarks are cached, per edge. The time grows with the number of edges,
/// since so does the cost of reading them.
const FRESHNESS_LIFETIME_PER_EDGE: Duration = Duration::from_millis(5);
const MAX_FRESHNESS_LIFETIME: Duration = Duration::from_secs(2);
/// How long a rule group's results wait to share a Raft entry with those of others (group commit).
/// This time is multiplied by the number of rule groups beyond `FEW_GROUPS`.
const LINGER_PER_GROUP: Duration = Duration::from_micros(500);
const FEW_GROUPS: u32 = 30;
/// Limits how long results wait to share a Raft entry: at most their rule group's interval divided
/// by this, and at most [`MAX_LINGER`].
const INTERVAL_PER_LINGER: u32 = 100;
const MAX_LINGER: Duration = Duration::from_millis(500);
/// The interval at which the watermarks are read while no rule group waits for them.
const IDLE_INTERVAL: Duration = Duration::from_secs(2);

pub(super) struct Resources {
    pub(super) rules: Arc<Rules>,
    pub(super) source: Reader,
    pub(super) alertmanagers: Arc<Alertmanagers>,
    pub(super) metrics: Arc<RuleMetrics>,
    pub(super) writer: Arc<Writer>,
    pub(super) catalogue: watch::Sender<Arc<Catalogue>>,
    /// A summary of the watermarks, which changes when data has arrived or has become late. Rule
    /// groups that wait for data subscribe to it.
    pub(super) arrivals: watch::Sender<Arrivals>,
    pub(super) has_late_edges: watch::Sender<bool>,
    /// For each priority, the token bucket that limits the time that all tenants together spend on
    /// searching late data for incidents.
    pub(super) replays: [TimeShare; 2],
    pub(super) memory: OwnMemory,
    pub(super) engine: Engine,
    pub(super) permits: Arc<Permits>,
    /// The slots of the searches for incidents. A search makes many reads, so in the slots for
    /// queries it would delay the rules.
    pub(super) searches: Permits,
    /// The slots for parsing the rules of a tenant.
    pub(super) loads: Budget<Tenant>,
    /// The slots for one chunk of a backfill that an operator has ordered, and of one that heals an
    /// outage. They bound the memory of the chunks, and are shared fairly between tenants.
    pub(super) backfill_chunks: Budget<Tenant>,
    pub(super) healing_chunks: Budget<Tenant>,
    freshness: Mutex<Option<(Instant, Arc<Freshness>)>>,
}

/// Whether all shards can be read, and the distinct watermarks of the edges. Most edges have the
/// same one, so this changes only a few times in each window.
type Arrivals = (bool, BTreeSet<(Timestamp, Delay, bool)>);

impl Resources {
    pub(super) fn new(service: EvaluatorService) -> Self {
        let EvaluatorService { rules, source, alertmanagers, metrics } = service;
        let slots = rules.options.slots;
        let max_samples = rules.options.max_points;
        let memory = OwnMemory {
            wrap: rules.options.wrap_query,
            check: source.memory_check().clone(),
            // The points are an estimate, without the labels and the buffers that come with them.
            limit_bytes: max_samples.saturating_mul(2 * POINT_BYTES).max(MIN_QUERY_BYTES),
        };
        Resources {
            source,
            alertmanagers,
            writer: Arc::new(Writer::new(rules.cluster.clone())),
            catalogue: watch::Sender::new(rules.catalogue()),
            arrivals: watch::Sender::default(),
            has_late_edges: watch::Sender::default(),
            engine: Engine::new(tributary_query::Options {
                max_samples,
                memory: memory.check.clone(),
                timeout: QUERY_TIMEOUT,
                prometheus_semantics: rules.options.prometheus_semantics,
                ..Default::default()
            }),
            memory,
            replays: REPLAY_BURSTS.map(|burst| TimeShare::new(burst, REPLAY_PAUSE_FACTOR)),
            permits: Arc::new(Permits::new(slots, metrics.queries.clone())),
            searches: Permits::new(slots.div_ceil(2), metrics.searches.clone()),
            loads: Budget::new(slots),
            backfill_chunks: Budget::new(1),
            healing_chunks: Budget::new(slots),
            freshness: Mutex::default(),
            metrics,
            rules,
        }
    }

    /// How long the results of a task with this interval wait before they are saved, so that those
    /// of many rule groups share one Raft entry (group commit).
    pub(super) fn linger(&self, interval: Millis) -> Duration {
        let groups = self.metrics.groups.lock().len() as u32;
        let linger = LINGER_PER_GROUP * groups.saturating_sub(FEW_GROUPS);
        linger.min(interval.to_duration() / INTERVAL_PER_LINGER).min(MAX_LINGER)
    }

    /// The watermarks of all edges. One reading serves all tasks for a moment, since it may have to
    /// ask other cores.
    pub(super) async fn freshness(&self) -> Arc<Freshness> {
        let mut latest = self.freshness.lock().await;
        if let Some((read, known)) = latest.clone()
            && let lifetime = FRESHNESS_LIFETIME_PER_EDGE * known.edges.len() as u32
            && read.elapsed() < lifetime.clamp(POLL_INTERVAL / 2, MAX_FRESHNESS_LIFETIME)
        {
            return known;
        }
        let read = self.source.freshness().await.unwrap_or_default();
        let edges =
            without_lost_edges(&read.edges, &self.rules.cluster.metadata(), self.rules.clock.now());
        let freshness = Arc::new(Freshness { edges, ..read });
        *latest = Some((Instant::now(), freshness.clone()));
        let edges = freshness.edges.iter();
        let edges =
            edges.map(|edge| (edge.watermark, Delay::for_edge(edge, &freshness), edge.is_awaited));
        let arrivals = (freshness.has_all_shards, edges.collect());
        self.arrivals.send_if_modified(|known| std::mem::replace(known, arrivals) != *known);
        let has_late = late_edges(&freshness).next().is_some();
        self.has_late_edges
            .send_if_modified(|known| std::mem::replace(known, has_late) != has_late);
        freshness
    }

    /// Reads the watermarks for all tasks that wait for a change of them, so that thousands of
    /// those need not poll. It never returns.
    pub(super) async fn watch_arrivals(&self) {
        let mut read_at = Instant::now();
        loop {
            sleep(POLL_INTERVAL).await;
            let is_due = self.metrics.tenants.get() > 0 && read_at.elapsed() >= IDLE_INTERVAL;
            if is_due || self.arrivals.receiver_count() > 0 {
                read_at = Instant::now();
                self.freshness().await;
            }
        }
    }
}
