//! Finds out that other edges have taken over from a dead one (decision 0142): an edge with its name,
//! or its **siblings**, which are the edges with the same external labels.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use tracing::{debug, info};
use tributary_model::{Family, Feed, FeedKind, LabelValues, METRIC_NAME, Metric};
use tributary_proto::EdgeId;
use tributary_proto::link::Levels;
use tributary_query::Steps;
use tributary_query::source::{AggregateOp, Aggregation, Grouping, SourceError};
use tributary_reader::{
    AggregateRequest, EdgeWatermark, Freshness, QueryOptions, SampleFunction, SpanSource,
};
use tributary_selection::{MatchOp, Matcher};
use tributary_time::{Millis, Timestamp};

use crate::cluster::document::{Key, pack};
use crate::cluster::handovers::{Handover, Handovers, key_of_edges, key_of_services};
use crate::evaluator::context::Context;
use crate::evaluator::readiness::{Delay, late_edges};
use crate::evaluator::role::Deposed;

const CHECK_INTERVAL: Duration = Duration::from_secs(10);
/// The lengths of the periods whose spans are compared. The longer ones are for services with few.
const PERIODS: [Millis; 3] = [Millis::from_secs(90), Millis::from_mins(10), Millis::HOUR];
/// An edge is checked again after this fraction of the time for which it has been dead, so that one
/// which stays listed costs little.
const AGE_PER_PAUSE: i64 = 20;
const MAX_PAUSE: Millis = Millis::from_mins(5);
/// The length of a default window, to which the periods are aligned.
const WINDOW: Millis = Millis::from_secs(10);
/// By how many standard deviations the spans have to exceed the usual share of the siblings.
const SIGNIFICANCE: f64 = 3.0;

/// The number of spans of each service.
type Counts = BTreeMap<String, f64>;

pub(in crate::evaluator) async fn watch_handovers(context: Arc<Context>) -> Result<(), Deposed> {
    let context = &*context;
    // The watermarks of the late edges at the last check. An edge is dead if its own has not moved.
    let mut watermarks = BTreeMap::new();
    let mut due_at = BTreeMap::<EdgeId, Timestamp>::new();
    loop {
        super::pause(context, CHECK_INTERVAL).await;
        if context.rules.cluster.membership().level < Levels::HANDOVERS {
            continue;
        }
        let freshness = context.resources.freshness().await;
        if !freshness.has_all_shards {
            continue;
        }
        let late: BTreeMap<_, _> =
            late_edges(&freshness).map(|edge| (edge.edge, edge.watermark)).collect();
        let is_dead = |edge: &&EdgeWatermark| watermarks.get(&edge.edge) == Some(&edge.watermark);
        let dead: Vec<_> = late_edges(&freshness).filter(is_dead).collect();
        let now = context.now();

        if context.tenant == Default::default() {
            let mut edges = Document::load(context, key_of_edges(), &late);
            for edge in dead.iter().filter(|edge| has_successor(context, edge, &freshness)) {
                edges.entry(edge).replaced_at.get_or_insert_with(|| {
                    info!(edge = edge.name, id = %edge.edge, "an edge with a new data folder has replaced a dead one, for which nothing waits any more");
                    now
                });
            }
            edges.save(context).await?;
        }

        let mut services = Document::load(context, key_of_services(&context.tenant), &late);
        let mut dead: Vec<_> = dead.into_iter().cloned().collect();
        context.apply_handovers(&mut dead);
        due_at.retain(|edge, _| late.contains_key(edge));
        for edge in &dead {
            if due_at.get(&edge.edge).is_some_and(|due_at| now < *due_at) {
                continue;
            }
            let pause = now.saturating_since(edge.watermark) / AGE_PER_PAUSE;
            due_at.insert(edge.edge, now + pause.min(MAX_PAUSE));
            match Box::pin(moved_services(context, edge, &freshness)).await {
                Ok(moved) if moved.is_empty() => {}
                Ok(moved) => {
                    info!(tenant = %context.tenant, edge = edge.name, services = moved.len(), "other edges have taken over services of a dead one");
                    services.entry(edge).services.extend(moved);
                }
                Err(error) => debug!(%error, "the spans of a dead edge's siblings cannot be read"),
            }
        }
        services.save(context).await?;
        watermarks = late;
    }
}

