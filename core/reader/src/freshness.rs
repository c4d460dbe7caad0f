//! The time up to which each edge has delivered its data, for callers that wait until the data is
//! complete.

use std::sync::Arc;

use tributary_model::{Feed, Tenant};
use tributary_proto::EdgeId;
use tributary_query::source::SourceError;
use tributary_time::Timestamp;

use crate::environment::Environment;
use crate::shards::open_shards::{OpenShards, Placement};
use crate::shards::watermarks::AwaitedData;

#[derive(Clone, Debug, Default)]
pub struct Freshness {
    pub edges: Vec<EdgeWatermark>,
    /// Whether every shard has a caught-up replica that responds.
    pub has_all_shards: bool,
    /// The time at which the read of the watermarks began.
    pub read_at: Timestamp,
}

#[derive(Clone, Debug)]
pub struct EdgeWatermark {
    pub edge: EdgeId,
    pub name: String,
    /// The edge's lowest watermark over all shards.
    pub watermark: Timestamp,
    pub is_awaited: bool,
    pub feed: Arc<Feed>,
}

impl Freshness {
    pub(crate) async fn read(environment: &Environment) -> Result<Self, SourceError> {
        let tenant = Tenant::default();
        let open =
            OpenShards::open(environment, &tenant, &AwaitedData::ALL, Placement::Near).await?;
        if let Some(problem) = open.unreachable {
            return Err(SourceError::Store(problem));
        }
        let facts = &environment.facts;
        let not_awaited = facts.not_awaited();
        let edges = open.watermarks.overdue.into_iter().map(|(edge, watermark)| EdgeWatermark {
            edge,
            name: facts.edge_name(edge),
            watermark,
            is_awaited: !not_awaited.contains(&edge),
            feed: facts.feed(edge),
        });
        Ok(Freshness {
            edges: edges.collect(),
            has_all_shards: open.warnings.is_empty(),
            read_at: open.opened_at,
        })
    }

    /// Returns a copy without the edges that cannot send data of this tenant, so that their
    /// watermarks do not delay it.
    #[must_use]
    pub fn for_tenant(&self, tenant: &Tenant) -> Freshness {
        let edges = self.edges.iter().filter(|edge| edge.feed.may_include(tenant));
        Freshness { edges: edges.cloned().collect(), ..*self }
    }
}
