//! Computes up to which time an answer is complete, and which edges are lagging.

use std::collections::{BTreeMap, BTreeSet};

use tributary_proto::{EdgeId, ProducerId};
use tributary_store::Completeness;

use super::Options;
use crate::source::{MAX_HOLD_MS, TimeMs};

#[derive(Debug, Default)]
pub(super) struct Lag {
    /// The time up to which the answer is complete. `None` if a shard has no watermark yet.
    pub(super) complete_to: Option<TimeMs>,
    pub(super) warnings: Vec<String>,
}

impl Lag {
    /// `requested_to` is the latest time in the answer.
    pub(super) fn of(
        shards: impl Iterator<Item = Completeness>,
        requested_to: TimeMs,
        Options { is_awaited, edge_name, .. }: &Options,
    ) -> Self {
        let shards = Vec::from_iter(shards);
        // All shards list about the same edges, so the membership is asked only once about each.
        let live = shards.iter().flat_map(|shard| shard.live.iter());
        let mut not_awaited = BTreeSet::new();
        not_awaited.extend(live.map(|(producer, _)| producer.edge));
        not_awaited.retain(|edge| !is_awaited(*edge));
        let is_awaited = |edge: EdgeId| !not_awaited.contains(&edge);
        let mut lag = Lag { complete_to: Some(TimeMs::MAX), ..Lag::default() };
        let mut behind = BTreeMap::<ProducerId, TimeMs>::new();
        for completeness in shards {
            lag.complete_to = match (lag.complete_to, completeness.of_awaited(is_awaited)) {
                (Some(mine), Some(theirs)) => Some(mine.min(theirs)),
                _ => None,
            };
            let awaited = |(producer, _): &&(ProducerId, TimeMs)| is_awaited(producer.edge);
            for (producer, watermark) in completeness.live.iter().filter(awaited) {
                if *watermark < requested_to.saturating_sub(MAX_HOLD_MS) {
                    let slowest = behind.entry(*producer).or_insert(*watermark);
                    *slowest = (*slowest).min(*watermark);
                }
            }
        }
        let warning =
            |(producer, to): (ProducerId, _)| warning(&edge_name(producer.edge), to, requested_to);
        lag.warnings = behind.into_iter().map(warning).collect();
        lag
    }
}

fn warning(edge: &str, watermark: TimeMs, requested_to: TimeMs) -> String {
    if watermark == TimeMs::MIN {
        return format!(
            "edge {edge} has not sent a watermark yet: its latest data may be missing from this answer"
        );
    }
    let behind_s = (requested_to - watermark) / 1000;
    format!("edge {edge} is {behind_s} s behind: its data since then is missing from this answer")
}
