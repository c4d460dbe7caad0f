//! `avg`: a sum divided by the count, or a running mean if the sum would overflow. Rounding errors
//! are compensated as in `sum`.

use super::Accumulator;
use crate::error::Error;
use crate::eval::frame::Columns;
use crate::eval::meter::Meter;
use crate::eval::statistics::RunningMean;

pub(super) struct Average {
    /// The results. `finish` computes them from the states.
    means: Columns,
    states: Vec<RunningMean>,
}

impl Average {
    pub(super) fn new(groups: usize, width: usize, meter: &Meter) -> Result<Self, Error> {
        let means = Columns::absent(groups, width, meter)?;
        // The meter counts samples. A state takes the memory of several, so it counts as that many.
        meter.take(groups * width * size_of::<RunningMean>() / size_of::<f64>())?;
        Ok(Average { means, states: vec![RunningMean::default(); groups * width] })
    }
}

impl Accumulator for Average {
    fn add(&mut self, group: usize, values: &[f64], present: &[bool]) {
        let width = values.len();
        let states = &mut self.states[group * width..(group + 1) * width];
        for ((state, &value), &present) in states.iter_mut().zip(values).zip(present) {
            if present {
                state.add(value);
            }
        }
    }

    fn finish(mut self: Box<Self>) -> Columns {
        let width = self.means.width();
        for (group, states) in self.states.chunks_exact(width).enumerate() {
            let (values, present) = self.means.row_mut(group);
            for ((state, value), present) in states.iter().zip(values).zip(present) {
                *present = state.count > 0.0;
                *value = state.mean();
            }
        }
        self.means
    }
}