/// Saved handovers while they are changed.
struct Document {
    key: Key,
    saved: Arc<Handovers>,
    current: Handovers,
}

impl Document {
    /// Leaves out the edges that are back or were removed. `late` has the watermarks of the others.
    fn load(context: &Context, key: Key, late: &BTreeMap<EdgeId, Timestamp>) -> Self {
        let saved = context.rules.saved_handovers(&key);
        let mut current = Handovers::clone(&saved);
        current.retain(|edge, known| late.get(edge).is_some_and(|time| *time <= known.watermark));
        Document { key, saved, current }
    }

    fn entry(&mut self, edge: &EdgeWatermark) -> &mut Handover {
        let new = Handover { watermark: edge.watermark, ..Handover::default() };
        self.current.entry(edge.edge).or_insert(new)
    }

    async fn save(self, context: &Context) -> Result<(), Deposed> {
        if self.current == *self.saved {
            return Ok(());
        }
        let document = (!self.current.is_empty()).then(|| pack(&self.current));
        context.role.save([(self.key, document)].into()).await
    }
}

fn on_time(freshness: &Freshness) -> impl Iterator<Item = &EdgeWatermark> {
    let edges = freshness.edges.iter();
    edges.filter(|edge| edge.is_awaited && Delay::for_edge(edge, freshness) == Delay::OnTime)
}

/// Whether an edge that is on time has the name of a dead one, or of the edge of a dead Kafka source.
fn has_successor(context: &Context, dead: &EdgeWatermark, freshness: &Freshness) -> bool {
    let metadata = context.rules.cluster.metadata();
    let owner = metadata.source_of(dead.edge).map(|source| source.edge.clone());
    let id = owner.unwrap_or_else(|| dead.edge.to_string());
    let name_of = |id: &String| Some(&metadata.edges.get(id)?.name);
    let mut others = on_time(freshness).map(|edge| edge.edge.to_string()).filter(|own| *own != id);
    name_of(&id).is_some_and(|name| others.any(|other| name_of(&other) == Some(name)))
}

/// The services of a dead edge whose spans now arrive through its siblings, each with the time since
/// which they do.
async fn moved_services(
    context: &Context,
    dead: &EdgeWatermark,
    freshness: &Freshness,
) -> Result<BTreeMap<String, Timestamp>, SourceError> {
    let tenant = &context.tenant;
    let mut moved = BTreeMap::new();
    let Some(spans) = dead.feed.series(tenant, FeedKind::Spans).next() else { return Ok(moved) };
    let mut sibling_counts = BTreeMap::<&str, usize>::new();
    let mut end = context.now();
    for edge in on_time(freshness) {
        for own in edge.feed.series(tenant, FeedKind::Spans).filter(|own| is_sibling(own, spans)) {
            let services = spans.get(Feed::SERVICE).into_iter().flatten();
            let has = |name: &&String| own.get(Feed::SERVICE).is_none_or(|all| all.contains(*name));
            for service in services.filter(has) {
                *sibling_counts.entry(service).or_default() += 1;
            }
            end = end.min(edge.watermark);
        }
    }
    let end = end.floor(WINDOW);
    let last_complete = dead.watermark.max(Timestamp::EPOCH).floor(WINDOW);
    for period in PERIODS.into_iter().filter(|period| end - *period >= last_complete) {
        if sibling_counts.is_empty() {
            break;
        }
        let count = |end| count_spans(context, freshness, spans, period, end);
        let present = count(end).await?;
        let before = count(last_complete).await?;
        // Traffic that only rises in the morning has done so yesterday too.
        let yesterday = count(end - Millis::DAY).await?;
        sibling_counts.retain(|service, siblings| {
            let [present, before, yesterday] = [&present, &before, &yesterday]
                .map(|counts| counts.get(*service).copied().unwrap_or(0.0));
            let has_moved = is_all_traffic(present, before.max(yesterday), *siblings);
            moved.extend(has_moved.then(|| ((*service).to_owned(), end - period)));
            !has_moved
        });
    }
    Ok(moved)
}

