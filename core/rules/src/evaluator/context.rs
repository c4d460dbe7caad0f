//! The state that the tasks of one evaluator share.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use tokio::sync::{Mutex, Notify, mpsc, oneshot, watch};
use tokio::time::{Instant, sleep};
use tracing::{Instrument, debug_span};
use tributary_model::Tenant;
use tributary_query::report::{QueryDescription, Requester, TARGET};
use tributary_query::source::SourceError;
use tributary_query::{Engine, POINT_BYTES};
use tributary_reader::{Freshness, History, QueryOptions, QueryReads, Reader};
use tributary_time::{Millis, Timestamp};

use super::alertmanagers::Alertmanagers;
use super::lost_edges::without_lost_edges;
use super::metrics::RuleMetrics;
use super::readiness::{Absent, Delay};
use super::role::{Deposed, Role};
use super::time_share::TimeShare;
use crate::cluster::Rules;
use crate::cluster::SLO_FILE;
use crate::cluster::backfill::Outages;
use crate::cluster::catalogue::Catalogue;
use crate::cluster::document::Key;
use crate::cluster::scheduled_group::ScheduledGroup;
use crate::evaluation::{Correction, OwnMemory, Permits, Querier, Results, Stored};

/// For each priority, how long the search for incidents may work on late data before it is
/// throttled. The first is sized for the last hours of 1,000 services, and the second for the
/// history of a few.
const REPLAY_BURSTS: [Duration; 2] = [Duration::from_secs(180), Duration::from_secs(60)];
/// The least memory that a query may have, in bytes, however small `query.memory` is.
const MIN_QUERY_BYTES: usize = 16 << 20;
const QUERY_TIMEOUT: Duration = Duration::from_secs(30);
/// How long the queries of one timestamp are repeated while a shard cannot be read. An election
/// takes less.
const RETRY_TIME: Duration = Duration::from_secs(20);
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

pub(super) struct Context {
    pub(super) rules: Arc<Rules>,
    pub(super) role: Role,
    pub(super) alertmanagers: Arc<Alertmanagers>,
    pub(super) metrics: Arc<RuleMetrics>,
    pub(super) catalogue: watch::Sender<Arc<Catalogue>>,
    pub(super) source: Reader,
    pub(super) positions: parking_lot::Mutex<BTreeMap<Key, Position>>,
    /// A summary of the watermarks, which changes when data has arrived or has become late. Rule
    /// groups that wait for data subscribe to it.
    pub(super) arrivals: watch::Sender<Arrivals>,
    /// The outages of edges for which no backfill has been ordered yet, as they are saved. The lock
    /// is held while the saved document is changed.
    pub(super) outages: Mutex<Outages>,
    /// When this core became the evaluator.
    pub(super) began_at: Timestamp,
    /// The number of points that one query may have.
    pub(super) max_points: usize,
    /// For each priority, the token bucket that limits the time that all tenants together spend on
    /// searching late data for incidents.
    pub(super) replays: [TimeShare; 2],
    memory: OwnMemory,
    engine: Engine,
    permits: Arc<Permits>,
    /// The slots of the searches for incidents. A search makes many reads, so in the slots for
    /// queries it would delay the rules.
    searches: Permits,
    freshness: Mutex<Option<(Instant, Arc<Freshness>)>>,
}

/// Whether all shards can be read, and the distinct watermarks of the edges. Most edges have the
/// same one, so this changes only a few times in each window.
type Arrivals = (bool, BTreeSet<(Timestamp, Delay, bool)>);

/// The progress of a rule group.
pub(super) struct Position {
    pub(super) scheduled: Arc<ScheduledGroup>,
    /// Wakes the rule group's task when one of its inputs has advanced.
    pub(super) inputs_advanced: Arc<Notify>,
    /// The time up to which the rule group has stored all its results.
    pub(super) until: Timestamp,
    /// The last timestamp whose evaluation has begun.
    pub(super) last_begun: Timestamp,
    /// Whether the rule group is caught up with the present.
    pub(super) is_current: bool,
    /// The samples that the rule group has computed lately. Dependent rules read them from memory
    /// until all replicas have them.
    pub(super) recent: Vec<Arc<Results>>,
    /// The first timestamp of the rule group's latest batch of evaluations (a pass), from which on
    /// `recent` has all results. `None` if there was no pass, or if a rule has failed in it.
    pub(super) complete_from: Option<Timestamp>,
    pub(super) corrections: mpsc::Sender<CorrectionRequest>,
}

/// A backfill's request to the task of a rule group to correct the alerts of one rule.
pub(super) struct CorrectionRequest {
    /// The id of the rule.
    pub(super) rule: u64,
    pub(super) correction: Correction,
    /// Signals that the corrected state is saved.
    pub(super) saved: oneshot::Sender<()>,
}

