//! Binary operators between a vector and a scalar.

use crate::annotations::Annotations;
use crate::error::Error;
use crate::eval::elementwise::{Elementwise, truth};
use crate::eval::frame::{Cell, Frame};
use crate::eval::native::binary::CellOperation;
use crate::eval::operator::{Operand, Operator};

pub(crate) struct WithScalar {
    pub(crate) frame: Frame,
    pub(crate) scalar: Vec<f64>,
    pub(crate) scalar_is_left: bool,
    pub(crate) op: CellOperation,
}

impl WithScalar {
    fn cell_by_cell(&mut self, row: usize) -> Result<usize, Error> {
        for (step, scalar) in self.scalar.iter().enumerate() {
            let Some(value) = self.frame.columns.float_or_histogram(row, step) else { continue };
            let [left, right] = if self.scalar_is_left {
                [Cell::Float(*scalar), value]
            } else {
                [value, Cell::Float(*scalar)]
            };
            self.frame.columns.set(row, step, self.op.apply(&left, &right, self.scalar_is_left)?);
        }
        Ok(self.scalar.len() + self.op.take_work())
    }
}

impl Operator for WithScalar {
    fn units(&self) -> usize {
        self.frame.rows()
    }

    fn run(&mut self, unit: usize) -> Result<usize, Error> {
        if !self.op.is_plain_for(&self.frame.columns) {
            return self.cell_by_cell(unit);
        }
        let (values, present) = self.frame.columns.row_mut(unit);
        let swap = self.scalar_is_left;
        let sides = |value, scalar| {
            if swap { (scalar, value) } else { (value, scalar) }
        };
        // Absent cells are computed too, which is cheaper than checking for them.
        let cells = values.iter_mut().zip(present).zip(&self.scalar);
        match self.op.elementwise {
            Elementwise::Undefined => {}
            Elementwise::Compute(f) => {
                for ((value, _), &scalar) in cells {
                    let (left, right) = sides(*value, scalar);
                    *value = f(left, right);
                }
            }
            // A filter returns the vector's value, on whichever side it is.
            Elementwise::Filter(holds) => {
                for ((value, present), &scalar) in cells {
                    let (left, right) = sides(*value, scalar);
                    *present &= holds(left, right);
                }
            }
            Elementwise::Test(holds) => {
                for ((value, _), &scalar) in cells {
                    let (left, right) = sides(*value, scalar);
                    *value = truth(holds(left, right));
                }
            }
        }
        Ok(values.len())
    }

    fn finish(self: Box<Self>, notes: &mut Annotations) -> Result<Operand, Error> {
        let frame = if self.op.elementwise.keeps_name() {
            self.frame
        } else {
            self.frame.without_names()?
        };
        self.op.finish(notes);
        Ok(Operand::Vector(frame))
    }
}
