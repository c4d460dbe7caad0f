//! The functions that compute a float from each native histogram, such as `histogram_count`. They
//! leave floats out.

use super::estimates::variance;
use crate::annotations::Annotations;
use crate::error::Error;
use crate::eval::frame::{Cell, Frame};
use crate::eval::operator::{Operand, Operator};
use crate::native_column::points_of;
use crate::plan::NativeFunction;

pub(crate) struct HistogramFunctions {
    pub(crate) frame: Frame,
    pub(crate) function: NativeFunction,
}

impl Operator for HistogramFunctions {
    fn units(&self) -> usize {
        self.frame.rows()
    }

    fn run(&mut self, unit: usize) -> Result<usize, Error> {
        let columns = &mut self.frame.columns;
        let mut work = 0;
        for step in 0..columns.width() {
            let histogram = columns.histogram(unit, step);
            work += histogram.map_or(1, |histogram| points_of(histogram));
            let value = histogram.map(|histogram| match self.function {
                NativeFunction::Count => histogram.count,
                NativeFunction::Sum => histogram.sum,
                NativeFunction::Average => histogram.sum / histogram.count,
                NativeFunction::Variance => variance(histogram),
                NativeFunction::StandardDeviation => variance(histogram).sqrt(),
            });
            columns.set(unit, step, value.map(Cell::Float));
        }
        Ok(work)
    }

    fn finish(mut self: Box<Self>, _: &mut Annotations) -> Result<Operand, Error> {
        self.frame.columns.forget_histograms();
        Ok(Operand::Vector(self.frame.without_names()?))
    }
}
