//! Generated traffic for tests and benchmarks.
//!
//! The same seed and times always give the same traffic: nothing here reads a clock or the system's
//! randomness. This crate must not depend on the product, so that one mistake cannot be on both
//! sides of a comparison.

pub mod company;
mod rng;
pub mod series;
pub mod spans;

pub use rng::Rng;
