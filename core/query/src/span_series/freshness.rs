//! Up to when each edge has delivered its data, for readers that wait until it is complete.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use tributary_model::{Feed, Tenant};
use tributary_proto::EdgeId;
use tributary_time::Timestamp;

use super::SpanSeries;
use super::lag::AwaitedData;
use crate::source::{Selection, SourceError};

#[derive(Clone, Debug, Default)]
pub struct Freshness {
    pub edges: Vec<EdgeWatermark>,
    /// Whether every shard has a caught-up replica that answers.
    pub has_all_shards: bool,
    /// When the reading began.
    pub read_at: Timestamp,
}

#[derive(Clone, Debug)]
pub struct EdgeWatermark {
    pub edge: EdgeId,
    pub name: String,
    /// The lowest one over all shards.
    pub watermark: Timestamp,
    pub is_awaited: bool,
    pub feed: Arc<Feed>,
}

impl Freshness {
    /// Leaves out the edges whose scope lacks a tenant, so that their watermarks cannot delay it.
    #[must_use]
    pub fn for_tenant(&self, tenant: &Tenant) -> Freshness {
        let edges = self.edges.iter().filter(|edge| edge.feed.may_include(tenant));
        Freshness { edges: edges.cloned().collect(), ..*self }
    }
}

impl SpanSeries {
    pub async fn freshness(&self) -> Result<Freshness, SourceError> {
        let read_at = self.clock.now();
        let nothing = Selection {
            tenant: Tenant::default(),
            matchers: Vec::new(),
            start: Timestamp::EPOCH,
            end: Timestamp::EPOCH,
        };
        let shards =
            self.clone().ignoring_losses().open_shards_for(&nothing, AwaitedData::ALL).await?;
        let mut lowest = BTreeMap::new();
        for completeness in shards.completeness() {
            for (producer, watermark) in completeness.live.iter() {
                let lowest = lowest.entry(producer.edge).or_insert(*watermark);
                *lowest = (*watermark).min(*lowest);
            }
        }
        let not_awaited = (self.options.not_awaited)();
        let edges = lowest.into_iter().map(|(edge, watermark)| EdgeWatermark {
            edge,
            name: (self.options.edge_name)(edge),
            watermark,
            is_awaited: !not_awaited.contains(&edge),
            feed: (self.options.feed)(edge),
        });
        Ok(Freshness {
            edges: edges.collect(),
            has_all_shards: shards.warnings.is_empty(),
            read_at,
        })
    }

    /// A number that changes when late spans or a delete change a tenant's past. `None` unless this
    /// core can read all shards itself. It is a hint: it misses the changes in a replica that is
    /// copied again.
    pub fn history_revision(&self, tenant: &Tenant) -> Option<u64> {
        let is_current = self.others.as_deref().is_none_or(|others| others.elsewhere().is_empty());
        let views = self.store.views();
        (is_current && views.len() == usize::from(self.store.shards()))
            .then(|| views.iter().map(|view| view.history_revision(tenant)).sum())
    }

    /// Returns a source whose answers do not wait for these edges.
    #[must_use]
    pub fn not_awaiting(mut self, edges: BTreeSet<EdgeId>) -> Self {
        let not_awaited = self.options.not_awaited;
        self.options.not_awaited = Arc::new(move || &not_awaited() | &edges);
        self
    }

    /// Returns a source that does not warn of lost or unhealed data, for readers that wait while there are
    /// warnings.
    #[must_use]
    pub fn ignoring_losses(mut self) -> Self {
        self.options.unhealed = Arc::new(|_| BTreeMap::new());
        self.options.losses = Arc::new(|_, _, _| Vec::new());
        self
    }

    /// Returns a source whose reads fail while a shard is damaged or may be lagging.
    #[must_use]
    pub fn needing_all_shards(mut self) -> Self {
        self.options.needs_all_shards = true;
        self
    }

    /// Returns a source whose answers may have this many points.
    #[must_use]
    pub fn with_max_points(mut self, max_points: usize) -> Self {
        self.options.max_points = max_points;
        self
    }
}
