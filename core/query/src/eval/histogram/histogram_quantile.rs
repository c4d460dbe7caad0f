//! `histogram_quantile` and `histogram_fraction` over classic histograms. Rows that differ only in `le` belong to one
//! histogram.

use std::collections::{BTreeSet, HashMap};

use tributary_model::Labels;

use super::bucket_quantile::{Bucket, bucket_fraction, bucket_quantile};
use super::histograms::{BOUND, Histograms};
use crate::annotations::Annotations;
use crate::error::Error;
use crate::eval::frame::{Columns, Frame};
use crate::eval::meter::Meter;
use crate::eval::operator::{Operand, Operator};

pub(crate) struct HistogramQuantile {
    function: HistogramFunction,
    buckets: Columns,
    histograms: Vec<Histogram>,
    /// The invalid `le` values, for a warning.
    not_buckets: BTreeSet<String>,
    forced_monotonic: bool,
    current_buckets: Vec<Bucket>,
    out: Columns,
}

/// The function to compute, with its parameters at each evaluation time.
pub(crate) enum HistogramFunction {
    Quantile(Vec<f64>),
    /// Of the observations between two values.
    Fraction(Vec<f64>, Vec<f64>),
}

struct Histogram {
    /// The labels of its buckets, without `le`.
    labels: Labels,
    /// Upper bounds with their rows, ascending.
    rows: Vec<(f64, usize)>,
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
            let written = labels.get(BOUND).unwrap_or_default();
            let Ok(bound) = written.parse::<f64>() else {
                if !buckets.columns.is_empty_row(row) {
                    not_buckets.insert(written.to_owned());
                }
                continue;
            };
            let key: Vec<_> = labels.iter().filter(|(name, _)| *name != BOUND).collect();
            let histogram = *known.entry(key).or_insert_with_key(|key| {
                let labels = Labels::from_pairs(key.iter().copied());
                histograms.push(Histogram { labels, rows: Vec::new() });
                histograms.len() - 1
            });
            histograms[histogram].rows.push((bound, row));
        }
        for histogram in &mut histograms {
            histogram.rows.sort_by(|a, b| a.0.total_cmp(&b.0));
        }
        Self::of(function, buckets.columns, histograms, not_buckets, meter)
    }

    pub(crate) fn of_histograms(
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
            Histogram { labels, rows: rows.iter().map(of_histogram).collect() }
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
        })
    }
}

impl Operator for HistogramQuantile {
    fn units(&self) -> usize {
        self.histograms.len()
    }

    fn run(&mut self, unit: usize) -> Result<usize, Error> {
        let rows = &self.histograms[unit].rows;
        let columns = &self.buckets;
        let (values, present) = self.out.row_mut(unit);
        for step in 0..values.len() {
            self.current_buckets.clear();
            self.current_buckets.extend(rows.iter().filter_map(|&(upper, row)| {
                columns.cell(row, step).map(|count| Bucket { upper, count })
            }));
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
        Ok(rows.len() * values.len())
    }

    fn finish(self: Box<Self>, notes: &mut Annotations) -> Result<Operand, Error> {
        if let HistogramFunction::Quantile(quantiles) = &self.function {
            let invalid = |q: &&f64| !(0.0..=1.0).contains(*q);
            quantiles.iter().filter(invalid).for_each(|&q| notes.invalid_quantile(q));
        }
        self.not_buckets.iter().for_each(|bound| notes.bad_bucket_label(bound));
        if self.forced_monotonic {
            notes.forced_monotonicity();
        }
        let labels = self.histograms.into_iter().map(|histogram| histogram.labels).collect();
        Ok(Operand::Vector(Frame { labels, columns: self.out }.without_names()?))
    }
}
