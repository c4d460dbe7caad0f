//! Reads the graph of all services, or the part of it that the page of one service needs.
//!
//! That part begins with one node in **focus**: the calls from and to it are read, and the requests
//! of the services at their other ends. If the node is part of an incident there, all nodes of the
//! incident come into focus, until it grows no further. So the page of a healthy service reads only
//! its neighbours, and an incident is followed as far as in the overview.

use std::collections::{BTreeMap, BTreeSet};

use futures::future::{try_join, try_join3};
use tributary_model::{Family, Labels, PEER, PEER_KIND, PeerKind};
use tributary_proto::off_runtime;
use tributary_query::source::SourceError;
use tributary_query::{Callees, HistogramSeries, Node};
use tributary_store::MatchOp;

use crate::change::Detector;
use crate::graph::{Call, Graph, Observed};
use crate::histories::Latencies;
use crate::history::{History, Timeline};
use crate::incident::nodes_of_incidents;
use crate::offset::choose_offset;
use crate::reader::{Period, Reader, Scope};

/// The number of nodes in focus, and of times that the focus grows, beyond which it is cheaper to
/// read all services.
const MAX_FOCUS: usize = 100;
const MAX_ROUNDS: usize = 6;

/// The names of the nodes whose calls are read. `None` stands for all nodes.
type Focus<'a> = Option<&'a BTreeSet<String>>;

struct GraphReader<'a> {
    reader: &'a Reader<'a>,
    timeline: Timeline,
    offset_ms: Option<i64>,
    callees: Callees,
}

/// Reads all services, or those around one node. Without an offset, it chooses the earlier period.
pub(crate) async fn read_graph(
    reader: &Reader<'_>,
    node: Option<&str>,
    period: Period,
    offset_ms: Option<i64>,
) -> Result<Graph, SourceError> {
    let timeline = Timeline::covering(period, reader.complete_to_ms);
    let range = timeline.period.start_ms..timeline.period.end_ms;
    let (offset_ms, callees) = try_join(
        Box::pin(choose_offset(reader, timeline, offset_ms, node)),
        Callees::read(reader.source, reader.tenant, reader.naming, range),
    )
    .await?;
    reader.warn(callees.warnings.clone());
    let graphs = GraphReader { reader, timeline, offset_ms, callees };
    if let Some(node) = node {
        let mut focus = BTreeSet::from([node.to_owned()]);
        for _ in 0..MAX_ROUNDS {
            let graph = Box::pin(graphs.read(Some(&focus))).await?;
            let involved = off_runtime(|| nodes_of_incidents(&graph, node));
            if involved.is_subset(&focus) {
                return Ok(graph);
            }
            focus.extend(involved);
            if focus.len() > MAX_FOCUS {
                break;
            }
        }
    }
    Box::pin(graphs.read(None)).await
}

