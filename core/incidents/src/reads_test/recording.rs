//! A source that records what is read from a real one.

use std::collections::BTreeSet;

use async_trait::async_trait;
use parking_lot::Mutex;
use tributary_model::{Family, Labels, METRIC_NAME, Naming};
use tributary_query::FineHistograms;
use tributary_query::source::{
    AggregatedSeries, Aggregation, ExemplarSet, Grouping, Selection, SourceError,
};
use tributary_reader::{AggregateRequest, QueryReads, SpanSource};
use tributary_selection::{MatchOp, Matcher};

/// Stands for a read that found data, and neither selects nor groups by service.
pub(super) const ALL: &str = "all services";

pub(super) struct Recording {
    pub(super) source: QueryReads,
    pub(super) reads: Mutex<Reads>,
}

#[derive(Debug, Default)]
pub(super) struct Reads {
    /// The number of passes over histograms that aggregates can serve.
    pub(super) passes: usize,
    /// The services whose aggregates were read, and those whose label sets were.
    pub(super) aggregates: BTreeSet<String>,
    pub(super) label_sets: BTreeSet<String>,
}

impl Recording {
    /// Returns whether aggregates can serve the request.
    fn record<'a>(
        &self,
        request: &AggregateRequest,
        found: impl Iterator<Item = &'a Labels>,
    ) -> bool {
        let Naming { service, kind, status, .. } = Naming::default();
        let is_kept = |label: &str| {
            [METRIC_NAME, &service, &kind, &status, "region"].contains(&label)
                || Family::Peers.keeps_label(label)
        };
        let has_aggregates = match &request.aggregation {
            Some(Aggregation { grouping: Grouping::By(labels), .. }) => {
                let matched = request.matchers.iter().map(Matcher::name);
                matched.chain(labels.iter().map(String::as_str)).all(is_kept)
            }
            _ => false,
        };
        let is_one =
            |matcher: &&Matcher| matcher.name() == service && matcher.op() == MatchOp::Equal;
        let selected = request.matchers.iter().find(is_one).map_or(ALL, Matcher::value);
        let services = found.map(|labels| labels.get(&service).unwrap_or(selected).to_owned());
        let mut reads = self.reads.lock();
        if has_aggregates {
            reads.aggregates.extend(services);
        } else {
            reads.label_sets.extend(services);
        }
        has_aggregates
    }
}

#[async_trait]
impl SpanSource for Recording {
    async fn aggregate(&self, request: &AggregateRequest) -> Result<AggregatedSeries, SourceError> {
        let found = self.source.aggregate(request).await?;
        self.record(request, found.labels.iter());
        Ok(found)
    }

    async fn fine_histograms(
        &self,
        request: &AggregateRequest,
        by_step: bool,
    ) -> Result<FineHistograms, SourceError> {
        let found = self.source.fine_histograms(request, by_step).await?;
        if self.record(request, found.series.iter().map(|series| &series.labels)) {
            self.reads.lock().passes += 1;
        }
        Ok(found)
    }

    async fn call_exemplars(&self, selection: &Selection) -> Result<ExemplarSet, SourceError> {
        self.source.call_exemplars(selection).await
    }
}
