//! Generated traffic of a small web shop: ten services that call each other, with a few errors, and one incident.
//!
//! - `shop`: generates the spans of one visit. The same seed gives the same spans.
//! - [`Traffic`]: sends visits to an edge at a constant rate, over OTLP like any other client.

mod shop;
mod traffic;

pub use traffic::Traffic;

/// The attribute with the version of a service.
pub const VERSION: &str = "service.version";
/// The regions in which the shop runs, with one edge each.
pub const REGIONS: [&str; 2] = ["eu-west-1", "us-east-1"];
