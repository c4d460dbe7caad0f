//! The series that Grafana's service map reads. They are those of the dependencies under other
//! names, with the labels `client`, `server` and `connection_type`. Only a selector that has their
//! exact name gets them.

use std::collections::{BTreeMap, BTreeSet};

use tributary_model::{Family, Labels, METRIC_NAME, Metric, PEER, PEER_KIND, PeerKind, StatusCode};
use tributary_selection::{ListingSubject, MatchOp, Matcher};
use tributary_time::Millis;

use super::SpanSeries;
use super::sums::{SumsReader, Target};
use crate::callees::Callees;
use crate::source::{
    AggregateRequest, AggregatedSeries, Aggregation, Grouping, LabelsRequest, ListedLabels,
    Selection, SeriesSet, SourceError,
};

const PREFIX: &str = "traces_service_graph_request_";
pub(super) const LE: &str = "le";
/// The labels that no group has.
const ADDED: [&str; 4] = [METRIC_NAME, "client", "server", "connection_type"];

/// How the series that a selection wants of the service graph are made of the dependencies.
struct ServiceGraph {
    name: String,
    /// A source whose durations are in seconds.
    source: SpanSeries,
    /// The matchers for the dependencies, and those for the labels that are added.
    dependency_matchers: Vec<Matcher>,
    added_matchers: Vec<Matcher>,
    callees: Callees,
}

impl SpanSeries {
    pub(super) fn selects_service_graph(&self, matchers: &[Matcher]) -> bool {
        self.options.has_service_graph && requested(matchers).is_some()
    }

    /// Reads the selected series, with those of the service graph.
    pub(super) async fn read_with_service_graph(
        &self,
        selection: &Selection,
    ) -> Result<SeriesSet, SourceError> {
        let mut answer = self.read(selection).await?;
        let Some(graph) = ServiceGraph::of(self, selection).await? else { return Ok(answer) };
        let selection =
            Selection { matchers: graph.dependency_matchers.clone(), ..selection.clone() };
        let found = graph.source.read(&selection).await?;
        for mut series in found.series {
            if let Some(labels) = graph.relabel(&series.labels) {
                series.labels = labels;
                answer.series.push(series);
            }
        }
        answer.warnings = [found.warnings, graph.callees.warnings.clone()].concat();
        answer.infos = found.infos;
        Ok(answer)
    }

    /// Lists the selected series, with those of episodes and of the service graph. The labels of the
    /// latter follow from several labels of a dependency, so whole label sets are listed, though
    /// only once for all buckets.
    pub(super) async fn list_with_service_graph(
        &self,
        request: &LabelsRequest,
    ) -> Result<ListedLabels, SourceError> {
        let mut answer = self.list(request).await?;
        for episode in self.selected_episodes(&request.selection).await? {
            answer.listing.add(&episode.labels);
        }
        let Some(graph) = ServiceGraph::of(self, &request.selection).await? else {
            return Ok(answer);
        };
        let listing_of = |matchers, subject| LabelsRequest {
            selection: Selection { matchers, ..request.selection.clone() },
            subject,
            limit: usize::MAX,
        };
        let mut matchers = graph.dependency_matchers.clone();
        let mut bounds = vec![String::new()];
        if matches!(requested(&request.selection.matchers), Some((_, Metric::Buckets, _))) {
            let of_bounds = listing_of(matchers.clone(), ListingSubject::Values(LE.into()));
            bounds = graph.source.list(&of_bounds).await?.listing.into_texts();
            matchers.retain(|matcher| matcher.name() != LE);
            matchers.extend(Matcher::new(LE, MatchOp::Equal, graph.source.options.naming.le(None)));
        }
        let found = graph.source.list(&listing_of(matchers, ListingSubject::Series)).await?;
        for labels in found.listing.into_series() {
            let Some(mut labels) = graph.relabel(&labels) else { continue };
            for bound in &bounds {
                labels.set(LE, bound);
                answer.listing.add(&labels);
            }
            self.options.memory.check()?;
            tokio::task::consume_budget().await;
        }
        answer.warnings = [found.warnings, graph.callees.warnings.clone()].concat();
        Ok(answer)
    }