impl Context {
    pub(super) fn new(
        rules: Arc<Rules>,
        role: Role,
        source: Reader,
        alertmanagers: Arc<Alertmanagers>,
        metrics: Arc<RuleMetrics>,
    ) -> Self {
        let slots = rules.options.slots;
        let max_samples = rules.options.max_points;
        let memory = OwnMemory {
            wrap: rules.options.wrap_query,
            check: source.memory_check().clone(),
            // The points are an estimate, without the labels and the buffers that come with them.
            limit_bytes: max_samples.saturating_mul(2 * POINT_BYTES).max(MIN_QUERY_BYTES),
        };
        Context {
            outages: Mutex::new(rules.outages()),
            role,
            alertmanagers,
            catalogue: watch::Sender::new(rules.catalogue()),
            source,
            positions: Default::default(),
            arrivals: watch::Sender::default(),
            began_at: rules.clock.now(),
            engine: Engine::new(tributary_query::Options {
                max_samples,
                memory: memory.check.clone(),
                timeout: QUERY_TIMEOUT,
                prometheus_semantics: rules.options.prometheus_semantics,
                ..Default::default()
            }),
            memory,
            max_points: max_samples,
            replays: REPLAY_BURSTS.map(TimeShare::new),
            permits: Arc::new(Permits::new(slots, metrics.queries.clone())),
            searches: Permits::new(slots.div_ceil(2), metrics.searches.clone()),
            freshness: Mutex::default(),
            metrics,
            rules,
        }
    }

    pub(super) fn now(&self) -> Timestamp {
        self.rules.clock.now()
    }

    /// How long the results of a task with this interval wait before they are saved, so that those
    /// of many rule groups share one Raft entry (group commit).
    pub(super) fn linger(&self, interval: Millis) -> Duration {
        let groups = self.positions.lock().len() as u32;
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
        let edges = without_lost_edges(&read.edges, &self.rules.cluster.metadata(), self.now());
        let freshness = Arc::new(Freshness { edges, ..read });
        *latest = Some((Instant::now(), freshness.clone()));
        let edges = freshness.edges.iter();
        let edges =
            edges.map(|edge| (edge.watermark, Delay::for_edge(edge, &freshness), edge.is_awaited));
        let arrivals = (freshness.has_all_shards, edges.collect());
        self.arrivals.send_if_modified(|known| std::mem::replace(known, arrivals) != *known);
        freshness
    }

    /// Reads the watermarks for all rule groups that wait, so that thousands of them need not poll.
    pub(super) async fn watch_arrivals(self: Arc<Self>) -> Result<(), Deposed> {
        loop {
            sleep(POLL_INTERVAL).await;
            if self.arrivals.receiver_count() > 0 {
                self.freshness().await;
            }
        }
    }

    /// Begins the reads of one query, which may have [`Context::max_points`].
    pub(super) fn query(&self, options: QueryOptions) -> QueryReads {
        self.source.query(QueryOptions { max_points: Some(self.max_points), ..options })
    }

    /// Runs a read of `source` in a query slot, and with the memory limit of a query. `name`
    /// identifies the read, so that it counts as slow if it was slow the last time.
    pub(super) async fn read<T: Send>(
        &self,
        tenant: &Tenant,
        name: &str,
        read: BoxFuture<'_, Result<T, SourceError>>,
    ) -> Result<T, SourceError> {
        self.permits.run(tenant, name, self.memory.run(read)).await
    }

    /// Runs a read of `source` in a slot for the search for incidents.
    pub(super) async fn search(
        &self,
        tenant: &Tenant,
        name: &str,
        reads: BoxFuture<'_, Result<(), SourceError>>,
    ) -> Result<(), SourceError> {
        self.searches.run(tenant, name, self.memory.run(reads)).await
    }

    /// Runs reads of `source` that are no PromQL, and logs them as one query if they are slow.
    pub(super) async fn watch<T>(
        &self,
        tenant: &Tenant,
        origin: &str,
        reads: BoxFuture<'_, Result<T, SourceError>>,
    ) -> Result<T, SourceError> {
        let span = debug_span!(target: TARGET, "rule_query", origin);
        let description = QueryDescription {
            requester: Requester::Evaluator,
            ..QueryDescription::new(origin, "")
        };
        let mut watched = self.rules.slow_queries().watch(span, tenant, description);
        let outcome = reads.instrument(watched.span()).await;
        watched.set_outcome(outcome.as_ref().err().map(|error| error.error_type().as_str()));
        outcome
    }

    /// Creates the querier for a rule group, which does not wait for the `absent` data. `origin`
    /// names the purpose of its queries in the log of slow queries.
    pub(super) fn querier(
        &self,
        scheduled: &ScheduledGroup,
        absent: &Absent,
        origin: String,
    ) -> Querier {
        let is_slo = scheduled.file == SLO_FILE;
        let options = QueryOptions {
            history: if is_slo { History::OnlySpans } else { History::WithOldSeries },
            not_awaited: absent.not_awaited.clone(),
            needs_all_shards: false,
            max_points: Some(self.max_points),
        };
        Querier {
            engine: self.engine.clone(),
            tenant: scheduled.tenant.clone(),
            stored: Some(Stored { reader: self.source.clone(), options, shared: None }),
            recent: Vec::new(),
            is_in_memory: |_| false,
            permits: self.permits.clone(),
            memory: self.memory.clone(),
            retry_until: Instant::now()
                + if absent.lacks_shards { Duration::ZERO } else { RETRY_TIME },
            slow_queries: self.rules.slow_queries().clone(),
            origin,
        }
    }
}
