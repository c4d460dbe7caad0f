//! The parts of the `tributary` binary. They connect the edge, the store and the query engine to
//! ports and signals.
//!
//! - [`core`]: the commands `core` and `dev`. [`edge`]: an edge that sends its counts to a core.
//! - [`process`]: the ports, signals, data folder and stages of shutdown of both.
//! - [`local`]: commands that concern the node on this machine, for health checks and for
//!   `install.sh`.
//! - `admin`: the admin port, which `tributary ctl` calls. [`web`]: the web UI at `/`.
//! - `options`: turns the configuration into the options of each part. [`logs`]: the log on
//!   standard error.
//! - `backup`: opens buckets. [`restore`]: creates a data folder from a backup.
//! - `inputs`: starts the receivers of an edge, with `forwarding` and the sources of [`kafka`].
//! - [`scrape`]: the span metrics as an endpoint that Prometheus can scrape.
//! - [`health`], [`self_metrics`], [`probe`]: the node's own health and metrics.
//! - [`demo`]: generated traffic of a small web shop.

mod admin;
mod backup;
pub mod core;
pub mod demo;
pub mod edge;
mod forwarding;
pub mod health;
mod inputs;
pub mod kafka;
mod kubernetes;
pub mod local;
pub mod logs;
mod options;
pub mod probe;
pub mod process;
mod remote_write;
pub mod restore;
mod rules;
pub mod scrape;
pub mod self_metrics;
pub mod web;

/// The declarations of this crate's metrics.
pub const METRICS: &[&[tributary_runtime::MetricSpec]] = &[
    core::local_copy::SPECS,
    probe::ProbeMetrics::SPECS,
    process::disk_space::SPECS,
    process::running::SPECS,
    scrape::ScrapeMetrics::SPECS,
    self_metrics::SPECS,
    self_metrics::memory::SPECS,
    self_metrics::process::SPECS,
];
