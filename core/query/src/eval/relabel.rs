//! Applies `label_replace` or `label_join` to each row.

use super::frame::Frame;
use super::meter::Meter;
use super::operator::{Operand, Operator};
use crate::annotations::Annotations;
use crate::error::Error;
use crate::plan::Relabel;

pub(super) struct RelabelRows {
    pub(super) frame: Frame,
    pub(super) relabel: Relabel,
    pub(super) meter: Meter,
}

impl Operator for RelabelRows {
    fn units(&self) -> usize {
        self.frame.rows()
    }

    fn run(&mut self, unit: usize) -> Result<usize, Error> {
        let labels = &mut self.frame.labels[unit];
        let work = self.relabel.most_work(labels);
        self.meter.take_bytes(self.relabel.apply(labels).map_err(Error::ResultTooLarge)?)?;
        Ok(work)
    }

    fn finish(self: Box<Self>, _: &mut Annotations) -> Result<Operand, Error> {
        Ok(Operand::Vector(self.frame.merge_equal_rows()?))
    }
}
