//! The shards as one query sees them for one tenant.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use futures::future::BoxFuture;
use tokio::time::{Instant, timeout};
use tracing::debug;
use tributary_model::Tenant;
use tributary_proto::link::Levels;
use tributary_query::Warning;
use tributary_query::source::SourceError;
use tributary_store::TimeRange;
use tributary_time::{Millis, Timestamp};

use super::heavy::Outcome;
use super::lag::Lag;
use super::open_shards::{OpenShards, Placement};
use super::shard_set::ShardSet;
use super::wanted::Wanted;
use super::watermarks::AwaitedData;
use crate::environment::Environment;
use crate::limits::Limits;
use crate::options::QueryOptions;
use crate::reading::Reading;
use crate::selector::Selector;
use crate::selector::views::Views;

/// How often a read is tried if cores are lost meanwhile.
const ATTEMPTS: usize = 3;
/// Sharing an aggregation costs two round trips, and has to save more than that.
const ROUND_TRIPS_TO_SAVE: u32 = 4;
/// How long an aggregation stays on this core after it has failed on several.
const AVOIDED_FOR: Duration = Duration::from_secs(600);
const IGNORED_WEIGHTS: &str = "counts may be too low, because in the last ten minutes some spans have stated a sampling probability below the tenant's limit, which was ignored: if your own sampler still keeps so few, lower metrics.sampling.min_probability in the tenant's file";

/// Opens the shards at the first read, and gives the same ones to all later reads.
pub(crate) struct TenantShards {
    pub(crate) environment: Arc<Environment>,
    pub(crate) tenant: Tenant,
    pub(crate) views: Views,
    pub(crate) limits: Limits,
    options: QueryOptions,
    /// The open shards of each [`Placement`].
    open: [tokio::sync::Mutex<Option<Arc<OpenShards>>>; 2],
    seen: parking_lot::Mutex<Seen>,
}

/// What the warnings of a result are made from.
#[derive(Default)]
struct Seen {
    latest: Option<Arc<OpenShards>>,
    /// The problems of all times at which the shards were opened.
    warnings: BTreeSet<Warning>,
}

/// One read of a leaf, as a part of the reads of a selector.
#[derive(Clone, Copy)]
pub(crate) struct Read<'a> {
    pub(crate) wanted: Wanted<'a>,
    /// The selector of the whole tree. It decides which late edges all its leaves wait for.
    pub(crate) root: &'a Selector,
    /// See [`Reading::idle`].
    pub(crate) idle: Millis,
}

/// The work of a read, which may have to be repeated on other shards.
type Work<'a, T> = dyn Fn(ShardSet) -> BoxFuture<'a, Result<T, SourceError>> + Send + Sync + 'a;

impl TenantShards {
    pub(crate) fn new(
        environment: Arc<Environment>,
        tenant: Tenant,
        options: QueryOptions,
    ) -> Self {
        let mut limits = environment.options.limits();
        limits.max_points = options.max_points.unwrap_or(limits.max_points);
        let views = environment.views(&tenant);
        let seen = Default::default();
        TenantShards { environment, tenant, views, limits, options, open: Default::default(), seen }
    }

    /// The shards as this core reads them by itself, as far as it can.
    pub(crate) async fn open(&self) -> Result<Arc<OpenShards>, SourceError> {
        self.open_with(Placement::Near).await
    }

    /// Runs a read. It is tried again if a core is lost, and shared with the other cores if it is a
    /// heavy aggregation.
    pub(crate) fn read<'a, T: Send + 'a, F>(
        &'a self,
        read: Read<'a>,
        work: impl Fn(ShardSet) -> F + Send + Sync + 'a,
    ) -> BoxFuture<'a, Result<T, SourceError>>
    where
        F: Future<Output = Result<T, SourceError>> + Send + 'a,
    {
        Box::pin(async move {
            let work = move |shards| work(shards).boxed();
            self.read_on_best_cores(read, &work).await
        })
    }

    /// The time up to which the result of a selector is complete, if it ends at `end`.
    pub(crate) fn complete_to(
        &self,
        open: &OpenShards,
        selector: &Selector,
        end: Timestamp,
    ) -> Option<Timestamp> {
        self.lag(open, selector, end).complete_to()
    }

    /// The warnings about the data that the result of a selector lacks. There are none if nothing
    /// was read from the shards.
    pub(crate) fn warnings(&self, selector: &Selector, range: TimeRange) -> Vec<Warning> {
        let seen = self.seen.lock();
        let Some(open) = seen.latest.clone() else { return Vec::new() };
        let mut warnings: Vec<_> = seen.warnings.iter().cloned().collect();
        drop(seen);
        warnings.extend(self.environment.facts.losses(&self.tenant, range));
        if selector.reads_spans() && self.environment.facts.has_ignored_weights(&self.tenant) {
            warnings.push(Warning::advice(IGNORED_WEIGHTS));
        }
        warnings.extend(self.lag(&open, selector, range.to).warnings(range.from, &self.views));
        warnings
    }

