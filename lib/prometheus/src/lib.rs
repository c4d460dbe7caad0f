//! The messages of Prometheus's remote write and remote read protocols. No IO.
//!
//! Edges read the labels and floats of a remote write request in place, and take only [`Histogram`]
//! from here.

mod histogram;
mod messages;
pub mod remote_read;
mod write_request;

pub use histogram::Histogram;
pub use messages::SeriesPoints;
pub use write_request::{Version, divide_into_requests, encode_write_request, written_samples};

/// The header with which `tributary ctl import` marks its requests, so that they take no part in
/// the elections of HA pairs, and page no one. Its value is the end of the imported range.
pub const IMPORT_HEADER: &str = "x-tributary-import";
