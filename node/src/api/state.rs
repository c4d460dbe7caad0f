//! The state that all handlers share.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::{Instant, timeout};
use tributary_journal::disk::real::RealDisk;
use tributary_proto::Clock;
use tributary_query::source::SeriesSource;
use tributary_query::span_series::SpanSeries;
use tributary_query::{Engine, Error as QueryError};
use tributary_spanmetrics::{Naming, Tenant};
use tributary_store::{ScrubHandle, StoreHandle};

use super::error::ApiError;
use super::limiter::{QueryLimiter, RunningSlot};
use super::metrics::ApiMetrics;
use super::options::Options;
use crate::probe;

/// The API's shared state. Clones refer to the same state.
#[derive(Clone)]
pub struct Api(Arc<Shared>);

/// The store and related handles, for the parts of the API that are not PromQL queries.
pub struct Storage {
    pub store: StoreHandle,
    pub scrub: ScrubHandle,
    /// The disk with the store's tables. `None` for a store in memory.
    pub disk: Option<RealDisk>,
    /// The names of span metrics and their labels.
    pub naming: Naming,
    /// Reads the statistics of all shards, also those of other cores.
    pub source: SpanSeries,
}

struct Shared {
    options: Options,
    engine: Engine,
    source: Arc<dyn SeriesSource>,
    storage: Storage,
    tenant: Tenant,
    targets: probe::Handle,
    clock: Arc<dyn Clock>,
    limiter: QueryLimiter,
    metrics: Arc<ApiMetrics>,
    started_ms: i64,
}

impl Api {
    pub fn new(
        options: Options,
        engine: Engine,
        source: Arc<dyn SeriesSource>,
        storage: Storage,
        tenant: Tenant,
        targets: probe::Handle,
        clock: Arc<dyn Clock>,
    ) -> Self {
        let limiter = QueryLimiter::new(&options);
        let metrics = Arc::new(ApiMetrics::default());
        let started_ms = clock.now_ms();
        Api(Arc::new(Shared {
            options,
            engine,
            source,
            storage,
            tenant,
            targets,
            clock,
            limiter,
            metrics,
            started_ms,
        }))
    }

    pub fn metrics(&self) -> &Arc<ApiMetrics> {
        &self.0.metrics
    }

    pub(super) fn options(&self) -> &Options {
        &self.0.options
    }

    pub(super) fn engine(&self) -> &Engine {
        &self.0.engine
    }

    pub(super) fn source(&self) -> &dyn SeriesSource {
        &*self.0.source
    }

    pub(super) fn storage(&self) -> &Storage {
        &self.0.storage
    }

    pub(super) fn tenant(&self) -> &Tenant {
        &self.0.tenant
    }

    pub(super) fn targets(&self) -> &probe::Handle {
        &self.0.targets
    }

    pub(super) fn started_ms(&self) -> i64 {
        self.0.started_ms
    }

    pub(super) fn now_ms(&self) -> i64 {
        self.0.clock.now_ms()
    }

    /// Runs a query once the limiter permits it. `limit` is the timeout for both waiting and running.
    pub(super) async fn admit<T, E: Into<ApiError>>(
        &self,
        limit: Duration,
        work: impl Future<Output = Result<T, E>>,
    ) -> Result<T, ApiError> {
        self.admit_in(RunningSlot::default(), limit, work).await
    }

    /// The same for a query that can give its slot back.
    pub(super) async fn admit_in<T, E: Into<ApiError>>(
        &self,
        slot: RunningSlot,
        limit: Duration,
        work: impl Future<Output = Result<T, E>>,
    ) -> Result<T, ApiError> {
        let admitted = async {
            let _permit = self.0.limiter.acquire(slot).await?;
            let began = Instant::now();
            let outcome = work.await;
            self.0.metrics.queries.add(1);
            self.0.metrics.query_micros.add(began.elapsed().as_micros() as u64);
            outcome.map_err(Into::into)
        };
        timeout(limit, admitted).await.unwrap_or_else(|_| Err(QueryError::Timeout.into()))
    }
}
