//! What the benchmarks share: spans like those of real services, what is counted of them, and a sender that is
//! cheap enough to run beside what it measures.
//!
//! - [`spans`] generates OTLP trace requests, with the counts that are expected of them.
//! - [`load`] sends them over loopback and counts what was acknowledged.
//! - [`series`] generates span metrics for stores, with the answers that are expected of them.
//! - [`cpu`] measures CPU time, and [`folder`] disk usage.
//!
//! Nothing here uses the code under test: a mistake in it cannot hide in both.

pub mod cpu;
pub mod folder;
pub mod load;
pub mod rng;
pub mod series;
pub mod spans;
