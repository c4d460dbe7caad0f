//! The series that Grafana's service map reads. They are those of the dependencies under other
//! names, with the labels `client`, `server` and `connection_type`.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use async_trait::async_trait;
use tributary_model::{
    Family, Labels, METRIC_NAME, Metric, Naming, PEER, PEER_KIND, PeerKind, StatusCode,
};
use tributary_query::source::{
    AggregatedSeries, Aggregation, Computation, ScanResult, Series, SourceError, Stage,
};
use tributary_selection::{Listing, ListingSubject, Matcher};
use tributary_store::TimeRange;
use tributary_time::Timestamp;

use super::deltas::Deltas;
use super::equal_labels::EqualLabels;
use super::operator::{Operator, scan_samples};
use crate::callees::Callees;
use crate::context::Context;
use crate::listing::ListRequest;
use crate::selector::named::GraphMetric;
use crate::selector::{LE, Selector};
use crate::span_source::SampleFunction;

/// The labels that no group has.
const ADDED: [&str; 4] = [METRIC_NAME, "client", "server", "connection_type"];

pub(crate) struct ServiceGraph {
    metric: GraphMetric,
    dependencies: EqualLabels,
    /// The matchers on the labels that are added.
    added_matchers: Vec<Matcher>,
    callees: Arc<Callees>,
}

impl ServiceGraph {
    /// `callees` has the services behind the addresses that were called. Calls before
    /// `counted_from` are left out.
    pub(crate) fn new(
        selector: &Selector,
        metric: GraphMetric,
        callees: Arc<Callees>,
        counted_from: Option<Timestamp>,
    ) -> Self {
        let naming = &selector.naming;
        let (added_matchers, mut matchers): (Vec<_>, Vec<_>) =
            selector.matchers.iter().cloned().partition(|matcher| ADDED.contains(&matcher.name()));
        if metric.has_only_failed_calls {
            matchers.push(Matcher::equal(&naming.status, StatusCode::Error.name()));
        }
        let selector =
            Selector::for_span_metric(naming, Family::Dependencies, metric.metric, matchers);
        let dependencies = EqualLabels(Deltas::new(selector).counted_from(counted_from));
        ServiceGraph { metric, dependencies, added_matchers, callees }
    }

    fn naming(&self) -> &Naming {
        &self.dependencies.0.selector.naming
    }

    /// The labels that a series of dependencies has in the service graph, if it is selected there.
    fn relabel(&self, labels: &Labels) -> Option<Labels> {
        let [client, server] = self.callees.ends(labels, self.naming());
        let connection_type = match (client.kind, server.kind) {
            (PeerKind::Queue, _) | (_, PeerKind::Queue) => "messaging_system",
            (_, PeerKind::Database) => "database",
            (_, PeerKind::Model | PeerKind::Host) => "virtual_node",
            (_, PeerKind::Service) => "",
        };
        let mut labels = labels.clone();
        let values = [self.metric.name, &client.name, &server.name, connection_type];
        for (label, value) in ADDED.into_iter().zip(values) {
            labels.set(label, value);
        }
        Matcher::all_match(&self.added_matchers, &labels).then_some(labels)
    }

    /// The sum of the dependencies that can be relabelled, and then summed by `kept`.
    fn aggregation_for(&self, kept: &[String]) -> Aggregation {
        let naming = self.naming();
        let own = kept.iter().map(String::as_str).filter(|label| !ADDED.contains(label));
        Aggregation::sum_by(own.chain([&*naming.service, &naming.kind, PEER, PEER_KIND]))
    }

    /// Relabels rows of dependencies, and adds up those that then have the same `kept` labels.
    fn relabel_rows(
        &self,
        found: AggregatedSeries,
        kept: Option<&[String]>,
        steps: usize,
    ) -> AggregatedSeries {
        let cells = steps * found.bounds.as_ref().map_or(1, Vec::len);
        let mut rows = AggregatedSeries {
            metric: self.metric.name.into(),
            stage: if kept.is_some() { Stage::Final } else { Stage::Series },
            bounds: found.bounds,
            ..AggregatedSeries::default()
        };
        let mut indexes = BTreeMap::new();
        for (row, labels) in found.labels.iter().enumerate() {
            let Some(mut labels) = self.relabel(labels) else { continue };
            if let Some(kept) = kept {
                labels.retain(|name| name != METRIC_NAME && kept.iter().any(|label| label == name));
            }
            let output = *indexes.entry(labels).or_insert_with_key(|labels: &Labels| {
                rows.labels.push(labels.clone());
                rows.labels.len() - 1
            });
            rows.values.resize(rows.labels.len() * cells, 0.0);
            rows.present.resize(rows.labels.len() * steps, false);
            for cell in 0..cells {
                rows.values[output * cells + cell] += found.values[row * cells + cell];
            }
            for step in 0..steps {
                rows.present[output * steps + step] |= found.present[row * steps + step];
            }
        }
        rows
    }
}

#[async_trait]
impl Operator for ServiceGraph {
    fn children(&self) -> Vec<&dyn Operator> {
        vec![&self.dependencies]
    }

    async fn samples(
        &self,
        context: Context<'_>,
        range: TimeRange,
    ) -> Result<Vec<Series>, SourceError> {
        let found = self.dependencies.samples(context, range).await?.into_iter();
        Ok(found
            .filter_map(|series| Some(Series { labels: self.relabel(&series.labels)?, ..series }))
            .collect())
    }

    /// The added labels follow from several labels of a dependency. So whole label sets are listed,
    /// though only once for all buckets.
    async fn list(
        &self,
        context: Context<'_>,
        request: &ListRequest,
    ) -> Result<Listing, SourceError> {
        let mut dependencies = self.dependencies.0.clone();
        let mut bounds = vec![String::new()];
        if self.metric.metric == Metric::Buckets {
            let values = request.for_all(ListingSubject::Values(LE.into()));
            bounds = dependencies.list(context, &values).await?.into_texts();
            let matchers = &mut dependencies.selector.matchers;
            matchers.retain(|matcher| matcher.name() != LE);
            matchers.push(Matcher::equal(LE, self.naming().le(None)));
        }
        let found = dependencies.list(context, &request.for_all(ListingSubject::Series)).await?;
        let mut listing = request.empty_listing();
        for labels in found.into_series() {
            let Some(mut labels) = self.relabel(&labels) else { continue };
            for bound in &bounds {
                labels.set(LE, bound);
                listing.add(&labels);
            }
            context.limits().memory.check()?;
            tokio::task::consume_budget().await;
        }
        Ok(listing)
    }

    async fn scan(
        &self,
        context: Context<'_>,
        computation: &Computation,
    ) -> Result<ScanResult, SourceError> {
        if !SampleFunction::is_rate(computation) {
            return scan_samples(self, context, computation).await;
        }
        let kept = computation.summed_by();
        let aggregation = kept.map(|kept| self.aggregation_for(kept));
        let dependencies = Computation { aggregation, ..computation.clone() };
        let found = self.dependencies.0.rows(context, &dependencies).await?;
        let rows = self.relabel_rows(found, kept, computation.steps.count());
        let has_rows_of_deltas = !rows.labels.is_empty();
        Ok(ScanResult { rows: vec![rows], has_rows_of_deltas, ..ScanResult::default() })
    }
}

impl fmt::Display for ServiceGraph {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "service graph: {}", self.metric.name)
    }
}