    /// Computes a request from the dependencies. Its aggregation must be `sum by`, or none.
    pub(super) async fn service_graph_sums(
        &self,
        request: &AggregateRequest,
    ) -> Result<AggregatedSeries, SourceError> {
        let Some(graph) = ServiceGraph::of(self, &request.selection()).await? else {
            return Ok(AggregatedSeries::default());
        };
        let kept = match &request.aggregation {
            Some(Aggregation { grouping: Grouping::By(labels), .. }) => Some(labels),
            _ => None,
        };
        let aggregation = request.aggregation.as_ref().zip(kept).map(|(aggregation, kept)| {
            Aggregation { op: aggregation.op, grouping: graph.grouping_for(kept) }
        });
        let matchers = graph.dependency_matchers.clone();
        let dependencies = AggregateRequest { matchers, aggregation, ..request.clone() };
        let mut reader = SumsReader::open(&graph.source, &dependencies).await?;
        let found = reader.floats(dependencies, Target::Named).await?;
        let (mut warnings, infos) = reader.into_notes();
        warnings.extend_from_slice(&graph.callees.warnings);
        let steps = request.steps.count();
        let cells = steps * found.bounds.as_ref().map_or(1, Vec::len);
        let mut answer = AggregatedSeries { warnings, infos, ..AggregatedSeries::default() };
        let mut rows = BTreeMap::new();
        for (row, labels) in found.labels.iter().enumerate() {
            let Some(mut labels) = graph.relabel(labels) else { continue };
            if let Some(kept) = kept {
                labels.retain(|name| name != METRIC_NAME && kept.iter().any(|label| label == name));
            }
            let into = *rows.entry(labels).or_insert_with_key(|labels: &Labels| {
                answer.labels.push(labels.clone());
                answer.labels.len() - 1
            });
            answer.values.resize(answer.labels.len() * cells, 0.0);
            answer.present.resize(answer.labels.len() * steps, false);
            let values = answer.values[into * cells..].iter_mut();
            values.zip(&found.values[row * cells..][..cells]).for_each(|(sum, more)| *sum += more);
            let present = answer.present[into * steps..].iter_mut();
            present.zip(&found.present[row * steps..][..steps]).for_each(|(any, one)| *any |= one);
        }
        Ok(AggregatedSeries { bounds: found.bounds, ..answer })
    }
}

impl ServiceGraph {
    /// Returns `None` if the selection does not name a metric of the service graph.
    async fn of(source: &SpanSeries, selection: &Selection) -> Result<Option<Self>, SourceError> {
        let Some((name, metric, only_failed)) = requested(&selection.matchers) else {
            return Ok(None);
        };
        if !source.options.has_service_graph {
            return Ok(None);
        }
        let mut in_seconds = source.clone();
        in_seconds.options.naming.unit_ns = 1_000_000_000;
        let naming = &in_seconds.options.naming;
        let (added_matchers, mut matchers): (Vec<_>, Vec<_>) =
            selection.matchers.iter().cloned().partition(|matcher| ADDED.contains(&matcher.name()));
        let equal = |name: &str, value: &str| Matcher::new(name, MatchOp::Equal, value).ok();
        matchers.extend(equal(METRIC_NAME, &naming.metric(&Family::Dependencies, metric)));
        if only_failed {
            matchers.extend(equal(&naming.status, StatusCode::Error.name()));
        }
        let end = selection.end.min(source.clock.now());
        // The series of an address goes on for the idle time after its last call.
        let start = selection.start.saturating_sub(Millis::from_duration(source.options.idle));
        let callees = Callees::read(source, &selection.tenant, naming, start..end).await?;
        let name = name.to_owned();
        Ok(Some(ServiceGraph {
            name,
            source: in_seconds,
            dependency_matchers: matchers,
            added_matchers,
            callees,
        }))
    }

    /// The labels that a series of dependencies has in the service graph, if it is selected there.
    fn relabel(&self, labels: &Labels) -> Option<Labels> {
        let [client, server] = self.callees.ends(labels, &self.source.options.naming);
        let connection_type = match (client.kind, server.kind) {
            (PeerKind::Queue, _) | (_, PeerKind::Queue) => "messaging_system",
            (_, PeerKind::Database) => "database",
            (_, PeerKind::Model | PeerKind::Host) => "virtual_node",
            (_, PeerKind::Service) => "",
        };
        let mut labels = labels.clone();
        let values = [&*self.name, &client.name, &server.name, connection_type];
        ADDED.into_iter().zip(values).for_each(|(label, value)| labels.set(label, value));
        Matcher::all_match(&self.added_matchers, &labels).then_some(labels)
    }

    /// The labels by which the dependencies are summed, so that the sums can be relabelled and then
    /// summed by `kept`.
    fn grouping_for(&self, kept: &[String]) -> Grouping {
        let naming = &self.source.options.naming;
        let own = kept.iter().map(String::as_str).filter(|label| !ADDED.contains(label));
        let all = BTreeSet::from_iter(own.chain([&*naming.service, &naming.kind, PEER, PEER_KIND]));
        Grouping::By(all.into_iter().map(str::to_owned).collect())
    }
}

/// The name of the requested metric, the metric of dependencies that it shows, and whether it has
/// only the failed calls.
fn requested(matchers: &[Matcher]) -> Option<(&str, Metric, bool)> {
    let is_name =
        |matcher: &&Matcher| matcher.name() == METRIC_NAME && matcher.op() == MatchOp::Equal;
    let name = matchers.iter().find(is_name)?.value();
    let suffix = name.strip_prefix(PREFIX)?;
    // Both histograms have the durations that the client has measured.
    let metric = match suffix.split_once("_seconds_") {
        None if matches!(suffix, "total" | "failed_total") => Metric::Calls,
        Some(("client" | "server", "bucket")) => Metric::Buckets,
        Some(("client" | "server", "sum")) => Metric::Sum,
        Some(("client" | "server", "count")) => Metric::Count,
        _ => return None,
    };
    Some((name, metric, suffix == "failed_total"))
}
