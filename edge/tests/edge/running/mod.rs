//! Tests of a running edge with a store: flushes, limits, metrics, totals and restarts.

mod behind;
mod clock;
mod full;
mod full_disk;
mod memory;
mod metrics;
mod offsets;
mod otlp_metrics;
mod remote_write;
mod restart;
mod totals;
mod under_load;
mod wide;
