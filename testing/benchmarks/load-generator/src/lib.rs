//! The parts that the benchmarks share: spans like those of real services, their expected counts,
//! and a sender that is cheap enough to run beside the process that it measures.
//!
//! - [`spans`] generates OTLP trace requests, with the counts that are expected of them.
//! - [`load`] sends them over loopback and counts what was acknowledged.
//! - [`series`] generates span metrics for stores, with the results that are expected of them.
//! - [`company`] generates the traffic of a company with many services, for any period.
//! - [`cpu`] measures CPU time, and [`folder`] disk usage.
//!
//! This library uses none of the code under test, so that a bug cannot be in both.

pub mod company;
pub mod cpu;
pub mod folder;
pub mod load;
pub mod rng;
pub mod series;
pub mod spans;
