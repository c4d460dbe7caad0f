//! Running operations and their operands.

use super::frame::Frame;
use super::histogram::histograms::Histograms;
use super::meter::Meter;
use crate::annotations::Annotations;
use crate::error::Error;

/// The number of cells to compute before yielding. This takes some milliseconds.
pub(super) const PORTION: usize = 1 << 19;

/// An operand or a result of an operation.
#[derive(Debug)]
pub(crate) enum Operand {
    /// A value for each evaluation time.
    Scalar(Vec<f64>),
    Vector(Frame),
    Histograms(Histograms),
}

impl Operand {
    /// Turns histograms into a series for each bucket.
    pub(crate) fn with_plain_rows(self, meter: &Meter) -> Result<Self, Error> {
        Ok(match self {
            Operand::Histograms(histograms) => Operand::Vector(histograms.into_frame(meter)?),
            other => other,
        })
    }
}

/// A running operation. Its work is divided into units, so that it can pause between them.
pub(crate) trait Operator: Send {
    fn units(&self) -> usize;

    /// Does one unit of work. Units are done once each, in order. Returns the approximate number of
    /// cells that it computed.
    fn run(&mut self, unit: usize) -> Result<usize, Error>;

    fn finish(self: Box<Self>, notes: &mut Annotations) -> Result<Operand, Error>;
}
