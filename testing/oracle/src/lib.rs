//! Computes the span metrics that tests and benchmarks expect, one span at a time.
//!
//! This crate must not depend on the product, so that one mistake cannot be on both sides of a comparison.
//! Tests in Python use `testing/e2e/oracle.py`.

mod delta;
mod series;
mod tally;

pub use delta::{BOUNDS_MS, BUCKETS, Delta};
pub use series::{Series, kind_name, status_name};
pub use tally::{Tally, WINDOW_MS, WindowEnd};
