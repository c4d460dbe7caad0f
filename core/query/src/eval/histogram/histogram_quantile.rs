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
    /// The labels of its buckets, without `le`.
    labels: Labels,
    /// Upper bounds with their rows, ascending.
    rows: Vec<(f64, usize)>,
    /// The row with these labels, if it has native histograms.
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
            let native = has_natives.then(|| histogram_of(labels.iter().collect()));
            if let Ok(bound) = written.parse::<f64>() {
                let histogram =
                    histogram_of(labels.iter().filter(|(name, _)| *name != BOUND).collect());
                histograms[histogram].rows.push((bound, row));
            } else if (0..columns.width())
                .any(|step| columns.cell(row, step).is_some() && !is_native(step))
            {
                not_buckets.insert(written.to_owned());
            }
            native.inspect(|histogram| histograms[*histogram].native = Some(row));
        }
        for histogram in &mut histograms {
            histogram.rows.sort_by(|a, b| a.0.total_cmp(&b.0));
        }
        Self::of(function, buckets.columns, histograms, not_buckets, meter)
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
        let histogram = |(index, labels)| {
            let of_histogram = |&(bound, row): &(f64, usize)| (bound, index * buckets + row);
            Histogram { labels, rows: rows.iter().map(of_histogram).collect(), native: None }
        };
        let histograms = labels.into_iter().enumerate().map(histogram).collect();
        Self::of(function, columns, histograms, BTreeSet::new(), meter)
    }

    fn of(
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
            self.current_buckets.extend(rows.iter().filter_map(|&(upper, row)| {
                let count =
                    columns.cell(row, step).filter(|_| columns.histogram(row, step).is_none())?;
                Some(Bucket { upper, count })
            }));
            if let Some(histogram) = native.and_then(|row| columns.histogram(row, step)) {
                if !self.current_buckets.is_empty() {
                    self.notes.mixed_classic_and_native(metric);
                    continue;
                }
                let (name, (value, of_nan)) = match &self.function {
                    HistogramFunction::Quantile(quantiles) => {
                        ("histogram_quantile", estimates::quantile(quantiles[step], histogram))
                    }
                    HistogramFunction::Fraction(lower, upper) => (
                        "histogram_fraction",
                        estimates::fraction(lower[step], upper[step], histogram),
                    ),
                };
                of_nan
                    .inspect(|consequence| self.notes.nan_observations(name, consequence, metric));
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
            let invalid = |q: &&f64| !(0.0..=1.0).contains(*q);
            quantiles.iter().filter(invalid).for_each(|&q| notes.invalid_quantile(q));
        }
        notes.merge(self.notes);
        self.not_buckets.iter().for_each(|bound| notes.bad_bucket_label(bound));
        if self.forced_monotonic {
            notes.forced_monotonicity();
        }
        let labels = self.histograms.into_iter().map(|histogram| histogram.labels).collect();
        Ok(Operand::Vector(Frame { labels, columns: self.out }.without_names()?))
    }
}
