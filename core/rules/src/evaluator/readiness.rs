//! Decides whether the data for a timestamp is there, and what is missing if it does not come. No
//! IO.

use std::collections::{BTreeMap, BTreeSet};

use tributary_proto::EdgeId;
use tributary_query::source::MAX_HOLD_MS;
use tributary_query::span_series::{EdgeWatermark, Freshness};

use crate::cluster::catalogue::ScheduledGroup;
use crate::evaluation::MissingData;

/// How long an evaluation waits for data that is missing.
pub(super) const PATIENCE_MS: i64 = MAX_HOLD_MS;
/// How long it waits for the edges of cores. Queries do not wait for them at all, so they are never
/// called late.
const PATIENCE_WITH_CORES_MS: i64 = 20_000;
/// How long missing data keeps alerts from being resolved.
const HOLD_MS: i64 = 15 * 60_000;

/// The data that is missing from an evaluation.
#[derive(Clone, Debug, Default)]
pub(super) struct Absent {
    pub(super) edges: BTreeMap<EdgeId, EdgeWatermark>,
    pub(super) lacks_shards: bool,
}

impl Absent {
    /// Returns `None` while it is better to wait. `waited_ms`: for how long the timestamp has
    /// waited.
    pub(super) fn at(
        time_ms: i64,
        reads_spans: bool,
        freshness: &Freshness,
        waited_ms: i64,
    ) -> Option<Absent> {
        // A group that begins in the next window has a sample at the end of this one. So the
        // watermark must be beyond the timestamp.
        let behind =
            || freshness.edges.iter().filter(|edge| reads_spans && edge.watermark_ms <= time_ms);
        let is_about_to_send =
            |edge: &EdgeWatermark| edge.watermark_ms > time_ms - PATIENCE_WITH_CORES_MS;
        if waited_ms < PATIENCE_WITH_CORES_MS && behind().any(is_about_to_send) {
            return None;
        }
        let edges =
            behind().filter(|edge| edge.is_awaited).map(|edge| (edge.edge, edge.clone())).collect();
        let absent = Absent { edges, lacks_shards: !freshness.has_all_shards };
        (waited_ms >= PATIENCE_MS || absent.reason().is_none()).then_some(absent)
    }

    /// Adds what a rule group lacked whose results are read at this time.
    pub(super) fn inherit(&mut self, input: &Absent, time_ms: i64) {
        self.edges.extend(
            input.edges.clone().into_iter().filter(|(_, edge)| edge.watermark_ms <= time_ms),
        );
    }

    pub(super) fn edge_ids(&self) -> BTreeSet<EdgeId> {
        self.edges.keys().copied().collect()
    }

    /// Why recorded values may be wrong. `None` if nothing is absent.
    pub(super) fn reason(&self) -> Option<String> {
        match &self.names()[..] {
            _ if self.lacks_shards => Some("some shards could not be read".into()),
            [] => None,
            [edge] => Some(format!("the edge {edge} was late")),
            edges => Some(format!("the edges {} were late", edges.join(", "))),
        }
    }

    /// Returns the data that each rule of a rule group lacks, by the rule's index.
    pub(super) fn by_rule(
        &self,
        group: &ScheduledGroup,
        time_ms: i64,
        lacks_shards_since_ms: Option<i64>,
    ) -> BTreeMap<usize, MissingData> {
        let is_recent = |since_ms: i64| since_ms >= time_ms - HOLD_MS;
        let of_samples = MissingData {
            late_edges: Vec::new(),
            holds_alerts: lacks_shards_since_ms.is_some_and(is_recent),
        };
        let holds_alerts =
            of_samples.holds_alerts || self.edges.values().any(|edge| is_recent(edge.watermark_ms));
        let of_spans = MissingData { late_edges: self.names(), holds_alerts };
        let missing = group
            .reads_spans
            .iter()
            .map(|reads_spans| if *reads_spans { &of_spans } else { &of_samples });
        missing.cloned().enumerate().collect()
    }

    fn names(&self) -> Vec<String> {
        BTreeSet::from_iter(self.edges.values().map(|edge| edge.name.clone())).into_iter().collect()
    }
}
