//! How many groups, series and samples each shard has, also for the shards of other cores.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use futures::future::try_join_all;
use serde::{Deserialize, Serialize};
use tributary_journal::disk::{DiskError, ErrorKind};
use tributary_proto::{NodeAnswer, OtherNodes, ShardId};
use tributary_spanmetrics::Tenant;
use tributary_store::{Cardinality, Members, StoreHandle, View};

#[derive(Clone)]
pub struct ShardStatistics {
    store: StoreHandle,
    /// `None` if this core has all shards.
    others: Option<Arc<dyn OtherNodes>>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct StatisticsRequest {
    /// The tenant whose series are counted by name and label.
    pub(super) tenant: String,
    /// The number of values of each label to return.
    pub(super) max_values: usize,
}

/// What one shard says.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Statistics {
    pub(super) tenants: BTreeMap<String, TenantStatus>,
    /// The groups and series of the requested tenant.
    pub(super) groups: Members,
    pub(super) series: Members,
    /// The upper bounds of all buckets that its groups have.
    pub(super) bounds_ns: BTreeSet<u64>,
    pub(super) complete_to_ms: Option<i64>,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct TenantStatus {
    pub(super) groups: u64,
    pub(super) stored_series: u64,
    /// Number of samples that were ingested in the months that are retained.
    pub(super) samples: u64,
    /// Approximate size of the tenant's data on disk.
    pub(super) bytes: u64,
}

/// Requests of queries begin with other bytes. Without a request behind it, it only asks who is there.
const PREFIX: &[u8] = b"statistics ";

impl StatisticsRequest {
    fn encode(&self) -> Bytes {
        let text = serde_json::to_vec(self).expect("text and numbers can be encoded");
        [PREFIX, &text].concat().into()
    }

    /// Whether a core asks for statistics.
    pub fn is_one(request: &[u8]) -> bool {
        request.starts_with(PREFIX)
    }
}

impl ShardStatistics {
    pub fn new(store: StoreHandle, others: Option<Arc<dyn OtherNodes>>) -> Self {
        ShardStatistics { store, others }
    }

    /// Answers another core.
    pub async fn answer(&self, shards: &[ShardId], request: &[u8]) -> Result<Bytes, String> {
        let request = request.strip_prefix(PREFIX).unwrap_or_default();
        if request.is_empty() {
            return Ok(Bytes::new());
        }
        let request = &serde_json::from_slice(request).map_err(|error| error.to_string())?;
        let mut views = self.store.views();
        views.retain(|view| shards.contains(&view.shard()));
        if views.len() < shards.len() {
            return Err("this core cannot read one of the shards".into());
        }
        let read = views.iter().map(|view| read(view, request));
        let statistics = try_join_all(read).await.map_err(|error| error.to_string())?;
        serde_json::to_vec(&statistics).map(Bytes::from).map_err(|error| error.to_string())
    }

    /// Returns the statistics of all shards, and warnings about those that are missing.
    pub(super) async fn all(
        &self,
        request: &StatisticsRequest,
    ) -> Result<(Vec<Statistics>, Vec<String>), DiskError> {
        let elsewhere = self.others.as_ref().map(|others| others.elsewhere()).unwrap_or_default();
        let (mut views, mut failures) = self.store.views_and_failures();
        views.retain(|view| !elsewhere.contains(&view.shard()));
        failures.retain(|failure| !elsewhere.contains(&failure.shard));
        let mut all = try_join_all(views.iter().map(|view| read(view, request))).await?;
        let mut warnings: Vec<_> = failures
            .iter()
            .map(|failure| format!("the data of a shard is not counted: {failure}"))
            .collect();
        if let Some(others) = self.others.as_ref().filter(|_| !elsewhere.is_empty()) {
            let found = others.find(elsewhere, PREFIX.into()).await;
            for NodeAnswer { node, shards, .. } in found.parts {
                let answer = others.ask(node, &shards, request.encode()).await;
                let read = |answer: Bytes| {
                    serde_json::from_slice::<Vec<Statistics>>(&answer)
                        .map_err(|error| error.to_string())
                };
                match answer.and_then(read) {
                    Ok(statistics) => all.extend(statistics),
                    Err(error) => {
                        let shards = shards.len();
                        warnings
                            .push(format!("the data of {shards} shards is not counted: {error}"));
                    }
                }
            }
            if !found.missing.is_empty() {
                let (shards, reason) = (found.missing.len(), found.reason);
                warnings.push(format!("the data of {shards} shards is not counted: {reason}"));
            }
        }
        Ok((all, warnings))
    }
}

async fn read(view: &View, request: &StatisticsRequest) -> Result<Statistics, DiskError> {
    let StatisticsRequest { tenant, max_values } = request;
    let tenant = &Tenant::new(tenant).map_err(|error| {
        DiskError::new(ErrorKind::Corrupt, "", "read the name of a tenant", error)
    })?;
    let bounds = view.layouts(tenant).flat_map(|(_, layout)| layout.bounds_ns().iter().copied());
    let mut statistics = Statistics {
        tenants: BTreeMap::new(),
        groups: Members::default(),
        series: Members::default(),
        bounds_ns: bounds.collect(),
        complete_to_ms: view.completeness().complete_to_ms,
    };
    for other in view.tenants() {
        let max_values = if other == *tenant { *max_values } else { 0 };
        let Cardinality { groups, series } = view.cardinality(&other, max_values).await?;
        let status = TenantStatus {
            groups: groups.count,
            stored_series: series.count,
            samples: view.samples_ingested(&other),
            bytes: view.bytes(&other).await?,
        };
        statistics.tenants.insert(other.as_str().to_owned(), status);
        if other == *tenant {
            (statistics.groups, statistics.series) = (groups, series);
        }
    }
    Ok(statistics)
}
