//! Running operations and their operands.

use super::frame::{Columns, Frame};
use super::histogram::histograms::Histograms;
use super::meter::Meter;
use crate::annotations::Annotations;
use crate::error::Error;
use crate::source::AggregatedSeries;

/// The number of cells to compute before yielding. This takes some milliseconds.
pub(super) const PORTION: usize = 1 << 19;

/// An operand or a result of an operation.
#[derive(Clone, Debug)]
pub(crate) enum Operand {
    /// A value for each evaluation time.
    Scalar(Vec<f64>),
    Vector(Frame),
    Histograms(Histograms),
}

impl Operand {
    pub(crate) fn from_source(
        rows: AggregatedSeries,
        steps: usize,
        meter: &Meter,
    ) -> Result<Self, Error> {
        let AggregatedSeries { metric, labels, bounds, values, present, natives, .. } = rows;
        let buckets = bounds.as_ref().map_or(1, Vec::len);
        if values.len() != labels.len() * buckets * steps || present.len() != labels.len() * steps {
            return Err(Error::Internal(format!(
                "{} aggregated series of {metric} have {} values",
                labels.len(),
                values.len()
            )));
        }
        meter.take_read(values.len() + natives.points())?;
        let present = match buckets {
            1 => present,
            _ => present.chunks_exact(steps).flat_map(|row| row.repeat(buckets)).collect(),
        };
        let columns = Columns::new(steps, values, present, natives);
        Ok(match bounds {
            Some(bounds) => Operand::Histograms(Histograms { labels, bounds, columns }),
            None => Operand::Vector(Frame { labels, columns }),
        })
    }

    pub(super) fn cells(&self) -> usize {
        match self {
            Operand::Scalar(values) => values.len(),
            Operand::Vector(Frame { columns, .. })
            | Operand::Histograms(Histograms { columns, .. }) => columns.cells(),
        }
    }

    pub(crate) fn into_frame(self, meter: &Meter) -> Result<Frame, Error> {
        match self.with_plain_rows(meter)? {
            Operand::Vector(frame) => Ok(frame),
            Operand::Scalar(_) | Operand::Histograms(_) => Err(wrong_operands()),
        }
    }

    /// Converts classic histograms into a vector with one series for each bucket. Other operands
    /// are returned unchanged.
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

/// The error for an operand of the wrong type. This cannot happen, because the parser checks types.
pub(crate) fn wrong_operands() -> Error {
    Error::Internal("an operation has operands of the wrong type".into())
}
