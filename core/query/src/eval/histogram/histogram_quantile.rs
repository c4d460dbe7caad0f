//! `histogram_quantile` and `histogram_fraction` over native and classic histograms. Rows of floats
//! that differ only in `le` belong to one classic histogram.

use std::collections::{BTreeSet, HashMap};

use tributary_model::{Labels, METRIC_NAME};

use super::bucket_quantile::{Bucket, bucket_fraction, bucket_quantile};
use super::histograms::{BOUND, Histograms};
use crate::annotations::Annotations;
use crate::error::Error;
use crate::eval::frame::{Columns, Frame};
use crate::eval::meter::Meter;
use crate::eval::native::estimates;
use crate::eval::operator::{Operand, Operator};
use crate::native_column::points_of;

pub(crate) struct HistogramQuantile {
    function: HistogramFunction,
    buckets: Columns,
    histograms: Vec<Histogram>,
    /// The invalid `le` values, for a warning.
    not_buckets: BTreeSet<String>,
    forced_monotonic: bool,
    current_buckets: Vec<Bucket>,
    out: Columns,
    notes: Annotations,
}

/// The function to compute, with its parameters at each evaluation time.
pub(crate) enum HistogramFunction {
    Quantile(Vec<f64>),
    /// The fraction of the observations that lie between two values.
    Fraction(Vec<f64>, Vec<f64>),
}

struct Histogram {
    /// The labels of the histogram's bucket series, without `le`.
    labels: Labels,
    /// The upper bound of each classic bucket, ascending, with the index of its input row.
    rows: Vec<(f64, usize)>,
    /// The index of the input row that has exactly these labels, if that row has native histograms.
    native: Option<usize>,
}

impl HistogramQuantile {
    pub(crate) fn new(
        function: HistogramFunction,
        buckets: Frame,
        meter: &Meter,
    ) -> Result<Self, Error> {
        let mut not_buckets = BTreeSet::new();
        let mut histograms: Vec<Histogram> = Vec::new();
        let mut known = HashMap::new();
        for (row, labels) in buckets.labels.iter().enumerate() {
            let mut histogram_of = |key| {
                *known.entry(key).or_insert_with_key(|key: &Vec<_>| {
                    let labels = Labels::from_pairs(key.iter().copied());
                    histograms.push(Histogram { labels, rows: Vec::new(), native: None });
                    histograms.len() - 1
                })
            };
            let columns = &buckets.columns;
            let written = labels.get(BOUND).unwrap_or_default();
            let is_native = |step: usize| columns.histogram(row, step).is_some();
            let has_natives = !columns.natives().is_empty() && (0..columns.width()).any(is_native);
            let native =
                if has_natives { Some(histogram_of(labels.iter().collect())) } else { None };
            if let Ok(bound) = written.parse::<f64>() {
                let histogram =
                    histogram_of(labels.iter().filter(|(name, _)| *name != BOUND).collect());
                histograms[histogram].rows.push((bound, row));
            } else if (0..columns.width())
                .any(|step| columns.cell(row, step).is_some() && !is_native(step))
            {
                not_buckets.insert(written.to_owned());
            }
            if let Some(histogram) = native {
                histograms[histogram].native = Some(row);
            }
        }
        for histogram in &mut histograms {
            histogram.rows.sort_by(|a, b| a.0.total_cmp(&b.0));
        }
        Self::from_parts(function, buckets.columns, histograms, not_buckets, meter)
    }

    pub(crate) fn from_histograms(
        function: HistogramFunction,
        histograms: Histograms,
        meter: &Meter,
    ) -> Result<Self, Error> {
        let Histograms { labels, bounds, columns } = histograms;
        let buckets = bounds.len();
        let mut rows: Vec<(f64, usize)> = bounds
            .iter()
            .enumerate()
            .filter_map(|(row, le)| Some((le.parse().ok()?, row)))
            .collect();
        rows.sort_by(|a, b| a.0.total_cmp(&b.0));
        let histograms = labels
            .into_iter()
            .enumerate()
            .map(|(index, labels)| {
                let rows =
                    rows.iter().map(|&(bound, row)| (bound, index * buckets + row)).collect();
                Histogram { labels, rows, native: None }
            })
            .collect();
        Self::from_parts(function, columns, histograms, BTreeSet::new(), meter)
    }

    fn from_parts(
        function: HistogramFunction,
        buckets: Columns,
        histograms: Vec<Histogram>,
        not_buckets: BTreeSet<String>,
        meter: &Meter,
    ) -> Result<Self, Error> {
        let out = Columns::absent(histograms.len(), buckets.width(), meter)?;
        Ok(HistogramQuantile {
            function,
            buckets,
            histograms,
            not_buckets,
            forced_monotonic: false,
            current_buckets: Vec::new(),
            out,
            notes: Annotations::default(),
        })
    }
}

impl Operator for HistogramQuantile {
    fn units(&self) -> usize {
        self.histograms.len()
    }

    fn run(&mut self, unit: usize) -> Result<usize, Error> {
        let Histogram { labels, rows, native } = &self.histograms[unit];
        let columns = &self.buckets;
        let metric = labels.get(METRIC_NAME).unwrap_or_default();
        let mut work = 0;
        let (values, present) = self.out.row_mut(unit);
        for step in 0..values.len() {
            self.current_buckets.clear();
            for &(upper, row) in rows {
                if let Some(count) = columns.cell(row, step)
                    && columns.histogram(row, step).is_none()
                {
                    self.current_buckets.push(Bucket { upper, count });
                }
            }
            if let Some(histogram) = native.and_then(|row| columns.histogram(row, step)) {
                if !self.current_buckets.is_empty() {
                    self.notes.mixed_classic_and_native(metric);
                    continue;
                }
                let (name, (value, nan_consequence)) = match &self.function {
                    HistogramFunction::Quantile(quantiles) => {
                        ("histogram_quantile", estimates::quantile(quantiles[step], histogram))
                    }
                    HistogramFunction::Fraction(lower, upper) => (
                        "histogram_fraction",
                        estimates::fraction(lower[step], upper[step], histogram),
                    ),
                };
                if let Some(consequence) = nan_consequence {
                    self.notes.nan_observations(name, consequence, metric);
                }
                values[step] = value;
                present[step] = true;
                work += points_of(histogram);
            }
            if self.current_buckets.is_empty() {
                continue;
            }
            values[step] = match &self.function {
                HistogramFunction::Quantile(quantiles) => {
                    let quantile = bucket_quantile(quantiles[step], &mut self.current_buckets);
                    self.forced_monotonic |= quantile.forced_monotonic;
                    quantile.value
                }
                HistogramFunction::Fraction(lower, upper) => {
                    bucket_fraction(lower[step], upper[step], &mut self.current_buckets)
                }
            };
            present[step] = true;
        }
        Ok(work + rows.len() * values.len())
    }

    fn finish(self: Box<Self>, notes: &mut Annotations) -> Result<Operand, Error> {
        if let HistogramFunction::Quantile(quantiles) = &self.function {
            notes.check_quantiles(quantiles);
        }
        notes.merge(self.notes);
        for bound in &self.not_buckets {
            notes.bad_bucket_label(bound);
        }
        if self.forced_monotonic {
            notes.forced_monotonicity();
        }
        let labels = self.histograms.into_iter().map(|histogram| histogram.labels).collect();
        Ok(Operand::Vector(Frame { labels, columns: self.out }.without_names()?))
    }
}
