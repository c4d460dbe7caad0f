//! The reader of a core.

use std::sync::Arc;
use std::time::Duration;

use tributary_model::{Naming, SeriesId, Tenant};
use tributary_proto::link::TenantCounts;
use tributary_proto::query::ShardStatistics;
use tributary_proto::{OtherNodes, ShardId};
use tributary_query::source::SourceError;
use tributary_query::{MemoryCheck, Warning};
use tributary_runtime::Clock;
use tributary_store::{StoreHandle, TimeRange, View};
use tributary_time::Timestamp;

use crate::deleted_ranges::{self, DeletedRanges};
use crate::environment::Environment;
use crate::facts::ClusterFacts;
use crate::freshness::Freshness;
use crate::late_data::{LateCursor, LateData};
use crate::migration::MigrationCaches;
use crate::options::{Options, QueryOptions};
use crate::query_reads::QueryReads;
use crate::selector::views::Views;
use crate::{day_counts, serve, statistics};

/// Reads the shards of a core, and those of other cores. Clones share their caches.
#[derive(Clone)]
pub struct Reader {
    pub(crate) environment: Arc<Environment>,
    caches: Arc<MigrationCaches>,
}

impl Reader {
    /// Creates a reader that has only the shards of this core.
    pub fn new(
        store: StoreHandle,
        options: Options,
        facts: Arc<dyn ClusterFacts>,
        clock: Arc<dyn Clock>,
    ) -> Self {
        let environment =
            Environment { store, options, facts, clock, others: None, heavy: Arc::default() };
        Reader { environment: Arc::new(environment), caches: Arc::default() }
    }

    /// Returns a reader that also has the shards of other cores.
    #[must_use]
    pub fn with_others(self, others: Arc<dyn OtherNodes>) -> Self {
        let environment = Environment { others: Some(others), ..(*self.environment).clone() };
        Reader { environment: Arc::new(environment), caches: Arc::default() }
    }

    /// Begins the reads of one query. They see the shards as they were at the first of them, and
    /// hold a snapshot of each until they are dropped.
    pub fn query(&self, options: QueryOptions) -> QueryReads {
        QueryReads::new(Arc::clone(&self.environment), Arc::clone(&self.caches), options)
    }

    /// Whether queries have to ask other cores, because this one lacks a shard or lags in one.
    pub fn needs_other_cores(&self) -> bool {
        self.environment.others.as_deref().is_some_and(|others| !others.elsewhere().is_empty())
    }

    /// The view of the cluster's configuration.
    pub fn naming(&self) -> &Naming {
        &self.environment.options.naming
    }

    /// How long a series of deltas goes on after its last delta.
    pub fn idle(&self) -> Duration {
        self.environment.options.idle
    }

    pub fn views(&self, tenant: &Tenant) -> Views {
        self.environment.views(tenant)
    }

    /// The check by which reads end if their query has too much memory.
    pub fn memory_check(&self) -> &MemoryCheck {
        &self.environment.options.memory
    }

    /// Finds out up to when each edge has delivered its data.
    pub async fn freshness(&self) -> Result<Freshness, SourceError> {
        Freshness::read(&self.environment).await
    }

    /// Returns the periods for which a tenant's data has arrived late since a cursor. It needs format
    /// level 3, and fails unless all shards can be read.
    pub async fn late_data(
        &self,
        tenant: &Tenant,
        after: &LateCursor,
    ) -> Result<LateData, SourceError> {
        LateData::read(&self.environment, tenant, after).await
    }

    /// Returns the ranges in which clients have deleted some stored series, if they overlap `within`.
    /// It needs format level 3, and fails unless all shards can be read.
    pub async fn deleted_ranges(
        &self,
        tenant: &Tenant,
        series: &[SeriesId],
        within: TimeRange,
    ) -> Result<DeletedRanges, SourceError> {
        deleted_ranges::read(&self.environment, tenant, series, within).await
    }

    /// Returns the statistics of all shards, and warnings about those that are missing. The groups
    /// and series of `tenant` are also counted by the `max_values` most frequent values of each
    /// label.
    pub async fn statistics(
        &self,
        tenant: &Tenant,
        max_values: u32,
    ) -> Result<(Vec<ShardStatistics>, Vec<Warning>), SourceError> {
        statistics::read_statistics(&self.environment, tenant, max_values).await
    }

    /// Adds all groups and stored series that a shard has on one day to `counts`.
    pub async fn count_all(
        &self,
        view: &View,
        tenant: &Tenant,
        day: Timestamp,
        counts: &mut TenantCounts,
    ) -> Result<(), SourceError> {
        day_counts::count_all(&self.environment, view, tenant, day, counts).await
    }

    /// Reads some of this core's shards for another core. The request and the response are encoded
    /// messages of `query.proto`. An error means that another core should be asked.
    pub async fn answer_node(&self, shards: &[ShardId], request: &[u8]) -> Result<Vec<u8>, String> {
        serve::respond(&self.environment, shards, request).await
    }
}
