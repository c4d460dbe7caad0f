//! The series that Grafana's service map reads. They are those of the dependencies under other
//! names, with the labels `client`, `server` and `connection_type`. Only a selector that has their
//! exact name gets them.

use tributary_model::{Family, Labels, METRIC_NAME, Metric, PeerKind, StatusCode};
use tributary_store::{MatchOp, Matcher};

use super::SpanSeries;
use crate::callees::Callees;
use crate::source::{LabelVisitor, Selection, SeriesSet, SourceError};

const PREFIX: &str = "traces_service_graph_request_";
/// The labels that no group has.
const ADDED: [&str; 4] = [METRIC_NAME, "client", "server", "connection_type"];

impl SpanSeries {
    /// Reads the selected series, with those of the service graph.
    pub(super) async fn read_with_service_graph(
        &self,
        selection: &Selection,
        visit: Option<LabelVisitor<'_>>,
    ) -> Result<SeriesSet, SourceError> {
        let mut answer = self.read(selection, visit).await?;
        let requested = requested(&selection.matchers).filter(|_| self.options.has_service_graph);
        let Some((name, metric, only_failed)) = requested else { return Ok(answer) };
        let mut in_seconds = self.clone();
        in_seconds.options.naming.unit_ns = 1_000_000_000;
        let naming = &in_seconds.options.naming;
        let (of_added, mut matchers): (Vec<_>, Vec<_>) =
            selection.matchers.iter().cloned().partition(|matcher| ADDED.contains(&matcher.name()));
        let equal = |name: &str, value: &str| Matcher::new(name, MatchOp::Equal, value).ok();
        matchers.extend(equal(METRIC_NAME, &naming.metric(&Family::Dependencies, metric)));
        matchers.extend(equal(&naming.status, StatusCode::Error.name()).filter(|_| only_failed));
        let end = selection.end.min(self.clock.now_ms());
        let callees = Callees::read(self, &selection.tenant, naming, end).await?;
        let relabel = |labels: &Labels| {
            let [client, server] = callees.ends(labels, naming);
            let mut labels = labels.clone();
            let connection_type = match (client.kind, server.kind) {
                (PeerKind::Queue, _) | (_, PeerKind::Queue) => "messaging_system",
                (_, PeerKind::Database) => "database",
                (_, PeerKind::Model | PeerKind::Host) => "virtual_node",
                (_, PeerKind::Service) => "",
            };
            for (label, value) in
                ADDED.into_iter().zip([name, &client.name, &server.name, connection_type])
            {
                labels.set(label, value);
            }
            Matcher::all_match(&of_added, &labels).then_some(labels)
        };
        let visit =
            visit.map(|visit| move |labels: &Labels| relabel(labels).iter().for_each(visit));
        let selection = Selection { matchers, ..selection.clone() };
        let found = in_seconds.read(&selection, visit.as_ref().map(|visit| visit as _)).await?;
        for mut series in found.series {
            if let Some(labels) = relabel(&series.labels) {
                series.labels = labels;
                answer.series.push(series);
            }
        }
        answer.warnings = [found.warnings, callees.warnings.clone()].concat();
        answer.infos = found.infos;
        Ok(answer)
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
