//! A core: it stores the counts of edges, answers queries, and receives spans through an edge of its own.
//!
//! ```text
//!  edges, other cores ─▶ link, 7443 ─┐
//!  4317, 4318 ─▶ receivers ─▶ edge ──┼─▶ store ◀─ query engine ◀─ API and web UI on 9090 and 8428
//!  demo ─▶ receivers ─▶ two edges ───┤
//!  prober ─ up, own metrics ─▶ edge ─┘
//!  a Prometheus ◀─ span metrics of the local edges on 8889
//! ```
//!
//! Two commands run a core. [`run`] is `tributary core`. [`run_dev`] is `tributary dev`: a cluster of one core for a
//! laptop, which has no link and therefore needs no certificates.

mod banner;
mod commands;
mod free_space;
mod link;
mod local_edges;
mod rules;
mod running;
mod servers;

#[cfg(test)]
mod drain_test;
#[cfg(test)]
mod metrics_test;
#[cfg(test)]
mod routes_test;

pub use commands::{run, run_dev};
