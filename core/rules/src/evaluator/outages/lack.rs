//! Which rules lack the data of which edges.

use std::collections::BTreeMap;

use tributary_reader::EdgeWatermark;
use tributary_time::{Millis, Timestamp};

use crate::cluster::SLO_FILE;
use crate::cluster::backfill::{Backfill, Outages};
use crate::cluster::scheduled_group::ScheduledGroup;
use crate::definition::Rule;
use crate::evaluation::{LateEdge, MissingData};
use crate::evaluator::context::Context;

/// After a handover, the ranges of queries still include the time without data. So its edge holds
/// alerts for as long again as that time was, but at most for this usual range.
const USUAL_RANGE: Millis = Millis::from_mins(5);

/// Whether an edge feeds a rule.
pub(in crate::evaluator) fn feeds(
    context: &Context,
    edge: &EdgeWatermark,
    scheduled: &ScheduledGroup,
    rule: &Rule,
) -> bool {
    late_edge(context, edge, scheduled, rule).is_some()
}

/// Returns the data that each of `rules` lacks, by the rule's id. Besides the `late` edges, an edge
/// that is back counts as missing until its clients have had time to retry. For a rule that reads
/// the results of other rules, it counts until the backfill `healing` has recomputed that rule.
pub(in crate::evaluator) fn missing_data<'a>(
    context: &Context,
    scheduled: &ScheduledGroup,
    rules: impl IntoIterator<Item = &'a Rule>,
    late: &[EdgeWatermark],
    healing: &Backfill,
) -> BTreeMap<u64, MissingData> {
    let waiting = waiting(context);
    let running = as_watermarks(context, &healing.outages);
    let handed_over = before_handovers(context, &waiting);
    let loaded = context.tenant_rules();
    let mut missing = BTreeMap::new();
    for rule in rules {
        let id = scheduled.id_of(rule);
        let running = running
            .iter()
            .filter(|_| !healing.done.contains(&id) && loaded.lineages().input_delay(id).is_some());
        let edges = late.iter().chain(&waiting).chain(running);
        let mut edges: Vec<_> =
            edges.filter_map(|edge| late_edge(context, edge, scheduled, rule)).collect();
        for (edge, until) in &handed_over {
            let edge = late_edge(context, edge, scheduled, rule);
            edges.extend(edge.map(|edge| LateEdge { until: *until, ..edge }));
        }
        let low_test = loaded.lineages().low_test(id);
        missing.insert(rule.id, MissingData { edges, holds_alerts: false, low_test });
    }
    missing
}

/// Returns a function that lists the edges for whose outages a rule has not been evaluated again,
/// whether they feed it or not. `healing` is the backfill that runs for the rule's tenant.
pub(in crate::evaluator) fn unhealed<'a>(
    context: &Context,
    healing: &'a Backfill,
) -> impl Fn(u64) -> Vec<EdgeWatermark> + use<'a> {
    let waiting = waiting(context);
    let running = as_watermarks(context, &healing.outages);
    move |rule| {
        let running = running.iter().filter(|_| !healing.done.contains(&rule));
        waiting.iter().chain(running).cloned().collect()
    }
}

/// The outages that no backfill heals yet, without what other edges have taken over.
fn waiting(context: &Context) -> Vec<EdgeWatermark> {
    let mut edges = as_watermarks(context, &context.rules.outages(&context.tenant));
    for EdgeWatermark { edge, feed, .. } in &mut edges {
        // An outage may begin later than the watermark of its handover.
        let handovers = context.rules.handovers(&context.tenant);
        *feed = handovers.missing(*edge, Timestamp::MIN, feed.clone(), Timestamp::MAX);
    }
    edges
}

/// The edges that have a handover, each with its whole feed and the time up to which that is missing.
fn before_handovers(context: &Context, edges: &[EdgeWatermark]) -> Vec<(EdgeWatermark, Timestamp)> {
    let with_gap = |edge: &EdgeWatermark| {
        let gap = context.rules.handovers(&context.tenant).gap(edge.edge, Timestamp::MIN)?;
        let feed = context.rules.cluster.metadata().feed(edge.edge);
        let until = gap.end + gap.end.saturating_since(gap.start).min(USUAL_RANGE);
        Some((EdgeWatermark { feed, ..edge.clone() }, until))
    };
    edges.iter().filter_map(with_gap).collect()
}

/// Converts outages to the watermarks of their edges. Each watermark is the start of the edge's
/// outage.
pub(in crate::evaluator) fn as_watermarks(
    context: &Context,
    outages: &Outages,
) -> Vec<EdgeWatermark> {
    let metadata = context.rules.cluster.metadata();
    let edges = outages.iter().map(|(&edge, &watermark)| EdgeWatermark {
        edge,
        name: metadata.edge_name(edge),
        watermark,
        is_awaited: true,
        feed: metadata.feed(edge),
    });
    edges.collect()
}

/// Describes how a late edge feeds a rule. `None` if it does not feed the rule.
pub(in crate::evaluator) fn late_edge(
    context: &Context,
    edge: &EdgeWatermark,
    scheduled: &ScheduledGroup,
    rule: &Rule,
) -> Option<LateEdge> {
    if !edge.feed.includes(&scheduled.tenant) {
        return None;
    }
    let lineages = context.tenant_rules().lineages();
    let mut fed =
        lineages.fed(scheduled.id_of(rule), &edge.feed, &context.rules.views(&scheduled.tenant));
    // The rules of SLOs read only spans.
    fed.retain(|(_, series)| !(series.is_old() && scheduled.file == SLO_FILE));
    let EdgeWatermark { name, watermark, .. } = edge.clone();
    // Samples are ahead of the watermark by the edge's usual lag.
    let reach = edge.feed.max_lag.unwrap_or(Millis::ZERO)
        + lineages.input_delay(scheduled.id_of(rule)).unwrap_or(Millis::ZERO);
    let is_source = edge.feed.source.is_some();
    (!fed.is_empty()).then_some(LateEdge {
        name,
        is_source,
        watermark,
        until: Timestamp::MAX,
        reach,
        fed,
    })
}
