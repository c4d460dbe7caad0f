//! Builds histograms from the sums of the outputs: fine histograms for Tributary's own analyses,
//! and native histograms for PromQL.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use tributary_model::{GRID_NS, HistogramPart, Labels, METRIC_NAME, NativeHistogram};
use tributary_query::pushdown::{Pack, StepSums, mixed_floats_and_histograms, points_of};
use tributary_query::source::{AggregatedSeries, SourceError};
use tributary_query::{HistogramSeries, MemoryDenied, SharedHistogram};

use super::output_sums::OutputSums;
use super::reader::{Outputs, SumsReader};
use super::request::{Content, Target};
use super::table::Table;
use crate::span_source::AggregateRequest;

const PART: &str = NativeHistogram::PART_LABEL;

/// The outputs that make up one series of an OTLP metric with delta temporality.
#[derive(Default)]
struct OtlpSeries {
    counter: Option<HistogramSeries>,
    /// The parts of an exponential histogram, by their names.
    parts: BTreeMap<String, HistogramSeries>,
}

impl SumsReader {
    pub(super) async fn histograms(
        &mut self,
        request: AggregateRequest,
        target: Target,
        pack: Pack,
    ) -> Result<Vec<HistogramSeries>, SourceError> {
        let bounds = self.fine_bounds();
        let finish =
            Arc::new(move |_: &Labels, sums: &OutputSums, table: &mut Table| HistogramSeries {
                labels: Labels::default(),
                present: sums.present(),
                calls: table.column(sums, 0),
                seen: table.column(sums, 1),
                sums: table.column(sums, 2),
                bounds: Arc::clone(&bounds),
                buckets: pack(&sums.fine, table.steps),
            });
        let request = self.request(request, target, Content::Histograms);
        let outputs = self.add_up(request, Outputs::Kept, finish).await?;
        let mut all = Vec::with_capacity(outputs.len());
        for (labels, series) in outputs {
            all.push(HistogramSeries { labels, ..series });
        }
        Ok(all)
    }

    /// Reads the latency of spans as native histograms.
    pub(super) async fn native_histograms(
        &mut self,
        request: AggregateRequest,
    ) -> Result<AggregatedSeries, SourceError> {
        let unit_ns = self.shards.reading.naming.unit_ns as f64;
        let mut answer = AggregatedSeries::default();
        let mut points = 0;
        for series in self.histograms(request, Target::Named, StepSums::packed).await? {
            let mut histograms = self.on_grid(&series)?;
            for (histogram, sum) in histograms.iter_mut().zip(&series.sums) {
                histogram.sum = sum * unit_ns / 1e9;
            }
            let row = answer.add_row(series.labels, series.present.len());
            for (step, histogram) in histograms.into_iter().enumerate() {
                if series.present[step] {
                    self.set_histogram(&mut answer, row + step, histogram, &mut points)?;
                }
            }
            tokio::task::consume_budget().await;
        }
        Ok(answer)
    }