impl GraphReader<'_> {
    async fn read(&self, focus: Focus<'_>) -> Result<Graph, SourceError> {
        let calls = self.call_scopes(focus);
        let mut calls_now = self.calls(&calls, Some(0)).await?;
        let mut requests = Scope::requests(Family::Spans);
        if let Some(focus) = focus {
            let mut names = focus.clone();
            // An address such as `localhost:8080` leads some callers to other services.
            calls_now.series.retain(|series| {
                let ends = self.ends(&series.labels).map(|node| node.name);
                let is_in_focus = ends.iter().any(|name| focus.contains(name));
                if is_in_focus {
                    names.extend(ends);
                }
                is_in_focus
            });
            requests = requests.with_any(&self.reader.naming.service, MatchOp::Regex, &names);
        }
        let offset_of_calls = if calls_now.series.is_empty() { None } else { self.offset_ms };
        let (now, earlier, calls_earlier) = try_join3(
            self.requests(&requests, Some(0)),
            self.requests(&requests, self.offset_ms),
            self.calls(&calls, offset_of_calls),
        )
        .await?;
        Ok(off_runtime(|| {
            let mut graph = self.graph_of(&now, &earlier);
            graph.calls = self.calls_between(&graph, &calls_now, &calls_earlier);
            graph.index_calls();
            graph
        }))
    }

    /// The groups that have the calls from and to the nodes in focus. The scopes may overlap.
    fn call_scopes(&self, focus: Focus<'_>) -> Vec<Scope> {
        let all = Scope::of(Family::Dependencies);
        let Some(focus) = focus else { return vec![all] };
        vec![
            all.with_any(&self.reader.naming.service, MatchOp::Regex, focus),
            all.with_pattern(PEER, MatchOp::Regex, self.callees.peer_pattern(focus)),
        ]
    }

    /// There are none without an offset.
    async fn calls(
        &self,
        scopes: &[Scope],
        offset_ms: Option<i64>,
    ) -> Result<Latencies, SourceError> {
        let naming = self.reader.naming;
        let labels = [&*naming.service, &*naming.kind, PEER, PEER_KIND];
        Latencies::read(self.reader, scopes, &labels, self.timeline, offset_ms).await
    }

    /// There are none without an offset.
    async fn requests(
        &self,
        scope: &Scope,
        offset_ms: Option<i64>,
    ) -> Result<Latencies, SourceError> {
        let labels = [&*self.reader.naming.service];
        let scopes = std::slice::from_ref(scope);
        Latencies::read(self.reader, scopes, &labels, self.timeline, offset_ms).await
    }

    /// The services with their changes, and no calls yet.
    fn graph_of(&self, now: &Latencies, earlier: &Latencies) -> Graph {
        let GraphReader { reader, timeline, offset_ms, .. } = *self;
        let mut of_now = now.history_maker(reader);
        let mut of_earlier = earlier.history_maker(reader);
        let mut former = grouped(earlier, |labels| reader.service_of(labels));
        let mut services = BTreeMap::new();
        for (service, series) in grouped(now, |labels| reader.service_of(labels)) {
            let now = History { p95_ms: Some(of_now.p95_ms(&series)), ..of_now.add_up(&series) };
            let earlier = former.remove(&service).map(|series| of_earlier.add_up(&series));
            let changes = Detector { timeline, now: &now, earlier: earlier.as_ref() }.changes();
            services.insert(service, Observed { now, earlier, changes });
        }
        Graph {
            timeline,
            offset_ms,
            services,
            former_services: former.into_keys().collect(),
            calls: Vec::new(),
            by_callee: Vec::new(),
        }
    }

    /// Adds up the calls to all addresses of each callee, and finds their changes.
    fn calls_between(&self, graph: &Graph, now: &Latencies, earlier: &Latencies) -> Vec<Call> {
        // A name stands for one node, also if a span calls a service a database.
        let node = |node: Node| {
            if graph.services.contains_key(&node.name) {
                Node { kind: PeerKind::Service, ..node }
            } else {
                node
            }
        };
        let ends = |labels: &Labels| self.ends(labels).map(node);
        let mut of_now = now.history_maker(self.reader);
        let mut of_earlier = earlier.history_maker(self.reader);
        let earlier = grouped(earlier, ends);
        let calls = grouped(now, ends).into_iter().map(|(ends, series)| {
            let peer = |one: &&HistogramSeries| one.labels.get(PEER).unwrap_or_default().to_owned();
            let peers = series.iter().map(peer).collect();
            let now = of_now.add_up(&series);
            let earlier = earlier.get(&ends).map(|series| of_earlier.add_up(series));
            let detector =
                Detector { timeline: self.timeline, now: &now, earlier: earlier.as_ref() };
            let changes = detector.changes_of_requests();
            let [caller, callee] = ends;
            Call { caller, callee, peers, observed: Observed { now, earlier, changes } }
        });
        calls.collect()
    }

    fn ends(&self, labels: &Labels) -> [Node; 2] {
        self.callees.ends(labels, self.reader.naming)
    }
}

/// The series by a function of their labels.
fn grouped<K: Ord>(
    latencies: &Latencies,
    key_of: impl Fn(&Labels) -> K,
) -> BTreeMap<K, Vec<&HistogramSeries>> {
    let mut groups = BTreeMap::<K, Vec<_>>::new();
    for series in &latencies.series {
        groups.entry(key_of(&series.labels)).or_default().push(series);
    }
    groups
}
