//! The sums of one output series at each step, or of the buckets of one output histogram.
//!
//! Most groups of an aggregation have samples at both ends of a step's range. What they gained is
//! then extrapolated by the same factor, so the gains are added up as integers first, and
//! multiplied once. What the others contribute is added as floats.

use super::step_ranges::StepRanges;
use crate::source::{AggregateOp, AggregateRequest, SampleFunction};

/// Rows of one value for each step, one after the other: a row for each bucket, or a single one.
#[derive(Clone, Debug, Default, PartialEq)]
pub(in crate::span_series) struct Rows {
    /// What groups gained, for each bucket by itself. These are integers, which floats hold exactly
    /// up to 2^53.
    pub(in crate::span_series) bucket_sums: Vec<f64>,
    /// Values that are added after the sums were multiplied, for each bucket with all below it.
    /// Empty if there are none.
    pub(in crate::span_series) cumulative: Vec<f64>,
    /// The number of groups that have a value at each step.
    pub(in crate::span_series) groups: Vec<u32>,
}

impl Rows {
    pub(super) fn new(buckets: usize, steps: usize) -> Self {
        Rows {
            bucket_sums: vec![0.0; buckets * steps],
            cumulative: Vec::new(),
            groups: vec![0; steps],
        }
    }

    /// Makes the rows as `new` does, and reuses their memory.
    pub(super) fn reset(&mut self, buckets: usize, steps: usize) {
        self.bucket_sums.clear();
        self.bucket_sums.resize(buckets * steps, 0.0);
        self.cumulative.clear();
        self.groups.clear();
        self.groups.resize(steps, 0);
    }

    pub(super) fn buckets(&self) -> usize {
        self.bucket_sums.len() / self.groups.len()
    }

    pub(super) fn has_values(&self) -> bool {
        self.groups.iter().any(|groups| *groups > 0)
    }

    /// The cumulative values, with zeros if there were none yet.
    pub(super) fn cumulative_mut(&mut self) -> &mut [f64] {
        self.cumulative.resize(self.bucket_sums.len(), 0.0);
        &mut self.cumulative
    }

    pub(super) fn add(&mut self, other: &Rows) {
        let add = |mine: &mut [f64], theirs: &[f64]| {
            mine.iter_mut().zip(theirs).for_each(|(mine, theirs)| *mine += theirs);
        };
        add(&mut self.bucket_sums, &other.bucket_sums);
        if !other.cumulative.is_empty() {
            add(self.cumulative_mut(), &other.cumulative);
        }
        self.groups.iter_mut().zip(&other.groups).for_each(|(mine, theirs)| *mine += theirs);
    }

    /// Copies the rows of some of the steps, of which the first is `at`.
    pub(super) fn place(&mut self, part: &Rows, at: usize) {
        let steps = part.groups.len();
        let own_steps = self.groups.len();
        let copy = |all: &mut [f64], part: &[f64]| {
            for (all, part) in all.chunks_exact_mut(own_steps).zip(part.chunks_exact(steps)) {
                all[at..at + steps].copy_from_slice(part);
            }
        };
        copy(&mut self.bucket_sums, &part.bucket_sums);
        if !part.cumulative.is_empty() {
            copy(self.cumulative_mut(), &part.cumulative);
        }
        self.groups[at..at + steps].copy_from_slice(&part.groups);
    }

    /// Adds finished values.
    pub(super) fn add_values(&mut self, values: &[f64], groups: &[u32]) {
        self.cumulative_mut().iter_mut().zip(values).for_each(|(mine, value)| *mine += value);
        self.groups.iter_mut().zip(groups).for_each(|(mine, theirs)| *mine += theirs);
    }

    /// Turns the sums into the values of the function: one row for each bucket, which contains all
    /// buckets below it. `units` is how many units of the rows make one unit of the values.
    pub(super) fn values(
        &self,
        function: SampleFunction,
        ranges: &StepRanges,
        units: f64,
    ) -> Vec<f64> {
        let steps = self.groups.len();
        let scales: Vec<f64> = match function {
            SampleFunction::Latest { .. } | SampleFunction::Count { .. } => vec![1.0; steps],
            _ => (0..steps).map(|step| ranges.scale(step)).collect(),
        };
        let divisor = match function {
            SampleFunction::Rate { range_ms } => units * range_ms as f64 / 1_000.0,
            _ => units,
        };
        let mut values = Vec::with_capacity(self.bucket_sums.len());
        let mut sums = vec![0.0; steps];
        for (bucket, bucket_sums) in self.bucket_sums.chunks_exact(steps).enumerate() {
            sums.iter_mut().zip(bucket_sums).for_each(|(sum, integer)| *sum += integer);
            values.extend(sums.iter().zip(&scales).map(|(sum, scale)| sum * scale / divisor));
            if let Some(cumulative) = self.cumulative.get(bucket * steps..(bucket + 1) * steps) {
                let row = values[bucket * steps..].iter_mut().zip(cumulative);
                row.for_each(|(value, float)| *value += float / divisor);
            }
        }
        values
    }
}

/// `min` or `max`. The rows then hold the best values so far, as cumulative values.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Extreme {
    Least,
    Greatest,
}

impl Extreme {
    pub(super) fn of(request: &AggregateRequest) -> Option<Self> {
        match request.aggregation.as_ref()?.op {
            AggregateOp::Min => Some(Extreme::Least),
            AggregateOp::Max => Some(Extreme::Greatest),
            _ => None,
        }
    }

    /// Replaces what `values` beats, at the steps at which `groups` have a value.
    pub(super) fn fold(self, best: &mut Rows, values: &[f64], groups: &[u32]) {
        let steps = groups.len();
        best.cumulative_mut();
        for (best_row, row) in
            best.cumulative.chunks_exact_mut(steps).zip(values.chunks_exact(steps))
        {
            for step in (0..steps).filter(|step| groups[*step] > 0) {
                let beats = match self {
                    Extreme::Least => row[step] < best_row[step],
                    Extreme::Greatest => row[step] > best_row[step],
                };
                if beats || best.groups[step] == 0 {
                    best_row[step] = row[step];
                }
            }
        }
        best.groups.iter_mut().zip(groups).for_each(|(mine, theirs)| *mine += theirs);
    }
}
