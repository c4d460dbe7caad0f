//! Decides up to when the data can be examined, and in which regions some is missing. No IO.

use std::collections::BTreeMap;

use tributary_incidents::{Gap, Present, STEP_MS};
use tributary_metadata::EdgeMember;
use tributary_query::source::MAX_HOLD_MS;
use tributary_query::span_series::Freshness;

/// How long a step waits beyond the watermarks, which is until the next flush. An SDK sends a span
/// some seconds after its end, when its window has been flushed once already.
pub(super) const SETTLE_MS: i64 = 10_000;
/// A region whose edges have all signed off lacks data for this long. By then its services are
/// forgotten, so they do not count as stopped.
const SIGNED_OFF_MS: i64 = 4 * 3_600_000;

/// Computes up to when the data can be examined, and the gaps of the regions that lack data.
/// `edges` are the registered edges, by their ids.
pub(super) fn present(
    freshness: &Freshness,
    edges: &BTreeMap<String, EdgeMember>,
    now_ms: i64,
) -> Present {
    let lagging_ms = now_ms - MAX_HOLD_MS;
    let watermarks_ms = freshness.edges.iter().map(|edge| edge.watermark_ms);
    let complete_ms =
        watermarks_ms.filter(|time_ms| *time_ms > lagging_ms).min().unwrap_or(lagging_ms);
    let end_ms = (complete_ms.min(now_ms) - SETTLE_MS).div_euclid(STEP_MS) * STEP_MS;
    let mut missing_since_ms = BTreeMap::<&str, i64>::new();
    let mut lacks = |region, since_ms: i64| {
        let known_ms = missing_since_ms.entry(region).or_insert(since_ms);
        *known_ms = since_ms.min(*known_ms);
    };
    for edge in freshness.edges.iter().filter(|edge| edge.watermark_ms <= lagging_ms) {
        let member = edges.get(&edge.edge.to_string());
        let region = member.map_or("", |member| &member.region);
        // Where there is no edge, applications send their spans to the cores.
        let serves_region = |other: &EdgeMember| {
            other.is_awaited() && (region.is_empty() || other.region == region)
        };
        let is_receiving_core =
            member.is_some_and(EdgeMember::is_core) && !edges.values().any(serves_region);
        if !edge.is_awaited && !is_receiving_core {
            continue;
        }
        let has_sent = edge.watermark_ms > i64::MIN;
        lacks(region, if has_sent { edge.watermark_ms - SETTLE_MS } else { end_ms - STEP_MS });
    }
    for member in edges.values() {
        let is_replaced =
            || edges.values().any(|other| other.is_awaited() && other.region == member.region);
        let signed_off_ms =
            member.signed_off_ms.filter(|time_ms| *time_ms > now_ms - SIGNED_OFF_MS);
        if let Some(time_ms) = signed_off_ms
            && !member.is_core()
            && !is_replaced()
        {
            lacks(&member.region, time_ms - STEP_MS);
        }
    }
    if !freshness.has_all_shards {
        lacks("", end_ms - STEP_MS);
    }
    let gap =
        |(region, since_ms): (&str, i64)| Gap { region: region.into(), since_ms, until_ms: end_ms };
    let gaps = missing_since_ms.into_iter().filter(|(_, since_ms)| *since_ms < end_ms).map(gap);
    Present { end_ms, gaps: gaps.collect() }
}

#[cfg(test)]
mod tests {
    use tributary_proto::EdgeId;
    use tributary_proto::link::Levels;
    use tributary_query::span_series::EdgeWatermark;

    use super::*;

    const NOW_MS: i64 = 3_600_000;

    /// Each node has a name, a region, and its lag in seconds, or `None` if it has signed off.
    fn regions_with_gaps(nodes: &[(&str, &str, Option<i64>)], has_all_shards: bool) -> Vec<String> {
        let mut freshness = Freshness { edges: Vec::new(), has_all_shards, read_ms: NOW_MS };
        let mut members = BTreeMap::new();
        for (number, (name, region, lag_s)) in (0..).zip(nodes) {
            let edge = EdgeId([number; 16]);
            let member = EdgeMember {
                name: name.parse().unwrap(),
                region: (*region).into(),
                levels: Levels::SUPPORTED,
                signed_off_ms: lag_s.is_none().then_some(0),
            };
            freshness.edges.extend(lag_s.map(|lag_s| EdgeWatermark {
                edge,
                name: (*name).into(),
                watermark_ms: NOW_MS - 1000 * lag_s,
                is_awaited: member.is_awaited(),
                feed: Default::default(),
            }));
            members.insert(edge.to_string(), member);
        }
        present(&freshness, &members, NOW_MS).gaps.into_iter().map(|gap| gap.region).collect()
    }

    #[test]
    fn data_is_missing_where_a_node_that_receives_spans_is_silent() {
        let edge = ("edge/a", "eu", Some(5));
        let lost_core = ("core/a", "", Some(300));
        for (nodes, expected) in [
            ([edge, ("edge/b", "us", Some(300))], &["us"][..]),
            ([edge, ("edge/b", "us", None)], &["us"]),
            ([edge, ("edge/b", "eu", None)], &[]),
            ([edge, lost_core], &[]),
            ([("core/b", "", Some(5)), lost_core], &[""]),
        ] {
            assert_eq!(regions_with_gaps(&nodes, true), expected, "{nodes:?}");
        }
        assert_eq!(regions_with_gaps(&[edge], false), [""]);
    }
}
