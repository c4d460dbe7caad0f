//! Decides whether the data for a timestamp is there, and what is missing if it does not come. No
//! IO.

use std::collections::BTreeSet;

use tributary_proto::EdgeId;
use tributary_query::source::MAX_HOLD;
use tributary_reader::{EdgeWatermark, Freshness};
use tributary_time::{Millis, Timestamp};

/// How long an evaluation waits at most for data that is missing.
pub(super) const PATIENCE: Millis = MAX_HOLD;
/// How long an evaluation waits for the built-in edges of cores. Queries do not wait for them at
/// all, so they are never called late.
const PATIENCE_WITH_CORES: Millis = Millis::from_secs(20);
/// The time by which an edge has to exceed its usual lag to be overdue.
const OVERDUE: Millis = Millis::from_secs(3);
/// The time by which an edge has to exceed its usual lag to be late.
const LATE: Millis = Millis::from_secs(13);
/// The cap on an edge's usual lag. It also applies to an edge that reports none.
const MAX_USUAL_LAG: Millis = PATIENCE.saturating_sub(LATE);

/// How far the watermark of an edge is behind the clock.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Delay {
    /// The edge has its usual lag. All rules on span metrics wait for it, since its feed may not
    /// yet list a new service.
    OnTime,
    /// The edge exceeds its usual lag by a little. Only the rules that read its data wait for it.
    Overdue,
    /// Rules go on without the edge, and are evaluated again when its data has arrived.
    Late,
}

/// A rule evaluation that is due, with the facts that decide whether it waits longer for data.
pub(super) struct Waiting<'a> {
    pub(super) time: Timestamp,
    pub(super) waited: Millis,
    /// Whether the rules read span metrics. Rules on samples do not wait for edges, since a
    /// watermark says nothing about the senders of samples.
    pub(super) reads_spans: bool,
    /// Whether late edges may only need a moment to connect, after the cluster was down.
    pub(super) follows_downtime: bool,
    pub(super) is_fed_by: &'a dyn Fn(&EdgeWatermark) -> bool,
}

/// The data that is missing from an evaluation.
#[derive(Clone, Debug, Default)]
pub(super) struct Absent {
    /// The late edges, whether they feed the rules or not.
    pub(super) edges: Vec<EdgeWatermark>,
    /// The edges for which queries must not wait.
    pub(super) not_awaited: BTreeSet<EdgeId>,
    pub(super) lacks_shards: bool,
}

impl Delay {
    pub(super) fn for_edge(edge: &EdgeWatermark, freshness: &Freshness) -> Delay {
        let usual = edge.feed.max_lag.unwrap_or(Millis::MAX).min(MAX_USUAL_LAG);
        match freshness.read_at.saturating_since(edge.watermark).saturating_sub(usual) {
            excess if excess < OVERDUE => Delay::OnTime,
            excess if excess < LATE => Delay::Overdue,
            _ => Delay::Late,
        }
    }
}

impl Absent {
    /// Returns the data that a due timestamp lacks, or `None` while it is better to wait for it.
    pub(super) fn at(waiting: &Waiting<'_>, freshness: &Freshness) -> Option<Absent> {
        let Waiting { time, waited, reads_spans, follows_downtime, is_fed_by } = *waiting;
        let mut absent = Absent { lacks_shards: !freshness.has_all_shards, ..Absent::default() };
        // A group that begins in the next window has a sample at the end of this one. So the
        // watermark must be beyond the timestamp.
        for edge in freshness.edges.iter().filter(|edge| edge.watermark <= time) {
            let delay = Delay::for_edge(edge, freshness);
            let is_worth_waiting = || match delay {
                _ if !edge.is_awaited => {
                    waited.max(time.saturating_since(edge.watermark)) < PATIENCE_WITH_CORES
                }
                Delay::OnTime => true,
                Delay::Overdue => is_fed_by(edge),
                Delay::Late => follows_downtime && is_fed_by(edge),
            };
            if reads_spans && is_worth_waiting() {
                return None;
            }
            if edge.is_awaited && delay == Delay::Late {
                absent.edges.push(edge.clone());
            }
            if reads_spans || delay == Delay::Late {
                absent.not_awaited.insert(edge.edge);
            }
        }
        (waited >= PATIENCE || !absent.lacks_shards).then_some(absent)
    }
}

/// The edges without which rules are evaluated at present.
pub(super) fn late_edges(freshness: &Freshness) -> impl Iterator<Item = &EdgeWatermark> {
    freshness
        .edges
        .iter()
        .filter(|edge| edge.is_awaited && Delay::for_edge(edge, freshness) == Delay::Late)
}

#[cfg(test)]
mod tests {
    use tributary_model::Feed;

    use super::*;

    /// After how many seconds the timestamp of an edge's last watermark is evaluated, and whether
    /// the edge is late then.
    fn evaluated_after(max_lag_ms: Option<u32>, reads_spans: bool, is_fed: bool) -> (i64, bool) {
        let mut feed = Feed::default();
        feed.max_lag = max_lag_ms.map(|ms| Millis::from_ms(ms.into()));
        let edge = EdgeWatermark {
            edge: EdgeId([1; 16]),
            name: "far".into(),
            watermark: Timestamp::EPOCH,
            is_awaited: true,
            feed: feed.into(),
        };
        let evaluated = (0..).find_map(|seconds| {
            let read_at = Timestamp::from_secs(seconds);
            let freshness = Freshness { edges: vec![edge.clone()], has_all_shards: true, read_at };
            let waiting = Waiting {
                time: Timestamp::EPOCH,
                waited: Millis::from_secs(seconds),
                reads_spans,
                follows_downtime: false,
                is_fed_by: &|_| is_fed,
            };
            Some((seconds, !Absent::at(&waiting, &freshness)?.edges.is_empty()))
        });
        evaluated.unwrap()
    }

    #[test]
    fn rules_wait_longer_for_an_edge_that_feeds_them_but_never_over_a_minute() {
        assert_eq!(evaluated_after(Some(12_000), false, true), (0, false));
        assert_eq!(evaluated_after(Some(12_000), true, false), (15, false));
        assert_eq!(evaluated_after(Some(12_000), true, true), (25, true));
        assert_eq!(evaluated_after(Some(u32::MAX), true, true), (60, true));
        assert_eq!(evaluated_after(None, true, true), (60, true));
    }
}