    async fn read_on_best_cores<T>(
        &self,
        read: Read<'_>,
        work: &Work<'_, T>,
    ) -> Result<T, SourceError> {
        let Environment { others, heavy, options, .. } = &*self.environment;
        let round_trip = others.as_ref().and_then(|others| others.round_trip());
        let Some((round_trip, key)) = round_trip.zip(read.wanted.aggregation_key(&self.tenant))
        else {
            return self.read_with_retries(read, work).await;
        };
        let heavy_after = options.heavy_after + ROUND_TRIPS_TO_SAVE * round_trip;
        match heavy.get(key) {
            Some(Outcome::FailedAt(then)) if then.elapsed() < AVOIDED_FOR => {
                return self.read_with_retries(read, work).await;
            }
            None if !options.heavy_after.is_zero() => {
                if let Ok(done) = timeout(heavy_after, self.read_with_retries(read, work)).await {
                    return done;
                }
            }
            _ => {}
        }
        let attempt = heavy.begin(key);
        match self.read_once(read, work, Placement::Shared).await {
            Ok(result) => {
                // Three cores are at most three times as fast as one.
                let busy = attempt.began.elapsed().saturating_sub(2 * round_trip);
                attempt.end((3 * busy >= heavy_after).then_some(Outcome::Heavy));
                return Ok(result);
            }
            Err(error) => debug!(%error, "a shared aggregation has failed, and runs on this core"),
        }
        attempt.end(Some(Outcome::FailedAt(Instant::now())));
        self.read_with_retries(read, work).await
    }

    async fn read_with_retries<T>(
        &self,
        read: Read<'_>,
        work: &Work<'_, T>,
    ) -> Result<T, SourceError> {
        for _ in 1..ATTEMPTS {
            match self.read_once(read, work, Placement::Near).await {
                Err(SourceError::Lost(_)) => {}
                done => return done,
            }
        }
        self.read_once(read, work, Placement::Near).await
    }

    /// If a core is lost, the next read opens the shards again.
    async fn read_once<T>(
        &self,
        read: Read<'_>,
        work: &Work<'_, T>,
        placement: Placement,
    ) -> Result<T, SourceError> {
        let open = self.open_with(placement).await?;
        let shards = self.shard_set(Arc::clone(&open), read).await;
        let reason = match work(shards).await {
            Err(SourceError::Lost(reason)) => reason,
            done => return done,
        };
        let mut current = self.open[placement as usize].lock().await;
        current.take_if(|current| Arc::ptr_eq(current, &open));
        Err(SourceError::Lost(reason))
    }

    async fn open_with(&self, placement: Placement) -> Result<Arc<OpenShards>, SourceError> {
        let mut current = self.open[placement as usize].lock().await;
        if let Some(open) = &*current {
            return Ok(Arc::clone(open));
        }
        let Environment { facts, clock, .. } = &*self.environment;
        let mut not_awaited = facts.outside_scope(&self.tenant);
        not_awaited.extend(facts.not_awaited());
        not_awaited.extend(&self.options.not_awaited);
        let awaited = AwaitedData::new(clock.now(), not_awaited);
        let opening = OpenShards::open(&self.environment, &self.tenant, &awaited, placement);
        let open = Arc::new(Box::pin(opening).await?);
        let refused = open.warnings.first().filter(|_| self.options.needs_all_shards);
        if let Some(problem) = open.unreachable.as_ref().or(refused.map(|warning| &warning.text)) {
            return Err(SourceError::Store(problem.clone()));
        }
        let mut seen = self.seen.lock();
        seen.warnings.extend(open.warnings.iter().cloned());
        seen.latest = Some(Arc::clone(&open));
        *current = Some(Arc::clone(&open));
        Ok(open)
    }

    async fn shard_set(&self, open: Arc<OpenShards>, read: Read<'_>) -> ShardSet {
        let Wanted { selector, sources, range, .. } = read.wanted;
        let is_wanted = read.wanted.test();
        let mut views = open.views_with(&is_wanted).await;
        let remote = open.remote.iter().filter_map(|core| core.with(&is_wanted)).collect();
        self.limits.apply_to(&mut views);
        let level = self.environment.facts.level();
        let mut reading = Reading::new(selector.naming.clone(), sources);
        if sources.span_metrics || sources.otlp_deltas {
            reading.idle = read.idle;
            reading.complete_to = self.complete_to(&open, read.root, range.to);
            reading.bounds_ns = open.bounds_ns(&self.environment);
            reading.fills_rollups = open.remote.is_empty() || level >= Levels::FILLED_ROLLUPS;
        }
        ShardSet { views, remote, reading, limits: self.limits.clone(), open, level }
    }

    fn lag<'a>(&'a self, open: &'a OpenShards, selector: &'a Selector, end: Timestamp) -> Lag<'a> {
        Lag {
            watermarks: &open.watermarks,
            now: open.opened_at,
            facts: &*self.environment.facts,
            tenant: &self.tenant,
            selector,
            end,
        }
    }
}
