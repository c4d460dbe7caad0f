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
use crate::history::Timeline;
use crate::incident::nodes_of_incidents;
use crate::offset::choose_offset;
use crate::reader::{Period, Reader, Scope};

/// The number of nodes in focus, and of times that the focus grows, beyond which it is cheaper to
/// read all services.
const MAX_FOCUS: usize = 100;
const MAX_ROUNDS: usize = 6;
/// The number of the busiest services by which the overview chooses its earlier period.
const SERVICES_FOR_OFFSET: usize = 8;

struct GraphReader<'a> {
    reader: &'a Reader<'a>,
    timeline: Timeline,
    offset_ms: Option<i64>,
    callees: Callees,
}

/// The latencies of requests and of calls in the timeline's own period.
struct PresentLatencies {
    requests: Latencies,
    calls: Latencies,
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
    let requests = Scope::requests(Family::Spans);
    let calls = [Scope::of(Family::Dependencies)];
    let read_all = || PresentLatencies::read(reader, &requests, &calls, timeline);
    let all_and_offset = async {
        let all = if node.is_none() { Some(read_all().await?) } else { None };
        let mut services = Vec::from_iter(node);
        services.extend(all.iter().flat_map(|all| busiest_services(reader, &all.requests)));
        let offset_ms = choose_offset(reader, timeline, offset_ms, &services).await?;
        Ok((all, offset_ms))
    };
    let callees = Callees::read(reader.source, reader.tenant, reader.naming, range);
    let ((all, offset_ms), callees) = try_join(Box::pin(all_and_offset), callees).await?;
    reader.warn(callees.warnings.clone());
    let graphs = GraphReader { reader, timeline, offset_ms, callees };
    if let Some(node) = node
        && let Some(graph) = Box::pin(graphs.read_neighbourhood(node)).await?
    {
        return Ok(graph);
    }
    let all = match all {
        Some(all) => all,
        None => Box::pin(read_all()).await?,
    };
    Box::pin(graphs.compare(all, &requests, &calls)).await
}

/// Reads a graph that has only one service, and no calls.
pub(crate) async fn read_service(
    reader: &Reader<'_>,
    service: &str,
    period: Period,
    offset_ms: Option<i64>,
) -> Result<Graph, SourceError> {
    let timeline = Timeline::covering(period, reader.complete_to_ms);
    let requests = Scope::requests(Family::Spans).with(&reader.naming.service, service);
    let (now, offset_ms) = try_join(
        Box::pin(PresentLatencies::read(reader, &requests, &[], timeline)),
        Box::pin(choose_offset(reader, timeline, offset_ms, &[service])),
    )
    .await?;
    let graphs = GraphReader { reader, timeline, offset_ms, callees: Callees::default() };
    Box::pin(graphs.compare(now, &requests, &[])).await
}

impl PresentLatencies {
    async fn read(
        reader: &Reader<'_>,
        requests: &Scope,
        calls: &[Scope],
        timeline: Timeline,
    ) -> Result<Self, SourceError> {
        let (requests, calls) = try_join(
            read_requests(reader, requests, timeline, Some(0)),
            read_calls(reader, calls, timeline, Some(0)),
        )
        .await?;
        Ok(PresentLatencies { requests, calls })
    }
}

