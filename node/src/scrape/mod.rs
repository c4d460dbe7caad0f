//! The span metrics as an endpoint that another Prometheus can scrape: `/metrics` on port 8889, in
//! Prometheus's text format 0.0.4 or as OpenMetrics 1.0. The series have the same names as in the
//! API.
//!
//! ```text
//! edges ─ totals of some groups at a time ─▶ GroupWalk ─▶ MetricsPage ─ 64 KiB of text at a time ─▶ (gzip) ─▶ client
//! ```
//!
//! - Both formats require that all samples of a family are together, so the groups are read once
//!   for each family. The response is written while the client reads it, so memory use does not
//!   depend on the number of groups.
//! - All samples of a group's histogram are from the same moment. The counter may be from another
//!   moment.
//! - Values count from the windows that are open at the process's first scrape, so a restart is a
//!   counter reset. A group without spans for long is removed, and begins at zero if it returns.
//!   Counters in the API on port 9090 do not reset.
//! - The response includes all edges of the node. A group that several edges have is one series
//!   with their sum.
//! - `le` has the same text in both formats and in the API, so that series have the same labels
//!   everywhere.
//!
//! The response has the data of one tenant. It has no exemplars and no created timestamps.

mod accept;
mod buckets;
mod edges;
mod family;
mod format;
mod gzip;
mod metrics;
mod page;
mod router;
mod walk;

#[cfg(test)]
mod scrape_test;

pub use edges::Edges;
pub use metrics::ScrapeMetrics;
pub use router::{Options, Scrape, routes};
