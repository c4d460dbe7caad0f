//! Makes series of the sums.

use std::collections::BTreeMap;
use std::sync::Arc;

use tributary_model::{Labels, METRIC_NAME, Metric};

use super::outputs::{OfWidth, Outputs};
use super::rows::{Extreme, Rows};
use super::step_ranges::StepRanges;
use crate::eval::KeyOf;
use crate::fine::HistogramSeries;
use crate::source::{AggregateOp, AggregateRequest, AggregatedSeries, Aggregation, TimeMs};
use crate::span_series::reading::Reading;
use crate::span_series::requested_series::GroupSeries;

pub(super) struct Finish<'a> {
    pub(super) request: &'a AggregateRequest,
    pub(super) metric: Metric,
    /// The requested series of each group, which all have this metric.
    pub(super) wanted: &'a [GroupSeries],
    pub(super) reading: &'a Reading,
}

impl Finish<'_> {
    pub(super) fn series(&self, outputs: Outputs, answer: &mut AggregatedSeries) {
        let keeps_bounds = self.metric == Metric::Buckets && self.keeps("le");
        if keeps_bounds && outputs.by_width.len() == 1 {
            self.histograms(outputs, answer);
        } else {
            self.merged(outputs, keeps_bounds, answer);
        }
    }

    /// Makes fine histograms of the outputs. Their rows count the spans that were seen.
    pub(super) fn fine_series(&self, mut outputs: Outputs) -> Vec<HistogramSeries> {
        let layout = self.reading.layout();
        let unit_ns = self.reading.naming.unit_ns as f64;
        let bounds: Arc<[f64]> =
            layout.fine_bounds_ns().iter().map(|ns| *ns as f64 / unit_ns).collect();
        let ranges = BTreeMap::from_iter(
            outputs.by_width.iter().map(|of| (of.width_ms, self.ranges(of.width_ms))),
        );
        let mut series = Vec::new();
        for (index, labels) in std::mem::take(&mut outputs.labels).into_iter().enumerate() {
            let steps = self.request.steps.count();
            let mut present = vec![false; steps];
            let mut seen = vec![0.0; steps];
            for OfWidth { width_ms, rows } in &outputs.by_width {
                let Some(Some(rows)) = rows.get(index) else { continue };
                for (step, spans) in self.values(rows, &ranges[width_ms]).into_iter().enumerate() {
                    present[step] |= rows.groups[step] > 0;
                    seen[step] += spans;
                }
            }
            if present.contains(&true) {
                series.push(HistogramSeries {
                    labels,
                    present,
                    seen,
                    bounds: bounds.clone(),
                    sums: std::mem::take(outputs.fine_sums(index)),
                });
            }
        }
        series
    }

    /// One output histogram after the other, all with the same bounds.
    fn histograms(&self, outputs: Outputs, answer: &mut AggregatedSeries) {
        let Some(OfWidth { width_ms, rows }) = outputs.by_width.into_iter().next() else {
            return;
        };
        let steps = self.request.steps.count();
        let ranges = self.ranges(width_ms);
        let wanted = self.wanted;
        answer.bounds = Some(wanted.iter().map(|series| series.le.clone()).collect());
        answer.values.reserve_exact(rows.len() * wanted.len() * steps);
        for (labels, rows) in outputs.labels.into_iter().zip(rows) {
            let Some(rows) = rows.filter(Rows::has_values) else { continue };
            answer.labels.push(self.with_name(labels));
            let mut values = self.values(&rows, &ranges);
            for GroupSeries { bucket, .. } in wanted {
                let row = &mut values[bucket * steps..][..steps];
                self.finish(row, &rows.groups);
                answer.values.extend_from_slice(row);
            }
            answer.present.extend(rows.groups.iter().map(|groups| *groups > 0));
        }
    }

    /// One series after the other. Series that differ only in labels that the request does not keep
    /// become one.
    fn merged(&self, outputs: Outputs, keeps_bounds: bool, answer: &mut AggregatedSeries) {
        let steps = self.request.steps.count();
        let extreme = Extreme::of(self.request);
        let mut all = BTreeMap::<Labels, Rows>::new();
        for OfWidth { width_ms, rows } in outputs.by_width {
            let wanted = self.wanted;
            let ranges = self.ranges(width_ms);
            for (labels, rows) in outputs.labels.iter().zip(rows) {
                let Some(rows) = rows.filter(Rows::has_values) else { continue };
                let values = self.values(&rows, &ranges);
                for GroupSeries { bucket, le, .. } in wanted {
                    let mut labels = self.with_name(labels.clone());
                    if keeps_bounds {
                        labels.set("le", le.as_str());
                    }
                    let row = &values[bucket * steps..][..steps];
                    let merged = all.entry(labels).or_insert_with(|| Rows::new(1, steps));
                    match extreme {
                        Some(extreme) => extreme.fold(merged, row, &rows.groups),
                        None => merged.add_values(row, &rows.groups),
                    }
                }
            }
        }
        for (labels, Rows { mut cumulative, groups, .. }) in all {
            self.finish(&mut cumulative, &groups);
            answer.labels.push(labels);
            answer.values.extend(cumulative);
            answer.present.extend(groups.iter().map(|groups| *groups > 0));
        }
    }

    fn ranges(&self, width_ms: TimeMs) -> StepRanges {
        StepRanges::of(self.request, self.reading.complete_to, width_ms)
    }

    fn values(&self, rows: &Rows, ranges: &StepRanges) -> Vec<f64> {
        match Extreme::of(self.request) {
            Some(_) => rows.cumulative.clone(),
            None => {
                rows.values(self.request.function, ranges, self.reading.naming.units(self.metric))
            }
        }
    }

    /// Turns sums into averages or counts.
    fn finish(&self, values: &mut [f64], groups: &[u32]) {
        let cells = values.iter_mut().zip(groups).filter(|(_, groups)| **groups > 0);
        match self.request.aggregation {
            Some(Aggregation { op: AggregateOp::Avg, .. }) => {
                cells.for_each(|(value, n)| *value /= f64::from(*n));
            }
            Some(Aggregation { op: AggregateOp::Count, .. }) => {
                cells.for_each(|(value, n)| *value = f64::from(*n));
            }
            _ => {}
        }
    }

    fn keeps(&self, label: &str) -> bool {
        let aggregation = self.request.aggregation.as_ref();
        aggregation.is_none_or(|aggregation| KeyOf::from(&aggregation.grouping).keeps(label))
    }

    /// Adds the metric's name if the request keeps it. The results of functions have none.
    fn with_name(&self, mut labels: Labels) -> Labels {
        if self.request.function.is_latest() && self.keeps(METRIC_NAME) {
            labels.set(METRIC_NAME, self.wanted.first().map_or("", |series| &series.name));
        }
        labels
    }
}
