//! The parts of a core that all its reads use.

use std::sync::Arc;

use tributary_model::Tenant;
use tributary_proto::OtherNodes;
use tributary_runtime::Clock;
use tributary_store::StoreHandle;

use crate::facts::ClusterFacts;
use crate::options::Options;
use crate::selector::views::Views;
use crate::shards::heavy::HeavyAggregations;

#[derive(Clone)]
pub(crate) struct Environment {
    pub(crate) store: StoreHandle,
    pub(crate) options: Options,
    pub(crate) facts: Arc<dyn ClusterFacts>,
    pub(crate) clock: Arc<dyn Clock>,
    /// `None` if this core has all shards.
    pub(crate) others: Option<Arc<dyn OtherNodes>>,
    pub(crate) heavy: Arc<HeavyAggregations>,
}

impl Environment {
    pub(crate) fn views(&self, tenant: &Tenant) -> Views {
        Views { usual: self.options.naming.clone(), tenant: self.facts.views(tenant) }
    }

    /// The bucket bounds that a tenant's file or the configuration sets.
    pub(crate) fn configured_bounds_ns(&self, tenant: &Tenant) -> Option<Vec<u64>> {
        self.facts.bounds_ns(tenant).or_else(|| self.options.bounds_ns.clone())
    }
}
