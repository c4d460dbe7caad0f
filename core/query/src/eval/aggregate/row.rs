//! `sum`, `avg`, `min`, `max` and `count`. Their results do not depend on the order of the series,
//! so threads and cores can each aggregate some of them (decision 0081).

use std::cmp::Ordering;

use tributary_model::codec::{DecodeError, Reader, Writer};

use super::exact_sum::ExactSum;
use crate::memory::POINT_BYTES;
use crate::source::AggregateOp;

/// The aggregate of some series at each evaluation time, to which more can be added.
#[derive(Clone, Debug)]
pub struct AggregateRow {
    /// For each step, the number of series that have a value.
    counts: Box<[u32]>,
    cells: Cells,
}

#[derive(Clone, Debug)]
enum Cells {
    Count,
    /// The minimum or maximum so far at each step, and how a value that replaces it compares with
    /// it (`Less` for `min`). Any number replaces NaN.
    Extremes(Box<[f64]>, Ordering),
    Sums {
        sums: Box<[ExactSum]>,
        is_mean: bool,
    },
}

impl AggregateRow {
    pub fn new(op: AggregateOp, steps: usize) -> Self {
        let cells = match op {
            AggregateOp::Count => Cells::Count,
            AggregateOp::Min => Cells::Extremes(vec![f64::NAN; steps].into(), Ordering::Less),
            AggregateOp::Max => Cells::Extremes(vec![f64::NAN; steps].into(), Ordering::Greater),
            AggregateOp::Sum | AggregateOp::Avg => Cells::Sums {
                sums: vec![ExactSum::default(); steps].into(),
                is_mean: op == AggregateOp::Avg,
            },
        };
        AggregateRow { counts: vec![0; steps].into(), cells }
    }

    /// The number of points that would take as much memory as the cells of a row.
    pub fn points(op: AggregateOp, steps: usize) -> usize {
        let value_bytes = match op {
            AggregateOp::Count => 0,
            AggregateOp::Min | AggregateOp::Max => size_of::<f64>(),
            AggregateOp::Sum | AggregateOp::Avg => size_of::<ExactSum>(),
        };
        (steps * (size_of::<u32>() + value_bytes)).div_ceil(POINT_BYTES)
    }

    /// Adds the values of one series.
    pub fn add(&mut self, values: &[f64], present: &[bool]) {
        for (count, present) in self.counts.iter_mut().zip(present) {
            *count = count.saturating_add(u32::from(*present));
        }
        let values = values.iter().enumerate().filter(|(step, _)| present[*step]);
        match &mut self.cells {
            Cells::Count => {}
            Cells::Extremes(best, better) => {
                for (step, value) in values {
                    keep_better(&mut best[step], *value, *better);
                }
            }
            Cells::Sums { sums, .. } => {
                for (step, value) in values {
                    sums[step].add(*value);
                }
            }
        }
    }

    /// Writes the aggregate of each step to `values`, and marks the steps that have one in
    /// `present`.
    pub fn finish(&self, values: &mut [f64], present: &mut [bool]) {
        for (step, count) in self.counts.iter().enumerate().filter(|(_, count)| **count > 0) {
            present[step] = true;
            values[step] = match &self.cells {
                Cells::Count => f64::from(*count),
                Cells::Extremes(best, _) => best[step],
                Cells::Sums { sums, is_mean: false } => sums[step].value(),
                Cells::Sums { sums, is_mean: true } => sums[step].mean(f64::from(*count)),
            };
        }
    }

    /// Encodes the row as `query.proto` describes.
    pub fn encode(&self) -> Vec<u8> {
        let mut w = Writer::new();
        for (step, count) in self.counts.iter().enumerate() {
            w.varint_u64(u64::from(*count));
            if *count == 0 {
                continue;
            }
            match &self.cells {
                Cells::Count => {}
                Cells::Extremes(best, _) => w.fixed(best[step].to_le_bytes()),
                Cells::Sums { sums, .. } => sums[step].encode(&mut w),
            }
        }
        w.into_bytes()
    }

    /// Adds an encoded row with the same operator and steps.
    pub fn add_encoded(&mut self, bytes: &[u8]) -> Result<(), DecodeError> {
        let mut r = Reader::new(bytes);
        for (step, count) in self.counts.iter_mut().enumerate() {
            let more = u32::try_from(r.varint()?).map_err(|_| DecodeError::Bad("count"))?;
            if more == 0 {
                continue;
            }
            *count = count.saturating_add(more);
            match &mut self.cells {
                Cells::Count => {}
                Cells::Extremes(best, better) => {
                    keep_better(&mut best[step], f64::from_le_bytes(r.fixed()?), *better);
                }
                Cells::Sums { sums, .. } => sums[step].add_encoded(&mut r)?,
            }
        }
        r.finish()
    }
}

/// Replaces `best` by `value` if `best` is NaN, or if `value` compares with it as `better` says.
/// Negative zero counts as less than zero, so that it does not matter which of them comes first.
#[inline]
fn keep_better(best: &mut f64, value: f64, better: Ordering) {
    if best.is_nan() || (!value.is_nan() && value.total_cmp(best) == better) {
        *best = value;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn row(op: AggregateOp, values: &[f64]) -> AggregateRow {
        let mut row = AggregateRow::new(op, 2);
        for value in values {
            row.add(&[99.0, *value], &[false, true]);
        }
        row
    }

    #[test]
    fn encoded_rows_add_up_and_absent_values_do_not_count() {
        use AggregateOp::{Avg, Count, Max, Min, Sum};
        for (op, expected) in [(Sum, 9.0), (Avg, 3.0), (Min, 1.0), (Max, 6.0), (Count, 3.0)] {
            let mut merged = row(op, &[2.0]);
            merged.add_encoded(&row(op, &[1.0, 6.0]).encode()).unwrap();
            let mut values = [0.0; 2];
            let mut present = [false; 2];
            merged.finish(&mut values, &mut present);
            assert_eq!((values, present), ([0.0, expected], [false, true]), "{op:?}");
        }
    }

    #[test]
    fn extremes_do_not_depend_on_the_order_of_zeros_and_nan() {
        for op in [AggregateOp::Min, AggregateOp::Max] {
            let forward = row(op, &[f64::NAN, 0.0, -0.0]);
            assert_eq!(forward.encode(), row(op, &[-0.0, 0.0, f64::NAN]).encode());
        }
    }

    #[test]
    fn row_that_is_cut_off_or_has_other_steps_is_refused() {
        let bytes = row(AggregateOp::Sum, &[1e300, 1.0, 1e-300]).encode();
        for length in 0..bytes.len() {
            assert!(AggregateRow::new(AggregateOp::Sum, 2).add_encoded(&bytes[..length]).is_err());
        }
        assert!(AggregateRow::new(AggregateOp::Sum, 1).add_encoded(&bytes).is_err());
    }
}
