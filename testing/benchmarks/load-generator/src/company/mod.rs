//! The traffic of a company, in the forms in which stores take it: OTLP requests for an edge,
//! cumulative counters for VictoriaMetrics, and rows for ClickHouse.

mod counters;
mod rows;
mod sender;

pub use counters::{Metric, write_counters};
pub use rows::write_rows;
pub use sender::{SendOptions, send};
