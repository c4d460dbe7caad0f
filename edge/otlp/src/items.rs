//! Counts the items of a request: its spans, data points, log records or profiles.
//!
//! The request is scanned without building it in memory, so a request of many tiny parts costs no
//! memory. Only the levels above the items are parsed: an error inside an item is not found.

use tributary_model::Signal;

use crate::fields::{fields, values};
use crate::wire::{BrokenWire, each_message};

/// The fields of a metric that have data points: gauge, sum, histogram, exponential histogram and
/// summary.
const METRIC_DATA: [u32; 5] = [5, 7, 9, 10, 11];

/// The requests of all signals have the same field numbers down to their spans, metrics, log
/// records or profiles.
pub fn count_items(signal: Signal, request: &[u8]) -> Result<u64, String> {
    let mut items = 0;
    let counted = each_message::<BrokenWire>(request, 1, |resource_block| {
        each_message(resource_block, 2, |scope_block| {
            each_message(scope_block, 2, |item| {
                items += if signal == Signal::Metrics { data_points(item) } else { 1 };
                Ok(())
            })
        })
    });
    counted.map_err(|error| format!("not an OTLP {} request: {error}", signal.name()))?;
    Ok(items)
}

/// Counts up to the first error, since a broken metric does not make its request invalid.
fn data_points(metric: &[u8]) -> u64 {
    let data = fields(metric).flatten().filter(|field| METRIC_DATA.iter().any(|it| field.is(*it)));
    data.map(|field| values(field.value, 1).count() as u64).sum()
}

#[cfg(test)]
#[path = "items_test.rs"]
mod tests;