fn external_labels(spans: &LabelValues) -> impl Iterator<Item = (&str, &BTreeSet<String>)> {
    spans.iter().filter(|(label, _)| *label != Feed::SERVICE)
}

fn is_sibling(spans: &LabelValues, dead: &LabelValues) -> bool {
    let has_value = |(label, values)| spans.get(label).is_some_and(|own| !own.is_disjoint(values));
    external_labels(spans).count() == external_labels(dead).count()
        && external_labels(dead).all(has_value)
}

/// Counts the spans with the external labels of an edge, in the period that ends at `end`. A sampled
/// span counts once.
async fn count_spans(
    context: &Context,
    freshness: &Freshness,
    spans: &LabelValues,
    period: Millis,
    end: Timestamp,
) -> Result<Counts, SourceError> {
    let naming = &context.rules.options.naming;
    let metric = naming.metric(&Family::Spans, Metric::Seen);
    let mut matchers = vec![Matcher::equal(METRIC_NAME, metric)];
    for (label, values) in external_labels(spans) {
        let values: Vec<_> = values.iter().map(|value| regex::escape(value)).collect();
        let matcher = Matcher::new(label, MatchOp::Regex, values.join("|"));
        matchers.push(matcher.map_err(|error| SourceError::TooMuch(error.to_string()))?);
    }
    // Edges with further external labels are no siblings.
    let feeds =
        freshness.edges.iter().flat_map(|edge| edge.feed.series(&context.tenant, FeedKind::Spans));
    let labels = feeds.flat_map(|other| external_labels(other)).map(|(label, _)| label);
    let further: BTreeSet<_> = labels.filter(|label| spans.get(label).is_none()).collect();
    matchers.extend(further.into_iter().map(|label| Matcher::equal(label, "")));
    let request = AggregateRequest {
        tenant: context.tenant.clone(),
        matchers,
        steps: Steps::instant(end),
        offset: Millis::ZERO,
        function: SampleFunction::Increase { range: period },
        aggregation: Some(Aggregation {
            op: AggregateOp::Sum,
            grouping: Grouping::By(vec![naming.service.clone()]),
        }),
        only_complete: false,
    };
    let not_awaited = late_edges(freshness).map(|edge| edge.edge).collect();
    // If a shard lacked the earlier period, any traffic would seem to be all of it.
    let options =
        QueryOptions { not_awaited, needs_all_shards: true, ..QueryOptions::only_spans() };
    let source = context.query(options);
    let found = context.search("handovers of edges", source.aggregate(&request)).await?;
    let rows = found.labels.iter().zip(found.values);
    Ok(rows
        .filter_map(|(labels, count)| Some((labels.get(&naming.service)?.into(), count)))
        .collect())
}

/// Whether the `present` spans of some siblings are nearer to the `usual` number of all edges than to
/// the siblings' own share of that, and not by chance. Each edge is taken to have had an equal share.
fn is_all_traffic(present: f64, usual: f64, siblings: usize) -> bool {
    let siblings = siblings as f64;
    let share = siblings / (siblings + 1.0);
    let deviation = (present + share * share * usual).sqrt();
    present >= f64::midpoint(share, 1.0) * usual
        && present - share * usual > SIGNIFICANCE * deviation
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn siblings_need_clearly_more_than_their_usual_share() {
        for (present, usual, siblings, expected) in [
            (900.0, 900.0, 1, true),
            (700.0, 900.0, 1, true),
            (600.0, 900.0, 1, false),
            (700.0, 900.0, 2, false),
            (9000.0, 9000.0, 7, true),
            (8000.0, 9000.0, 7, false),
            // So few spans may have doubled by chance.
            (20.0, 20.0, 1, false),
            (0.0, 0.0, 1, false),
        ] {
            assert_eq!(is_all_traffic(present, usual, siblings), expected, "{present} of {usual}");
        }
    }
}
