//! Functions that compute each value of a vector from the value itself.

use super::frame::Frame;
use super::operator::{Operand, Operator};
use crate::annotations::Annotations;
use crate::error::Error;

/// The function to compute, with a number for each evaluation time where the function takes one.
pub(crate) enum Mapping {
    Value(fn(f64) -> f64),
    WithScalar(fn(f64, f64) -> f64, Vec<f64>),
    /// `clamp`, with the least and the greatest value at each evaluation time.
    Clamp(Vec<f64>, Vec<f64>),
    /// Replaces each value by its evaluation time. The numbers are those times, in seconds.
    Replace(Vec<f64>),
}

pub(crate) struct Map {
    pub(crate) frame: Frame,
    pub(crate) mapping: Mapping,
}

impl Operator for Map {
    fn units(&self) -> usize {
        self.frame.rows()
    }

    fn run(&mut self, unit: usize) -> Result<usize, Error> {
        let (values, present) = self.frame.columns.row_mut(unit);
        match &self.mapping {
            Mapping::Value(f) => {
                for value in values.iter_mut() {
                    *value = f(*value);
                }
            }
            Mapping::WithScalar(f, scalars) => {
                for (value, scalar) in values.iter_mut().zip(scalars) {
                    *value = f(*value, *scalar);
                }
            }
            Mapping::Clamp(least, greatest) => {
                let cells = values.iter_mut().zip(present).zip(least.iter().zip(greatest));
                for ((value, present), (&least, &greatest)) in cells {
                    *present &= least <= greatest || least.is_nan() || greatest.is_nan();
                    *value = at_least(at_most(*value, greatest), least);
                }
            }
            Mapping::Replace(times) => values.copy_from_slice(times),
        }
        Ok(values.len())
    }

    fn finish(self: Box<Self>, _: &mut Annotations) -> Result<Operand, Error> {
        Ok(Operand::Vector(self.frame.without_names()?))
    }
}

/// Returns the greater of two numbers, or NaN if either is NaN.
pub(crate) fn at_least(value: f64, least: f64) -> f64 {
    if value.is_nan() || least.is_nan() { f64::NAN } else { value.max(least) }
}

/// Returns the lesser of two numbers, or NaN if either is NaN.
pub(crate) fn at_most(value: f64, greatest: f64) -> f64 {
    if value.is_nan() || greatest.is_nan() { f64::NAN } else { value.min(greatest) }
}

/// Rounds a value to the nearest multiple of `to`. Halves are rounded up.
pub(crate) fn round(value: f64, to: f64) -> f64 {
    let inverse = 1.0 / to;
    (value * inverse + 0.5).floor() / inverse
}
