//! The sums of a read that several scans share. They are kept as integers, from which each
//! scan adds up its own outputs.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use tokio::task::consume_budget;
use tributary_model::{Family, Labels, Metric, Naming};
use tributary_proto::link::Levels;
use tributary_query::source::{Computation, Output, ScanResult, SourceError};
use tributary_selection::Matcher;
use tributary_time::{Millis, Timestamp};

use super::floats::series;
use super::job::Finish;
use super::output_sums::OutputSums;
use super::reader::{Outputs, SumsReader};
use super::request::{Content, SumsRequest, Target};
use super::scan::with_name;
use super::table::Table;
use super::top_k::Rows;
use crate::span_source::{AggregateRequest, SampleFunction};

pub(crate) struct SharedSums {
    table: Table,
    outputs: Vec<(Labels, OutputSums)>,
    fine_bounds: Arc<[f64]>,
    pub(crate) infos: Vec<String>,
}

impl SharedSums {
    /// Reads the sums of a request, and those of shorter ranges that end at its only evaluation
    /// time. Returns `None` if the cluster's format level does not support shorter ranges.
    pub(crate) async fn read(
        mut reader: SumsReader,
        request: &AggregateRequest,
        shorter_ranges: &[Millis],
        content: Content,
    ) -> Result<Option<Self>, SourceError> {
        if !shorter_ranges.is_empty() && !reader.shards.supports(Levels::SHARED_RANGES) {
            return Ok(None);
        }
        let mut named = request.clone();
        if content == Content::Histograms {
            let buckets = reader.shards.reading.naming.metric(&Family::Spans, Metric::Buckets);
            named = with_name(request, buckets);
        }
        let sums = SumsRequest {
            shorter_ranges: shorter_ranges.to_vec(),
            ..reader.request(named, Target::Named, content)
        };
        let keep: Finish<OutputSums> = Arc::new(|_, sums, _| sums.clone());
        let table = Table::new(Arc::new(sums.clone()));
        let outputs = reader.add_up(sums, Outputs::Kept, keep).await?;
        // The infos would not tell which of several ranges they are about.
        let infos = if shorter_ranges.is_empty() { reader.infos(request) } else { Vec::new() };
        let fine_bounds = reader.fine_bounds();
        Ok(Some(SharedSums { table, outputs, fine_bounds, infos }))
    }

    /// Whether a read with this naming and this completeness time would return the same sums.
    pub(crate) fn are_valid_for(&self, naming: &Naming, complete_to: Option<Timestamp>) -> bool {
        let SumsRequest { aggregate, reading, .. } = &*self.table.request;
        let end = Some(aggregate.time_range().to);
        reading.naming == *naming && reading.complete_to.min(end) == complete_to.min(end)
    }

    /// Computes a scan of a metric from the outputs that pass `filters`. `range` is the index of
    /// the scan's range among the shared ones, where 0 is the longest.
    pub(crate) async fn scan(
        &self,
        computation: &Computation,
        metric: Metric,
        filters: &[Matcher],
        range: usize,
    ) -> ScanResult {
        let grouping = &computation.aggregation.as_ref().expect("only sums are shared").grouping;
        let mut by_output = BTreeMap::<_, Vec<_>>::new();
        for (labels, sums) in &self.outputs {
            if Matcher::all_match(filters, labels) {
                by_output.entry(grouping.output(labels)).or_default().push(sums);
            }
        }
        let steps = range..range + computation.steps.count();
        let mut table = self.table.clone();
        let mut outputs = Vec::new();
        for (labels, parts) in by_output {
            let mut sums = Cow::Borrowed(parts[0]);
            for part in &parts[1..] {
                sums.to_mut().add(part);
            }
            let rows = self.rows(&sums, &mut table, computation, metric, steps.clone());
            if rows.present.contains(&true) {
                outputs.push((labels, rows));
            }
            consume_budget().await;
        }
        let mut rows = series(outputs);
        let mut result = ScanResult::default();
        if let Output::Statistic(_) = computation.options.output {
            result.statistics.push(rows);
        } else {
            let request = &self.table.request;
            let (family, _) = request.named().expect("only span metrics are shared");
            rows.metric = request.reading.naming.metric(&family, metric);
            result.has_rows_of_deltas = !rows.labels.is_empty();
            result.rows.push(rows);
        }
        result
    }

    /// Converts the sums of one output to a scan's result. Each shorter range is one more step in the
    /// sums, so the scan has only some of the steps.
    fn rows(
        &self,
        sums: &OutputSums,
        table: &mut Table,
        computation: &Computation,
        metric: Metric,
        steps: Range<usize>,
    ) -> Rows {
        let column = table.columns.iter().position(|column| *column == metric).unwrap_or(0);
        let function = SampleFunction::from_computation(computation);
        let values = match (computation.options.output, function) {
            (Output::Statistic(statistic), _) => {
                sums.fine
                    .map_steps(&self.fine_bounds, table.steps, |step| step.statistic(statistic))
            }
            (_, Some(SampleFunction::Rate { .. })) => table.rates(sums, column),
            _ => table.column(sums, column),
        };
        Rows { values: values[steps.clone()].to_vec(), present: sums.present()[steps].to_vec() }
    }
}
