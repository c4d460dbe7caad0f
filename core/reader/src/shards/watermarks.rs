//! The watermarks that a query needs to know, of one shard and of all.

use std::collections::{BTreeMap, BTreeSet};

use tributary_proto::EdgeId;
use tributary_query::source::MAX_HOLD;
use tributary_store::Completeness;
use tributary_time::{Millis, Timestamp};

/// An edge whose watermark is further behind the clock is overdue. With the default window and
/// grace period, a watermark is up to 12 s behind.
const ON_TIME: Millis = Millis::from_secs(15);

/// The data for which a query waits.
#[derive(Clone, Debug)]
pub(crate) struct AwaitedData {
    /// The latest time that the query may ask for.
    pub(crate) requested_to: Timestamp,
    /// The core that runs the query decides whether it waits for an earlier watermark.
    pub(crate) overdue_before: Timestamp,
    pub(crate) not_awaited: BTreeSet<EdgeId>,
}

/// The watermarks of all shards together.
#[derive(Debug)]
pub(crate) struct Watermarks {
    /// The time up to which the edges that are on time have delivered their data. `None` if a shard
    /// has no watermark yet.
    pub(crate) complete_to: Option<Timestamp>,
    /// The lowest watermark of each other edge.
    pub(crate) overdue: BTreeMap<EdgeId, Timestamp>,
}

impl AwaitedData {
    /// Every watermark is relevant to this.
    pub(crate) const ALL: Self = AwaitedData {
        requested_to: Timestamp::MAX,
        overdue_before: Timestamp::MIN,
        not_awaited: BTreeSet::new(),
    };

    pub(crate) fn new(now: Timestamp, not_awaited: BTreeSet<EdgeId>) -> Self {
        AwaitedData { requested_to: now, overdue_before: now - ON_TIME, not_awaited }
    }

    /// Returns the time up to which a shard has the data of the edges that are on time, with only
    /// the watermarks that lag. So what a core sends about a shard does not grow with the number of
    /// edges.
    pub(crate) fn relevant(&self, shard: &Completeness) -> Completeness {
        let before = |time: Timestamp| {
            shard.live.iter().filter(move |(producer, watermark)| {
                *watermark < time && !self.not_awaited.contains(&producer.edge)
            })
        };
        let overdue: BTreeSet<_> =
            before(self.overdue_before).map(|(producer, _)| producer.edge).collect();
        let is_awaited = |edge| !self.not_awaited.contains(&edge) && !overdue.contains(&edge);
        // Release 0.1.0 sends no `overdue_before`, and expects the watermarks of its warnings.
        let lagging_before = self.overdue_before.max(self.requested_to.saturating_sub(MAX_HOLD));
        let lagging: Vec<_> = before(lagging_before).copied().collect();
        // Mostly none lags, and the default allocates nothing.
        let live = if lagging.is_empty() { Default::default() } else { lagging.into() };
        Completeness { complete_to: shard.for_awaited_edges(is_awaited), live }
    }
}

impl Watermarks {
    /// Combines what is [relevant](AwaitedData::relevant) of each shard.
    pub(crate) fn from_shards(shards: impl Iterator<Item = Completeness>) -> Self {
        let mut all = Watermarks { complete_to: Some(Timestamp::MAX), overdue: BTreeMap::new() };
        for completeness in shards {
            // `None` is less than any time.
            all.complete_to = all.complete_to.min(completeness.complete_to);
            for (producer, watermark) in completeness.live.iter() {
                let lowest = all.overdue.entry(producer.edge).or_insert(*watermark);
                *lowest = (*lowest).min(*watermark);
            }
        }
        all
    }
}

#[cfg(test)]
mod tests {
    use tributary_proto::{BootId, ProducerId};

    use super::*;

    #[test]
    fn core_of_the_first_release_gets_the_watermarks_that_it_expects() {
        let at = Timestamp::from_ms;
        let producer = |edge| ProducerId { edge: EdgeId([edge; 16]), boot: BootId([0; 8]) };
        let live = [(producer(1), at(10)), (producer(2), at(20)), (producer(3), at(30))];
        let shard = Completeness { complete_to: Some(at(10)), live: live.into() };
        for (requested_to, lagging) in [(at(30), &[][..]), (at(30) + MAX_HOLD, &live[1..2])] {
            let not_awaited = [producer(1).edge].into();
            let awaited = AwaitedData { requested_to, not_awaited, ..AwaitedData::ALL };
            let expected = Completeness { complete_to: Some(at(20)), live: lagging.into() };
            assert_eq!(awaited.relevant(&shard), expected);
        }
        assert_eq!(AwaitedData::ALL.relevant(&shard), shard);
    }
}
