//! Decides up to when the data can be examined, and in which regions some is missing. No IO.

use std::collections::{BTreeMap, BTreeSet};

use tributary_incidents::{Gap, Present, STEP};
use tributary_metadata::EdgeMember;
use tributary_proto::EdgeId;
use tributary_query::source::MAX_HOLD;
use tributary_reader::Freshness;
use tributary_time::{Millis, Timestamp};

/// How far the search for incidents stays behind the edges' watermarks: one more flush. An SDK
/// sends a span some seconds after its end, when its window has been flushed once already.
pub(super) const SETTLE: Millis = Millis::from_secs(10);
/// How long a region counts as lacking data after all its edges have signed off. By then the search
/// for incidents has forgotten its services, so they are not reported as stopped.
const SIGNED_OFF: Millis = Millis::from_hours(4);

/// Computes up to when the data can be examined, and the gaps of the regions that lack data.
/// `edges` are the registered edges, by their ids. `services_of` returns the services whose spans an
/// edge has sent, or `None` if they are not known.
pub(super) fn present(
    freshness: &Freshness,
    edges: &BTreeMap<String, EdgeMember>,
    services_of: impl Fn(EdgeId) -> Option<BTreeSet<String>>,
    now: Timestamp,
) -> Present {
    let lagging = now - MAX_HOLD;
    let watermarks = freshness.edges.iter().map(|edge| edge.watermark);
    let complete = watermarks.filter(|time| *time > lagging).min().unwrap_or(lagging);
    let end = (complete.min(now) - SETTLE).floor(STEP);
    let mut gaps = BTreeMap::<&str, Gap>::new();
    let mut lacks = |region, since: Timestamp, services: Option<BTreeSet<String>>| {
        if since >= end || services.as_ref().is_some_and(BTreeSet::is_empty) {
            return;
        }
        let gap = gaps.entry(region).or_insert_with(|| Gap {
            region: region.into(),
            since,
            until: end,
            services: Some(BTreeSet::new()),
        });
        gap.since = since.min(gap.since);
        gap.services = gap.services.take().zip(services).map(|(known, more)| &known | &more);
    };
    for edge in freshness.edges.iter().filter(|edge| edge.watermark <= lagging) {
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
        let has_sent = edge.watermark > Timestamp::MIN;
        let since = if has_sent { edge.watermark - SETTLE } else { end - STEP };
        lacks(region, since, services_of(edge.edge));
    }
    for (id, member) in edges {
        let is_replaced =
            || edges.values().any(|other| other.is_awaited() && other.region == member.region);
        let signed_off = member.signed_off.filter(|time| *time > now - SIGNED_OFF);
        if let Some(time) = signed_off
            && !member.is_core()
            && !is_replaced()
        {
            lacks(&member.region, time - STEP, id.parse().ok().and_then(&services_of));
        }
    }
    if !freshness.has_all_shards {
        lacks("", end - STEP, None);
    }
    Present { end, gaps: gaps.into_values().collect() }
}

#[cfg(test)]
mod tests {
    use tributary_proto::link::Levels;
    use tributary_reader::EdgeWatermark;

    use super::*;

    const NOW: Timestamp = Timestamp::from_ms(3_600_000);

    /// Each node has a name, a region, and its lag in seconds, or `None` if it has signed off.
    fn regions_with_gaps(nodes: &[(&str, &str, Option<i64>)], has_all_shards: bool) -> Vec<String> {
        let mut freshness = Freshness { edges: Vec::new(), has_all_shards, read_at: NOW };
        let mut members = BTreeMap::new();
        for (number, (name, region, lag_s)) in (0..).zip(nodes) {
            let edge = EdgeId([number; 16]);
            let member = EdgeMember {
                name: name.parse().unwrap(),
                region: (*region).into(),
                levels: Levels::SUPPORTED,
                signed_off: lag_s.is_none().then_some(Timestamp::EPOCH),
            };
            freshness.edges.extend(lag_s.map(|lag_s| EdgeWatermark {
                edge,
                name: (*name).into(),
                watermark: NOW - Millis::from_secs(lag_s),
                is_awaited: member.is_awaited(),
                feed: Default::default(),
            }));
            members.insert(edge.to_string(), member);
        }
        let gaps = present(&freshness, &members, |_| None, NOW).gaps;
        gaps.into_iter().map(|gap| gap.region).collect()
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
