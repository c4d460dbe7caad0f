//! Invariant 5 as a user sees it, during the faults: an answer without a warning, and the result of
//! a rule, has the data of all edges up to one and the same window. It may lack an edge that is not
//! known to feed it, and a result may lack one whose outage has still to be healed.
//!
//! Both checks look at the marker of each request, which is the only span of its service.

use std::collections::{BTreeMap, BTreeSet};

use tracing::debug;
use tributary_core::CoreHandle;
use tributary_model::{Feed, FeedKind, Tenant};
use tributary_proto::Timeline;
use tributary_query::source::MAX_HOLD;
use tributary_query::{Engine, Params, Value};
use tributary_time::{Millis, Timestamp};

use crate::clock::now;
use crate::invariants::{Violation, violated};
use crate::oracle::{Marker, Oracle};
use crate::random::one_of;

/// The default tenant's rule file, which records the total number of request markers.
pub(crate) const MARKER_RULES: &str = "groups: [{ name: markers, interval: 10s, rules: [
  { record: markers, expr: 'sum(llm_traces_span_metrics_calls_total{service_name=~\"request-.*\"}) or vector(0)' }] }]";
/// A replica that counts as caught up may lack the entries of this much time.
const REPLICA_LAG: Millis = Millis::from_secs(3);
/// The query for the recorded totals of markers. A rule waits a minute for shards, so only younger
/// results are checked.
const RECORDED: &str = "markers[50s]";

/// What a core has answered at one time.
pub(crate) struct Answers {
    time: Timestamp,
    /// The timeline of each shard.
    timelines: Vec<Timeline>,
    /// The calls by service, unless the query has failed or warned.
    calls: Option<BTreeMap<String, f64>>,
    recorded: Vec<(Timestamp, f64)>,
}

impl Answers {
    pub(crate) async fn from_core(core: CoreHandle) -> Self {
        let time = now();
        // Aggregates answer the first of these, and label sets the second.
        let by = one_of(["service_name", "service_name, span_name"]);
        let query = format!("sum by ({by}) (llm_traces_span_metrics_calls_total)");
        let mut answers =
            Answers { time, timelines: Vec::new(), calls: None, recorded: Vec::new() };
        if let Some(Value::Vector(samples)) = ask(&core, &query, time).await {
            let calls = samples.iter().map(|sample| {
                (sample.labels.get("service_name").unwrap_or_default().to_owned(), sample.value)
            });
            answers.calls = Some(calls.collect());
        }
        if let Some(Value::Matrix(matrix)) = ask(&core, RECORDED, now()).await {
            answers.recorded = matrix.into_iter().flat_map(|series| series.points).collect();
            answers.recorded.retain(|(time, _)| *time + MAX_HOLD > now());
        }
        let membership = core.cluster.membership();
        answers.timelines.extend((0..membership.shards).map(|shard| membership.timeline_of(shard)));
        answers
    }
}

/// For each region, the last time at which a core has had a reason to go on without its edge.
#[derive(Default)]
pub(crate) struct Excuses {
    /// By region, the last time at which its edge's feed had no markers.
    unreported: BTreeMap<String, Timestamp>,
    /// By region, the last time at which an outage of its edge had still to be healed.
    unhealed: BTreeMap<String, Timestamp>,
}

impl Excuses {
    pub(crate) fn note(&mut self, core: &CoreHandle) {
        let tenant = Tenant::default();
        let metadata = core.cluster.metadata();
        for (id, member) in &metadata.edges {
            let edge = id.parse().expect("a valid id");
            let feed = metadata.feed(edge);
            let has_markers = feed.series(&tenant, FeedKind::Spans).any(|series| {
                let services = series.get(Feed::SERVICE);
                services.is_none_or(|names| names.iter().any(|name| name.starts_with("request-")))
            });
            if !has_markers {
                self.unreported.insert(member.region.clone(), now());
            }
            if core.rules.is_unhealed(edge, &BTreeSet::from([tenant.clone()])) {
                self.unhealed.insert(member.region.clone(), now());
            }
        }
    }
}

/// Checks that a core's query results and recorded values have all markers that are due, and no
/// more than were sent. `is_safe` says whether no fault has destroyed data of a region.
pub(crate) fn answers_are_complete(
    answers: &Answers,
    excuses: &Excuses,
    oracle: &Oracle,
    is_safe: impl Fn(&str) -> bool,
) -> Result<(), Violation> {
    let markers: Vec<_> =
        oracle.markers().filter(|marker| marker.series.tenant == "default").collect();
    let is_excused =
        |last_times: &BTreeMap<String, Timestamp>, marker: &Marker<'_>, read_at: Timestamp| {
            last_times.get(&marker.series.region).is_some_and(|last| *last >= read_at - REPLICA_LAG)
        };
    let is_due = |marker: &Marker<'_>, read_at: Timestamp, complete_to: Timestamp| {
        marker.window_end <= complete_to
            && !is_excused(&excuses.unreported, marker, read_at)
            && is_safe(&marker.series.region)
            && marker.is_awaited(&answers.timelines, read_at - REPLICA_LAG)
    };
    for &(time, value) in &answers.recorded {
        let due = markers.iter().filter(|marker| is_due(marker, time, time));
        let least = due.filter(|marker| !is_excused(&excuses.unhealed, marker, time)).count();
        let sent = markers.iter().filter(|marker| marker.window_end <= time);
        let most: u64 = sent.map(|marker| marker.most).sum();
        if !(least as f64..=most as f64).contains(&value) {
            let seen = format!("{value} requests are recorded at {time:?}, not {least} to {most}");
            return violated("rules see complete data", seen);
        }
        if least > 0 {
            debug!("the result of a rule was checked");
        }
    }
    let Some(calls) = &answers.calls else { return Ok(()) };
    let count =
        |marker: &Marker<'_>| calls.get(&marker.series.service).map_or(0, |sum| *sum as u64);
    let shown = markers.iter().filter(|marker| count(marker) > 0).map(|marker| marker.window_end);
    let complete_to = shown.fold(answers.time - MAX_HOLD, Timestamp::max);
    for marker in &markers {
        let least = is_due(marker, answers.time, complete_to).into();
        if !(least..=marker.most).contains(&count(marker)) {
            let seen = format!(
                "at {:?}, the answer reaches to {complete_to:?}, and has {} of the window {:?} {} times",
                answers.time,
                marker.series,
                marker.window_end,
                count(marker)
            );
            return violated("queries see complete data", seen);
        }
    }
    if markers.iter().any(|marker| is_due(marker, answers.time, complete_to)) {
        debug!("the result of a query was checked");
    }
    Ok(())
}

async fn ask(core: &CoreHandle, query: &str, time: Timestamp) -> Option<Value> {
    let engine = Engine::default();
    let tenant = Tenant::default();
    let answer = engine
        .instant(&core.series.query(Default::default()), &tenant, query, time, &Params::default())
        .await;
    answer.ok().filter(|answer| answer.warnings.is_empty()).map(|answer| answer.value)
}
