//! The operators and functions on native histograms. Vectors that have only floats do not get here.

pub(super) mod binary;
pub(super) mod estimates;
pub(super) mod histogram_functions;
pub(super) mod ranges;
pub(super) mod sum;
mod trim;
