//! `stdvar` and `stddev`.

use super::Accumulator;
use crate::error::Error;
use crate::eval::frame::Columns;
use crate::eval::meter::Meter;
use crate::eval::statistics::Spread;

pub(super) struct Deviation {
    out: Columns,
    spreads: Vec<Spread>,
    is_root: bool,
}

impl Deviation {
    /// Creates the accumulator for `stddev` if `is_root` is true, and for `stdvar` otherwise.
    pub(super) fn new(
        groups: usize,
        width: usize,
        is_root: bool,
        meter: &Meter,
    ) -> Result<Self, Error> {
        let out = Columns::absent(groups, width, meter)?;
        meter.take(groups * width * size_of::<Spread>() / size_of::<f64>())?;
        Ok(Deviation { out, spreads: vec![Spread::default(); groups * width], is_root })
    }
}

impl Accumulator for Deviation {
    fn add(&mut self, group: usize, values: &[f64], present: &[bool]) {
        let width = values.len();
        let spreads = &mut self.spreads[group * width..(group + 1) * width];
        let (_, seen) = self.out.row_mut(group);
        let cells = spreads.iter_mut().zip(seen).zip(values.iter().zip(present));
        for ((spread, seen), (&value, &present)) in cells.filter(|(_, (_, present))| **present) {
            spread.add(value);
            *seen |= present;
        }
    }

    fn finish(mut self: Box<Self>) -> Columns {
        let width = self.out.width();
        for (group, spreads) in self.spreads.chunks_exact(width).enumerate() {
            let (values, _) = self.out.row_mut(group);
            for (value, spread) in values.iter_mut().zip(spreads) {
                let variance = spread.variance();
                *value = if self.is_root { variance.sqrt() } else { variance };
            }
        }
        self.out
    }
}
