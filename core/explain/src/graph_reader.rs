//! Reads the graph of all services, or the part of it that the page of one service needs.
//!
//! That part begins with one node in **focus**: the calls from and to it are read, and the requests
//! of the services at their other ends. If the node is part of an incident there, all nodes of the
//! incident come into focus, until it grows no further. So the page of a healthy service reads only
//! its neighbours, and an incident is followed as far as in the overview.

use std::collections::{BTreeMap, BTreeSet};

use futures::future::try_join;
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
    let callees = Callees::read(reader.source, reader.tenant, reader.naming, range);
    let all = Scope::requests(Family::Spans);
    let requests_and_offset = async {
        let mut requests = None;
        if node.is_none() {
            requests = Some(read_requests(reader, &all, timeline, Some(0)).await?);
        }
        let busiest = requests.as_ref().and_then(|requests| busiest_service(reader, requests));
        let offset_ms = choose_offset(reader, timeline, offset_ms, node.or(busiest)).await?;
        Ok((requests, offset_ms))
    };
    let ((requests, offset_ms), callees) = try_join(Box::pin(requests_and_offset), callees).await?;
    reader.warn(callees.warnings.clone());
    let graphs = GraphReader { reader, timeline, offset_ms, callees };
    if let Some(node) = node {
        let mut focus = BTreeSet::from([node.to_owned()]);
        for _ in 0..MAX_ROUNDS {
            let graph = Box::pin(graphs.read_around(&focus)).await?;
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
    Box::pin(graphs.read_all(requests)).await
}

impl GraphReader<'_> {
    /// `requests_now` are read here, unless they are given.
    async fn read_all(&self, requests_now: Option<Latencies>) -> Result<Graph, SourceError> {
        let requests = Scope::requests(Family::Spans);
        let scopes = [Scope::of(Family::Dependencies)];
        let calls = async {
            let now = self.calls(&scopes, Some(0)).await?;
            Ok((self.earlier_calls(&scopes, &now).await?, now))
        };
        let (graph, (earlier, now)) =
            try_join(self.services(&requests, requests_now), calls).await?;
        Ok(self.with_calls(graph, &now, &earlier))
    }

    /// Reads the calls from and to the nodes in focus, and the services at their ends.
    async fn read_around(&self, focus: &BTreeSet<String>) -> Result<Graph, SourceError> {
        let scopes = self.call_scopes(focus);
        let mut now = self.calls(&scopes, Some(0)).await?;
        let mut names = focus.clone();
        // An address such as `localhost:8080` leads some callers to other services.
        now.series.retain(|series| {
            let ends = self.ends(&series.labels).map(|node| node.name);
            let is_in_focus = ends.iter().any(|name| focus.contains(name));
            if is_in_focus {
                names.extend(ends);
            }
            is_in_focus
        });
        let service = &self.reader.naming.service;
        let requests = Scope::requests(Family::Spans).with_any(service, MatchOp::Regex, &names);
        let (graph, earlier) =
            try_join(self.services(&requests, None), self.earlier_calls(&scopes, &now)).await?;
        Ok(self.with_calls(graph, &now, &earlier))
    }

    /// The services with their changes, and no calls yet.
    async fn services(&self, scope: &Scope, now: Option<Latencies>) -> Result<Graph, SourceError> {
        let GraphReader { reader, timeline, offset_ms, .. } = *self;
        let now = async {
            match now {
                Some(known) => Ok(known),
                None => read_requests(reader, scope, timeline, Some(0)).await,
            }
        };
        let (now, earlier) =
            try_join(now, read_requests(reader, scope, timeline, offset_ms)).await?;
        Ok(off_runtime(|| self.graph_of(&now, &earlier)))
    }

    fn with_calls(&self, mut graph: Graph, now: &Latencies, earlier: &Latencies) -> Graph {
        graph.calls = off_runtime(|| self.calls_between(&graph, now, earlier));
        graph.index_calls();
        graph
    }

    /// The groups that have the calls from and to the nodes in focus. The scopes may overlap.
    fn call_scopes(&self, focus: &BTreeSet<String>) -> Vec<Scope> {
        let all = Scope::of(Family::Dependencies);
        vec![
            all.with_any(&self.reader.naming.service, MatchOp::Regex, focus),
            all.with_pattern(PEER, MatchOp::Regex, self.callees.peer_pattern(focus)),
        ]
    }

    /// Reads the earlier period, without the addresses that can belong to no present call. After a
    /// day with deployments, those are most.
    async fn earlier_calls(
        &self,
        scopes: &[Scope],
        now: &Latencies,
    ) -> Result<Latencies, SourceError> {
        if now.series.is_empty() {
            return Ok(Latencies::default());
        }
        let called = now.series.iter().map(|series| series.labels.get(PEER).unwrap_or_default());
        let peers = BTreeSet::from_iter(called.chain(self.callees.addresses()));
        let scopes = scopes.iter().map(|scope| scope.with_any(PEER, MatchOp::Regex, &peers));
        self.calls(&Vec::from_iter(scopes), self.offset_ms).await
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

/// There are none without an offset.
async fn read_requests(
    reader: &Reader<'_>,
    scope: &Scope,
    timeline: Timeline,
    offset_ms: Option<i64>,
) -> Result<Latencies, SourceError> {
    let scopes = std::slice::from_ref(scope);
    Latencies::read(reader, scopes, &[&reader.naming.service], timeline, offset_ms).await
}

fn busiest_service<'a>(reader: &Reader<'_>, requests: &'a Latencies) -> Option<&'a str> {
    let totals = requests.series.iter().map(|series| (series, series.calls.iter().sum::<f64>()));
    let (busiest, _) = totals.max_by(|a, b| a.1.total_cmp(&b.1))?;
    busiest.labels.get(&reader.naming.service)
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
