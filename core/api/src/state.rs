//! The state that all handlers share.

use std::collections::HashMap;
use std::sync::Arc;

use parking_lot::Mutex;
use tributary_access::Access;
use tributary_control::{Control, EdgeRegistry};
use tributary_disk::real::RealDisk;
use tributary_metadata::AuditEvent;
use tributary_model::{Naming, Tenant};
use tributary_query::Engine;
use tributary_query::source::SeriesSource;
use tributary_raft::Cluster;
use tributary_reader::Reader;
use tributary_rules::Rules;
use tributary_runtime::{Clock, NamedBudget};
use tributary_store::ScrubHandle;
use tributary_time::Timestamp;

use crate::metrics::ApiMetrics;
use crate::options::Options;
use crate::request::admission::Admission;
use crate::request::error::{ApiError, ApiErrorKind};

/// The API's shared state. Clones refer to the same state.
#[derive(Clone)]
pub struct Api(Arc<Shared>);

/// The store and related handles, for the parts of the API that are not PromQL queries.
pub struct Storage {
    pub scrub: ScrubHandle,
    /// The disk with the store's tables. `None` for a store in memory.
    pub disk: Option<RealDisk>,
    /// The names of span metrics and their labels.
    pub naming: Naming,
    /// Reads all shards, also those of other cores.
    pub reader: Reader,
    pub rules: Arc<Rules>,
    pub cluster: Cluster,
    pub control: Arc<Control>,
    pub edges: Arc<EdgeRegistry>,
}

/// Creates the source of series for one request.
pub type NewSource = Box<dyn Fn() -> Arc<dyn SeriesSource> + Send + Sync>;

struct Shared {
    options: Options,
    engine: Engine,
    new_source: NewSource,
    storage: Storage,
    clock: Arc<dyn Clock>,
    admission: Admission,
    metrics: Arc<ApiMetrics>,
    known_regions: KnownRegions,
    started: Timestamp,
}

impl Api {
    pub fn new(
        options: Options,
        engine: Engine,
        new_source: NewSource,
        storage: Storage,
        access: Arc<Access>,
        clock: Arc<dyn Clock>,
    ) -> Self {
        let admission = Admission::new(&options, access);
        let metrics = Arc::new(ApiMetrics::default());
        let started = clock.now();
        Api(Arc::new(Shared {
            options,
            engine,
            new_source,
            storage,
            clock,
            admission,
            metrics,
            known_regions: KnownRegions::default(),
            started,
        }))
    }

    pub fn metrics(&self) -> &Arc<ApiMetrics> {
        &self.0.metrics
    }

    pub fn budgets(&self) -> Vec<NamedBudget> {
        let mut budgets = self.0.admission.budgets();
        budgets.push(self.engine().options().large_queries.named("large_queries"));
        budgets
    }

    pub(crate) fn options(&self) -> &Options {
        &self.0.options
    }

    pub(crate) fn engine(&self) -> &Engine {
        &self.0.engine
    }

    pub(crate) fn new_source(&self) -> Arc<dyn SeriesSource> {
        (self.0.new_source)()
    }

    pub(crate) fn storage(&self) -> &Storage {
        &self.0.storage
    }

    /// Records the intent of an action in the audit log, and then runs the action.
    pub(crate) async fn audited<T>(
        &self,
        event: AuditEvent,
        action: impl Future<Output = Result<T, ApiError>>,
    ) -> Result<T, ApiError> {
        let outcome = Box::pin(self.storage().cluster.audited(event, action)).await;
        outcome.map_err(|error| ApiError::new(ApiErrorKind::Unavailable, error.to_string()))?
    }

    pub(crate) fn admission(&self) -> &Admission {
        &self.0.admission
    }

    pub(crate) fn known_regions(&self) -> &KnownRegions {
        &self.0.known_regions
    }

    pub(crate) fn started(&self) -> Timestamp {
        self.0.started
    }

    pub(crate) fn now(&self) -> Timestamp {
        self.0.clock.now()
    }
}

/// A cache of the time at which each tenant was last found to have spans in each region.
pub(crate) type KnownRegions = Mutex<HashMap<(Tenant, String), Timestamp>>;
