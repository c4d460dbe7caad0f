//! Generated traffic for tests and benchmarks.
//!
//! [`otlp`] and [`protobuf`] build single messages, and [`Rng`] draws numbers. The workloads are:
//!
//! - [`spans`]: trace requests like those of HTTP services, which can be sent at a high rate.
//! - [`company`]: the spans of many services that are deployed daily, for any period.
//! - [`series`]: span metrics and machines' metrics, as a store gets them.
//! - [`corner_cases`]: spans at the boundaries of buckets and windows, and late ones.
//!
//! The same seed and times always give the same traffic: nothing here reads a clock or the system's
//! randomness. This crate must not depend on the product, so that one mistake cannot be on both
//! sides of a comparison.

pub mod company;
pub mod corner_cases;
pub mod otlp;
pub mod protobuf;
mod rng;
pub mod series;
pub mod spans;

pub use rng::Rng;
