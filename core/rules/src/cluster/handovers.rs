//! A **handover** says that other edges have taken over the traffic of a dead one, so that its data
//! is no longer missing (decision 0142).

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;
use tributary_model::{Feed, Tenant};
use tributary_proto::EdgeId;
use tributary_time::Timestamp;

use super::Rules;
use super::document::{Key, Kind, unpack};

pub(crate) type Handovers = BTreeMap<EdgeId, Handover>;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Handover {
    /// The watermark at which the edge has stopped. With a later one it is alive, and the handover is
    /// void.
    pub(crate) watermark: Timestamp,
    /// The time at which another edge with its name was found to be on time.
    pub(crate) replaced_at: Option<Timestamp>,
    /// The services whose spans arrive through other edges, each with the time since which they do.
    pub(crate) services: BTreeMap<String, Timestamp>,
}

/// The saved documents with their contents, since each query needs them while an edge is late.
#[derive(Default)]
pub(super) struct DecodedHandovers(Mutex<BTreeMap<Key, (Bytes, Arc<Handovers>)>>);

/// The handovers that concern one tenant.
pub struct TenantHandovers<'a> {
    tenant: &'a Tenant,
    /// Those of whole edges, and those of the tenant's services.
    documents: [Arc<Handovers>; 2],
}

/// The key of the handovers of whole edges. They hold for all tenants, and the evaluator of the tenant
/// `default` saves them.
pub(crate) fn key_of_edges() -> Key {
    Kind::Handovers.key(&Tenant::default(), "edges")
}

pub(crate) fn key_of_services(tenant: &Tenant) -> Key {
    Kind::Handovers.key(tenant, "services")
}

impl Rules {
    pub fn handovers<'a>(&self, tenant: &'a Tenant) -> TenantHandovers<'a> {
        let keys = [key_of_edges(), key_of_services(tenant)];
        TenantHandovers { tenant, documents: keys.map(|key| self.saved_handovers(&key)) }
    }

    /// The dead edges whose names other edges have taken over.
    pub fn replaced_edges(&self) -> BTreeSet<EdgeId> {
        self.saved_handovers(&key_of_edges()).keys().copied().collect()
    }

    pub(crate) fn saved_handovers(&self, key: &Key) -> Arc<Handovers> {
        let saved = self.cluster.rule_states().states.get(key).cloned();
        let mut decoded = self.decoded_handovers.0.lock();
        let Some(saved) = saved else {
            decoded.remove(key);
            return Arc::default();
        };
        let (known, handovers) = decoded.entry(key.clone()).or_default();
        if *known != saved {
            *handovers = Arc::new(unpack(&saved).unwrap_or_default());
            *known = saved;
        }
        Arc::clone(handovers)
    }
}

impl TenantHandovers<'_> {
    /// Returns the `feed` of a late edge without what other edges had taken over at `time`.
    pub fn missing(
        &self,
        edge: EdgeId,
        watermark: Timestamp,
        mut feed: Arc<Feed>,
        time: Timestamp,
    ) -> Arc<Feed> {
        for handover in self.for_edge(edge, watermark) {
            if handover.replaced_at.is_some_and(|since| since <= time) {
                return feed.emptied().into();
            }
            let has_moved =
                |service: &str| handover.services.get(service).is_some_and(|at| *at <= time);
            Arc::make_mut(&mut feed).remove_services(self.tenant, has_moved);
        }
        feed
    }

    /// The period in which no other edge had all that was handed over later. `None` without a
    /// handover.
    pub(crate) fn gap(&self, edge: EdgeId, watermark: Timestamp) -> Option<Range<Timestamp>> {
        let gaps = self.for_edge(edge, watermark).filter_map(|handover| {
            let end = handover.replaced_at.or(handover.services.values().max().copied())?;
            Some(handover.watermark..end)
        });
        gaps.max_by_key(|gap| gap.end)
    }

    fn for_edge(&self, edge: EdgeId, watermark: Timestamp) -> impl Iterator<Item = &Handover> {
        let handovers = self.documents.iter().filter_map(move |handovers| handovers.get(&edge));
        handovers.filter(move |handover| watermark <= handover.watermark)
    }
}
