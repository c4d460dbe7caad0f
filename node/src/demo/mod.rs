//! Generated traffic of a small web shop: eleven services that call each other, with a few errors,
//! and one incident. Two services share a database, one calls language models, and one is sampled.
//! The incident spreads from `payment` to `checkout` and `frontend`.
//!
//! - `shop`: generates the spans of one visit. The same seed gives the same spans.
//! - [`Traffic`]: sends visits to an edge at a constant rate, over OTLP like any other client.

mod shop;
mod traffic;

pub use traffic::Traffic;
pub(crate) use traffic::seed_for;
use tributary_model::{ModelPrice, PriceList};

/// The regions in which the shop runs, with one edge each.
pub const REGIONS: [&str; 2] = ["eu-west-1", "us-east-1"];

/// The prices of the shop's models.
pub(crate) fn prices() -> PriceList {
    let price = |model: &str, input, cache_read, output| ModelPrice {
        model: model.into(),
        input,
        cache_read: Some(cache_read),
        output: Some(output),
        ..ModelPrice::default()
    };
    PriceList([price("large-model", 3.0, 0.3, 15.0), price("small-model", 0.2, 0.02, 0.8)].into())
}
