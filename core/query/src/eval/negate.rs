//! Unary minus on a vector.

use super::frame::{Cell, Frame};
use super::meter::Meter;
use super::native::binary::scaled;
use super::operator::{Operand, Operator};
use crate::annotations::Annotations;
use crate::error::Error;

pub(crate) struct Negate {
    frame: Frame,
    has_histograms: bool,
    meter: Meter,
}

impl Negate {
    pub(crate) fn new(frame: Frame, meter: &Meter) -> Self {
        Negate { has_histograms: !frame.columns.natives().is_empty(), frame, meter: meter.clone() }
    }
}

impl Operator for Negate {
    fn units(&self) -> usize {
        self.frame.rows()
    }

    fn run(&mut self, unit: usize) -> Result<usize, Error> {
        let (values, _) = self.frame.columns.row_mut(unit);
        for value in values.iter_mut() {
            *value = -*value;
        }
        let steps = values.len();
        let mut work = values.len();
        if !self.has_histograms {
            return Ok(work);
        }
        for step in 0..steps {
            let Some(histogram) = self.frame.columns.histogram(unit, step) else { continue };
            let negated = Cell::computed(scaled(histogram, |number| -number, true), &self.meter)?;
            work += negated.size();
            self.frame.columns.set(unit, step, Some(negated));
        }
        Ok(work)
    }

    fn finish(self: Box<Self>, _: &mut Annotations) -> Result<Operand, Error> {
        Ok(Operand::Vector(self.frame.without_names()?))
    }
}
