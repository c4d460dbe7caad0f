//! Computes the span metrics that tests and benchmarks expect, one span at a time.
//!
//! This crate must not depend on the product, so that one mistake cannot be on both sides of a
//! comparison. Tests in Python use `testing/harness/oracle.py`.

mod counter;
mod delta;
mod series;
mod tally;
mod timeline;

pub use counter::{Counter, Covered, quantile_bounds_ns};
pub use delta::{BOUNDS_MS, BUCKETS, Delta};
pub use series::{Series, kind_name, status_name};
pub use tally::{Tally, WINDOW_MS, WindowEnd};
pub use timeline::{MAX_HOLD_MS, Timeline};

/// The number of cases that a slow randomised test runs: `usual` times the variable `TEST_SCALE`,
/// which `.ci/full` sets.
pub fn cases(usual: u32) -> u32 {
    let scale =
        std::env::var("TEST_SCALE").map(|scale| scale.parse().expect("TEST_SCALE is a number"));
    usual * scale.unwrap_or(1)
}
