//! Stores OTLP metrics (decision 0063).
//!
//! ```text
//!                        ┌─ cumulative points, gauges ─▶ samples, as from remote write
//! request ─Translator─▶ ─┤
//!                        └─ delta points ─▶ groups and windows, as from spans
//! ```

mod delta_groups;
mod ingest;
pub(crate) mod request_series;
#[cfg(test)]
mod request_series_test;
pub(crate) mod tenant_metrics;