    /// Reads OTLP metrics with delta temporality.
    ///
    /// The histogram of a step is built only from the parts that have windows in the step's range,
    /// so older parts cost nothing and do not lower its resolution. As in Prometheus, a step that
    /// has both a counter and a histogram has no value.
    pub(super) async fn otlp_deltas(
        &mut self,
        request: AggregateRequest,
    ) -> Result<AggregatedSeries, SourceError> {
        let steps = request.steps.count();
        let mut all = BTreeMap::<Labels, OtlpSeries>::new();
        for mut output in self.histograms(request, Target::OtlpDeltas, StepSums::packed).await? {
            let part = output.labels.remove(PART);
            let series = all.entry(std::mem::take(&mut output.labels)).or_default();
            if let Some(part) = part {
                series.parts.insert(part, output);
            } else {
                series.counter = Some(output);
            }
        }
        let mut answer = AggregatedSeries::default();
        let mut points = 0;
        let mut warnings = BTreeSet::new();
        for (labels, OtlpSeries { counter, parts }) in all {
            let metric = labels.get(METRIC_NAME).map(str::to_owned);
            let row = answer.add_row(labels, steps);
            if let Some(counter) = counter {
                answer.values[row..].copy_from_slice(&counter.sums);
                answer.present[row..].copy_from_slice(&counter.present);
            }
            let Some(count) = parts.get(NativeHistogram::COUNT_PART) else { continue };
            let mut by_part = Vec::new();
            for (name, part) in &parts {
                by_part.push((name.as_str(), self.values_of_part(name, part)?.into_iter()));
            }
            for step in 0..steps {
                let step_parts =
                    by_part.iter_mut().filter_map(|(name, values)| Some((*name, values.next()?)));
                let histogram = NativeHistogram::from_parts(step_parts);
                if count.present[step] && answer.present[row + step] {
                    answer.present[row + step] = false;
                    warnings.extend(mixed_floats_and_histograms(metric.as_deref()));
                } else if count.present[step] {
                    self.set_histogram(&mut answer, row + step, histogram, &mut points)?;
                }
            }
            tokio::task::consume_budget().await;
        }
        answer.warnings.extend(warnings);
        Ok(answer)
    }

    /// Returns the upper bounds of all fine buckets except the last, in the unit of the metric.
    pub(super) fn fine_bounds(&self) -> Arc<[f64]> {
        let unit_ns = self.shards.reading.naming.unit_ns as f64;
        let layout = self.shards.reading.layout();
        layout.fine_bounds_ns().iter().map(|ns| *ns as f64 / unit_ns).collect()
    }

    fn values_of_part(
        &self,
        name: &str,
        part: &HistogramSeries,
    ) -> Result<Vec<HistogramPart>, MemoryDenied> {
        Ok(if NativeHistogram::is_page(name) {
            self.on_grid(part)?.into_iter().map(|page| HistogramPart::Page(page.positive)).collect()
        } else {
            part.sums.iter().copied().map(HistogramPart::Total).collect()
        })
    }

    /// Converts the fine buckets of each step to a native histogram, without its sum. The fine
    /// buckets hold counts of spans, so they are scaled by the factor that the function, such as
    /// `rate`, has applied to the calls.
    fn on_grid(&self, series: &HistogramSeries) -> Result<Vec<NativeHistogram>, MemoryDenied> {
        let unit_ns = self.shards.reading.naming.unit_ns as f64;
        let bounds_below =
            |upper: f64| GRID_NS.partition_point(|ns| (*ns as f64) < (upper * unit_ns).round());
        let mut scaled_calls = series.calls.iter().copied();
        let histograms = series.map_steps(|histogram| {
            self.shards.limits.memory.check()?;
            let count = scaled_calls.next().unwrap_or_default();
            let factor = count / histogram.calls();
            let buckets = histogram.buckets();
            let buckets = buckets.map(|(upper, calls)| (bounds_below(upper), calls * factor));
            Ok(NativeHistogram { count, ..NativeHistogram::from_grid(buckets, 0.0) })
        });
        histograms.into_iter().collect()
    }

    /// Stores a histogram in a cell of the answer. `points` is the running size of all its
    /// histograms, which is checked against the query's limit.
    fn set_histogram(
        &self,
        answer: &mut AggregatedSeries,
        cell: usize,
        histogram: NativeHistogram,
        points: &mut usize,
    ) -> Result<(), SourceError> {
        let limits = &self.shards.limits;
        *points += points_of(&histogram);
        limits.check_points(*points)?;
        let histogram = NativeHistogram { is_gauge: true, ..histogram };
        answer.natives.set(cell, Some(SharedHistogram::new(histogram, &limits.memory)?));
        answer.values[cell] = f64::NAN;
        answer.present[cell] = true;
        Ok(())
    }
}
