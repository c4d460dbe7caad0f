//! A cluster whose facts are fixed, for tests that have only a store.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use tributary_model::{Feed, MetricViews, Tenant};
use tributary_proto::EdgeId;
use tributary_proto::link::Levels;
use tributary_query::Warning;
use tributary_runtime::Clock;
use tributary_selection::Matcher;
use tributary_store::{StoreHandle, TimeRange};
use tributary_time::Timestamp;

use crate::facts::{ClusterFacts, Episode, EvaluatorMetric};
use crate::options::Options;
use crate::reader::Reader;

/// A cluster without rules, scopes or losses, in which all tenants and all edges are alike.
#[derive(Clone)]
pub struct FixedFacts {
    pub level: u32,
    pub views: MetricViews,
    pub feed: Arc<Feed>,
}

/// A reader of one store, with the default options and facts.
pub fn reader(store: StoreHandle, clock: Arc<dyn Clock>) -> Reader {
    Reader::new(store, Options::default(), Arc::new(FixedFacts::default()), clock)
}

impl Default for FixedFacts {
    fn default() -> Self {
        FixedFacts {
            level: Levels::SUPPORTED.newest,
            views: MetricViews::default(),
            feed: Feed::unreported("").into(),
        }
    }
}

impl ClusterFacts for FixedFacts {
    fn level(&self) -> u32 {
        self.level
    }

    fn views(&self, _: &Tenant) -> MetricViews {
        self.views.clone()
    }

    fn bounds_ns(&self, _: &Tenant) -> Option<Vec<u64>> {
        None
    }

    fn not_awaited(&self) -> BTreeSet<EdgeId> {
        BTreeSet::new()
    }

    fn outside_scope(&self, _: &Tenant) -> BTreeSet<EdgeId> {
        BTreeSet::new()
    }

    fn held_sources(&self) -> BTreeMap<EdgeId, Timestamp> {
        BTreeMap::new()
    }

    fn edge_name(&self, edge: EdgeId) -> String {
        edge.to_string()
    }

    fn feed(&self, _: EdgeId) -> Arc<Feed> {
        Arc::clone(&self.feed)
    }

    fn missing_feed(&self, _: &Tenant, _: EdgeId, _: Timestamp, _: Timestamp) -> Arc<Feed> {
        Arc::clone(&self.feed)
    }

    fn recorded_from(&self, _: &Tenant, _: &[Matcher]) -> Option<Vec<Vec<Matcher>>> {
        None
    }

    fn unhealed_outages(&self, _: &Tenant) -> BTreeMap<EdgeId, Timestamp> {
        BTreeMap::new()
    }

    fn losses(&self, _: &Tenant, _: TimeRange) -> Vec<Warning> {
        Vec::new()
    }

    fn has_ignored_weights(&self, _: &Tenant) -> bool {
        false
    }

    fn episodes(&self, _: &Tenant, _: EvaluatorMetric) -> Vec<Episode> {
        Vec::new()
    }
}
