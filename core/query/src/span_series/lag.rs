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

/// The data for which an answer waits.
#[derive(Clone, Debug)]
pub(super) struct AwaitedData {
    /// The latest time in the answer.
    pub(super) requested_to: TimeMs,
    pub(super) not_awaited: BTreeSet<EdgeId>,
}

impl AwaitedData {
    /// Every watermark is relevant to this.
    pub(super) const ALL: Self =
        AwaitedData { requested_to: TimeMs::MAX, not_awaited: BTreeSet::new() };

    /// Returns the time up to which a shard has this data, with only the watermarks that lag. So
    /// what a core sends about a shard does not grow with the number of edges.
    pub(super) fn relevant(&self, shard: &Completeness) -> Completeness {
        let complete_to_ms = shard.for_awaited_edges(|edge| self.includes(edge));
        let live = shard.live.iter().filter(|watermark| self.is_behind(watermark));
        Completeness { complete_to_ms, live: live.copied().collect() }
    }

    fn includes(&self, edge: EdgeId) -> bool {
        !self.not_awaited.contains(&edge)
    }

    fn is_behind(&self, (producer, watermark): &(ProducerId, TimeMs)) -> bool {
        *watermark < self.requested_to.saturating_sub(MAX_HOLD_MS) && self.includes(producer.edge)
    }
}

impl Lag {
    /// `shards` have only what is [relevant](AwaitedData::relevant).
    pub(super) fn of(
        shards: impl Iterator<Item = Completeness>,
        requested_to: TimeMs,
        Options { edge_name, .. }: &Options,
    ) -> Self {
        let mut lag = Lag { complete_to: Some(TimeMs::MAX), ..Lag::default() };
        let mut behind = BTreeMap::<ProducerId, TimeMs>::new();
        for completeness in shards {
            lag.complete_to = match (lag.complete_to, completeness.complete_to_ms) {
                (Some(mine), Some(theirs)) => Some(mine.min(theirs)),
                _ => None,
            };
            for (producer, watermark) in completeness.live.iter() {
                let slowest = behind.entry(*producer).or_insert(*watermark);
                *slowest = (*slowest).min(*watermark);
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
    let behind_s = requested_to.saturating_sub(watermark) / 1000;
    format!("edge {edge} is {behind_s} s behind: its data since then is missing from this answer")
}

#[cfg(test)]
mod tests {
    use tributary_proto::BootId;

    use super::*;

    #[test]
    fn only_the_watermarks_of_awaited_edges_that_lag_are_relevant() {
        let producer = |edge| ProducerId { edge: EdgeId([edge; 16]), boot: BootId([0; 8]) };
        let live = [(producer(1), 10), (producer(2), 20), (producer(3), 30)];
        let shard = Completeness { complete_to_ms: Some(10), live: live.into() };
        for (requested_to, lagging) in [(30, &[][..]), (30 + MAX_HOLD_MS, &live[1..2])] {
            let awaited = AwaitedData { requested_to, not_awaited: [producer(1).edge].into() };
            let expected = Completeness { complete_to_ms: Some(20), live: lagging.into() };
            assert_eq!(awaited.relevant(&shard), expected);
        }
        assert_eq!(AwaitedData::ALL.relevant(&shard), shard);
    }
}