impl GraphReader<'_> {
    /// `None` if the incidents of the node have too many other nodes.
    async fn read_neighbourhood(&self, node: &str) -> Result<Option<Graph>, SourceError> {
        let mut focus = BTreeSet::from([node.to_owned()]);
        for _ in 0..MAX_ROUNDS {
            let graph = self.read_around(&focus).await?;
            let involved = off_runtime(|| nodes_of_incidents(&graph, node));
            if involved.is_subset(&focus) {
                return Ok(Some(graph));
            }
            focus.extend(involved);
            if focus.len() > MAX_FOCUS {
                break;
            }
        }
        Ok(None)
    }

    /// Reads the calls from and to the nodes in focus, and the services at their ends.
    async fn read_around(&self, focus: &BTreeSet<String>) -> Result<Graph, SourceError> {
        let GraphReader { reader, timeline, .. } = *self;
        let service = &reader.naming.service;
        let all = Scope::of(Family::Dependencies);
        let scopes = [
            all.with_any(service, MatchOp::Regex, focus),
            all.with_pattern(PEER, MatchOp::Regex, self.callees.peer_pattern(focus)),
        ];
        let mut calls = read_calls(reader, &scopes, timeline, Some(0)).await?;
        let mut names = focus.clone();
        // An address such as `localhost:8080` leads some callers to other services.
        calls.series.retain(|series| {
            let ends = self.ends(&series.labels).map(|node| node.name);
            let is_in_focus = ends.iter().any(|name| focus.contains(name));
            if is_in_focus {
                names.extend(ends);
            }
            is_in_focus
        });
        let scope = Scope::requests(Family::Spans).with_any(service, MatchOp::Regex, &names);
        let requests = read_requests(reader, &scope, timeline, Some(0)).await?;
        // The callers are known now, and their names find the calls faster than a pattern.
        let callers =
            BTreeSet::from_iter(calls.series.iter().map(|one| reader.service_of(&one.labels)));
        let of_callers = [all.with_any(service, MatchOp::Regex, &callers)];
        self.compare(PresentLatencies { requests, calls }, &scope, &of_callers).await
    }

    /// Reads these scopes in the earlier period, and finds the changes. Each computation goes on
    /// beside the reads that it does not need.
    async fn compare(
        &self,
        now: PresentLatencies,
        requests: &Scope,
        calls: &[Scope],
    ) -> Result<Graph, SourceError> {
        let GraphReader { reader, timeline, offset_ms, .. } = *self;
        let calls = self.with_present_peers(calls, &now.calls);
        let with_calls = async {
            let (earlier, mut graph) =
                try_join(read_calls(reader, &calls, timeline, offset_ms), async {
                    Ok(off_runtime(|| self.graph_of(now)))
                })
                .await?;
            off_runtime(|| self.compare_calls(&mut graph, earlier));
            Ok(graph)
        };
        let (earlier, mut graph) =
            try_join(read_requests(reader, requests, timeline, offset_ms), with_calls).await?;
        off_runtime(|| self.compare_services(&mut graph, earlier));
        Ok(graph)
    }

    /// Leaves out the IP addresses that can belong to no present call. A day with deployments ago,
    /// those were most peers. A host name may lead to a present callee by itself.
    fn with_present_peers(&self, scopes: &[Scope], now: &Latencies) -> Vec<Scope> {
        if now.series.is_empty() {
            return Vec::new();
        }
        let called = now.series.iter().filter_map(|series| series.labels.get(PEER));
        let mut addresses = BTreeSet::from_iter(called.chain(self.callees.addresses()));
        addresses
            .retain(|peer| peer.starts_with(|first: char| first.is_ascii_digit() || first == '['));
        let mut narrowed = Vec::new();
        for scope in scopes {
            narrowed.push(scope.with_pattern(PEER, MatchOp::NotRegex, r"[0-9\[].*".into()));
            if !addresses.is_empty() {
                narrowed.push(scope.with_any(PEER, MatchOp::Regex, &addresses));
            }
        }
        narrowed
    }

    /// The graph without the earlier period and without changes. The calls to all addresses of a
    /// callee are added up.
    fn graph_of(&self, PresentLatencies { requests, calls }: PresentLatencies) -> Graph {
        let GraphReader { reader, timeline, offset_ms, .. } = *self;
        let observed = |now| Observed { now, earlier: None, changes: Vec::new() };
        let mut histories = requests.history_maker(reader);
        let by_service = grouped(&requests, |labels| reader.service_of(labels)).into_iter();
        let services = by_service
            .map(|(service, series)| (service, observed(histories.add_up_with_p95(&series))))
            .collect();
        let mut histories = calls.history_maker(reader);
        let by_ends = grouped(&calls, |labels| self.nodes(labels, &services)).into_iter();
        let calls = by_ends.map(|([caller, callee], series)| {
            let peer = |one: &&HistogramSeries| one.labels.get(PEER).unwrap_or_default().to_owned();
            let peers = series.iter().map(peer).collect();
            Call { caller, callee, peers, observed: observed(histories.add_up(&series)) }
        });
        let mut graph = Graph {
            timeline,
            offset_ms,
            calls: calls.collect(),
            services,
            former_services: BTreeSet::new(),
            by_callee: Vec::new(),
        };
        graph.index_calls();
        graph
    }

    fn compare_services(&self, graph: &mut Graph, requests: Latencies) {
        let GraphReader { reader, timeline, .. } = *self;
        let mut histories = requests.history_maker(reader);
        let mut by_service = grouped(&requests, |labels| reader.service_of(labels));
        for (service, Observed { now, earlier, changes }) in &mut graph.services {
            *earlier = by_service.remove(service).map(|series| histories.add_up(&series));
            *changes = Detector { timeline, now, earlier: earlier.as_ref() }.changes();
        }
        graph.former_services = by_service.into_keys().collect();
    }

    fn compare_calls(&self, graph: &mut Graph, calls: Latencies) {
        let GraphReader { reader, timeline, .. } = *self;
        let mut histories = calls.history_maker(reader);
        let by_ends = grouped(&calls, |labels| self.nodes(labels, &graph.services));
        for Call { caller, callee, observed, .. } in &mut graph.calls {
            let Observed { now, earlier, changes } = observed;
            let series = by_ends.get(&[caller.clone(), callee.clone()]);
            *earlier = series.map(|series| histories.add_up(series));
            *changes = Detector { timeline, now, earlier: earlier.as_ref() }.changes_of_requests();
        }
    }

    /// The caller and the callee. A name stands for one node, also if a span calls a service a
    /// database.
    fn nodes(&self, labels: &Labels, services: &BTreeMap<String, Observed>) -> [Node; 2] {
        self.ends(labels).map(|node| {
            if node.kind != PeerKind::Service && services.contains_key(&node.name) {
                Node { kind: PeerKind::Service, ..node }
            } else {
                node
            }
        })
    }

    fn ends(&self, labels: &Labels) -> [Node; 2] {
        self.callees.ends(labels, self.reader.naming)
    }
}

/// There are none without an offset. The scopes may overlap.
async fn read_calls(
    reader: &Reader<'_>,
    scopes: &[Scope],
    timeline: Timeline,
    offset_ms: Option<i64>,
) -> Result<Latencies, SourceError> {
    let labels = [&*reader.naming.service, &*reader.naming.kind, PEER, PEER_KIND];
    Latencies::read(reader, scopes, &labels, timeline, offset_ms).await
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

fn busiest_services<'a>(reader: &Reader<'_>, requests: &'a Latencies) -> Vec<&'a str> {
    let total = |series: &'a HistogramSeries| (series, series.calls.iter().sum::<f64>());
    let mut totals = Vec::from_iter(requests.series.iter().map(total));
    totals.sort_by(|a, b| b.1.total_cmp(&a.1));
    let busiest = totals.into_iter().take(SERVICES_FOR_OFFSET);
    busiest.filter_map(|(series, _)| series.labels.get(&reader.naming.service)).collect()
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
