//! Warnings and infos that are collected while a query is evaluated, without duplicates.
//!
//! Prometheus appends the position in the query to each annotation. The syntax tree of our parser
//! has no positions, so they are left out.

use std::collections::BTreeSet;

use tributary_model::Labels;

use crate::warning::Warning;

#[derive(Debug, Default)]
pub(crate) struct Annotations {
    warnings: BTreeSet<Warning>,
    infos: BTreeSet<String>,
}

impl Annotations {
    /// Moves the warnings and infos that a series source has returned into this set, unchanged.
    pub(crate) fn add_source(&mut self, warnings: &mut Vec<Warning>, infos: &mut Vec<String>) {
        self.warnings.extend(warnings.drain(..));
        self.infos.extend(infos.drain(..));
    }

    /// Adds a warning for each quantile parameter that is not between 0 and 1.
    pub(crate) fn check_quantiles(&mut self, quantiles: &[f64]) {
        for quantile in quantiles.iter().filter(|q| !(0.0..=1.0).contains(*q)) {
            self.warn(format!("quantile value should be between 0 and 1, got {quantile}"));
        }
    }

    pub(crate) fn bad_bucket_label(&mut self, value: &str) {
        self.warn(format!("bucket label \"le\" is missing or has a malformed value of {value:?}"));
    }

    pub(crate) fn forced_monotonicity(&mut self) {
        self.inform(
            "input to histogram_quantile needed to be fixed for monotonicity (see \
             https://prometheus.io/docs/prometheus/latest/querying/functions/#histogram_quantile)"
                .into(),
        );
    }

    /// Adds an info if a metric's name does not end as that of a counter does, such as in `_total`.
    /// An empty name adds none.
    pub(crate) fn check_counter_name(&mut self, metric: &str) {
        let endings = ["_total", "_sum", "_count", "_bucket"];
        if !metric.is_empty() && !endings.iter().any(|ending| metric.ends_with(ending)) {
            self.inform(format!(
                "metric might not be a counter, name does not end in _total/_sum/_count/_bucket: \
                 {metric:?}"
            ));
        }
    }

    pub(crate) fn classic_buckets_beside_stored(&mut self) {
        let text = "the selector also matches stored series: where they add to a result, it is \
                    interpolated between the values of le, without the fine buckets";
        self.infos.insert(text.into());
    }

    pub(crate) fn hidden_series(&mut self, labels: &Labels) {
        self.warnings.insert(Warning::advice(format!(
            "{labels} was also written as stored samples, which are left out: give them other labels"
        )));
    }

    pub(crate) fn ineffective_sort(&mut self) {
        let text =
            "sort is ineffective for range queries since results are always ordered by labels";
        self.warn(text.into());
    }

    /// Warns that floats and histograms were mixed in the named metric, or in an aggregation if
    /// `metric` is `None`.
    pub(crate) fn mixed_floats_and_histograms(&mut self, metric: Option<&str>) {
        self.warn(format!(
            "encountered a mix of histograms and floats for {}",
            metric_or_aggregation(metric)
        ));
    }

    pub(crate) fn mixed_schemas(&mut self, metric: Option<&str>) {
        let source = metric_or_aggregation(metric);
        self.warn(format!("vector contains a mix of histograms with exponential and custom buckets schemas for {source}"));
    }

    pub(crate) fn mixed_classic_and_native(&mut self, metric: &str) {
        self.warn(format!(
            "vector contains a mix of classic and native histograms for metric name {metric:?}"
        ));
    }

    /// Warns that a native histogram is not of the kind that a function needs. `expected` is
    /// `counter` or `gauge`.
    pub(crate) fn wrong_histogram_kind(&mut self, expected: &str, metric: &str) {
        self.warn(format!("this native histogram metric is not a {expected}: {metric:?}"));
    }

    pub(crate) fn incompatible_buckets(&mut self, operator: &str) {
        self.warn(format!("incompatible bucket layout encountered for binary operator {operator}"));
    }

    pub(crate) fn incompatible_types(&mut self, left: &str, operator: &str, right: &str) {
        self.inform(format!("incompatible sample types encountered for binary operator {operator:?}: {left} {operator} {right}"));
    }

    pub(crate) fn reconciled_bounds(&mut self, operation: &str) {
        self.inform(format!("mismatched custom buckets were reconciled during {operation}"));
    }

    pub(crate) fn ignored_histograms_in_aggregation(&mut self, aggregation: &str) {
        self.inform(format!("ignored histogram in {aggregation} aggregation"));
    }

    pub(crate) fn ignored_histograms_in_range(&mut self, metric: &str) {
        self.inform(format!("ignored histograms in a range containing both floats and histograms for metric name {metric:?}"));
    }

    pub(crate) fn nan_observations(&mut self, function: &str, consequence: &str, metric: &str) {
        self.inform(format!(
            "input to {function} has NaN observations, {consequence} for metric name {metric:?}"
        ));
    }

    pub(crate) fn merge(&mut self, other: Annotations) {
        self.warnings.extend(other.warnings);
        self.infos.extend(other.infos);
    }

    /// Returns warnings and infos, each sorted.
    pub(crate) fn into_parts(self) -> (Vec<Warning>, Vec<String>) {
        (self.warnings.into_iter().collect(), self.infos.into_iter().collect())
    }

    fn warn(&mut self, text: String) {
        self.warnings.insert(Warning::advice(format!("PromQL warning: {text}")));
    }

    fn inform(&mut self, text: String) {
        self.infos.insert(format!("PromQL info: {text}"));
    }
}

fn metric_or_aggregation(metric: Option<&str>) -> String {
    metric.map_or("aggregation".into(), |metric| format!("metric name {metric:?}"))
}
