//! `sum` with Neumaier's compensated summation, as in Prometheus.

use super::Accumulator;
use crate::error::Error;
use crate::eval::frame::Columns;
use crate::eval::meter::Meter;
use crate::eval::statistics::compensated_add;

pub(super) struct Sum {
    sums: Columns,
    /// The rounding error of each sum so far, to be added at the end.
    compensation: Vec<f64>,
}

impl Sum {
    pub(super) fn new(groups: usize, width: usize, meter: &Meter) -> Result<Self, Error> {
        let mut sums = Columns::absent(groups, width, meter)?;
        meter.take(groups * width)?;
        // Start at negative zero: adding it changes no value, not even another negative zero.
        (0..groups).for_each(|group| sums.row_mut(group).0.fill(-0.0));
        Ok(Sum { sums, compensation: vec![0.0; groups * width] })
    }
}

impl Accumulator for Sum {
    fn add(&mut self, group: usize, values: &[f64], present: &[bool]) {
        let width = values.len();
        let (sums, seen) = self.sums.row_mut(group);
        let compensation = &mut self.compensation[group * width..(group + 1) * width];
        // There are no branches here, so that the compiler can vectorise the loop.
        let cells = sums.iter_mut().zip(compensation).zip(seen);
        for (((sum, compensation), seen), (&value, &present)) in
            cells.zip(values.iter().zip(present))
        {
            let (total, rest) = compensated_add(value, *sum, *compensation);
            *sum = if present { total } else { *sum };
            *compensation = if present { rest } else { *compensation };
            *seen |= present;
        }
    }

    fn finish(mut self: Box<Self>) -> Columns {
        let width = self.sums.width();
        for (group, compensation) in self.compensation.chunks_exact(width).enumerate() {
            let (sums, _) = self.sums.row_mut(group);
            sums.iter_mut().zip(compensation).for_each(|(sum, compensation)| *sum += compensation);
        }
        self.sums
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn small_addends_survive_large_ones() {
        let mut sum =
            Sum::new(1, 1, &Meter::new(10, Default::default())).expect("within the limit");
        for value in [1.0, 1e100, 1.0, -1e100] {
            sum.add(0, &[value], &[true]);
        }
        sum.add(0, &[5.0], &[false]);
        assert_eq!(Box::new(sum).finish().cell(0, 0), Some(2.0));
    }

    #[test]
    fn absent_values_have_no_sum() {
        let mut sum =
            Sum::new(1, 2, &Meter::new(10, Default::default())).expect("within the limit");
        sum.add(0, &[1.0, f64::INFINITY], &[false, true]);
        let sums = Box::new(sum).finish();
        assert_eq!((sums.cell(0, 0), sums.cell(0, 1)), (None, Some(f64::INFINITY)));
    }
}
