//! Delivers the workloads of `tributary_traffic`, cheaply enough to run beside the process that a
//! benchmark measures.
//!
//! - [`load`] sends spans over loopback and counts what was acknowledged.
//! - [`recording`] has the same spans as OpenTelemetry's own libraries encode them.
//! - [`company`] sends or writes the traffic of a company.
//! - [`cpu`] measures CPU time, and [`folder`] disk usage.
//!
//! This library uses none of the code under test, so that a bug cannot be in both.

pub mod company;
pub mod cpu;
pub mod folder;
pub mod load;
pub mod recording;
