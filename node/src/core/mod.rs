//! A core: it stores the counts of edges, serves queries, and receives spans through an edge of its
//! own.
//!
//! ```text
//!  edges, other cores ─▶ link, 7443 ─┐
//!  4317, 4318 ─▶ receivers ─▶ edge ──┼─▶ store ◀─ query engine ◀─ API and web UI on 9090 and 8428
//!  demo ─▶ receivers ─▶ two edges ───┤
//!  prober ─ up, own metrics ─▶ edge ─┘
//!  a Prometheus ◀─ span metrics of the local edges on 8889
//! ```
//!
//! The crate `core` runs the core itself, and this module connects it to the configuration and the
//! ports. `tributary core` and `tributary dev` differ only in their lists of roles.

mod audit;
mod banner;
mod commands;
mod free_space;
mod link;
pub(crate) mod local_copy;
mod local_edges;
mod query_api;
mod roles;
mod rules;
mod running;
mod servers;
mod sign_in;

#[cfg(test)]
mod drain_test;
#[cfg(test)]
mod memory_test;
#[cfg(test)]
mod metrics_test;
#[cfg(test)]
mod routes_test;

pub use commands::run;
pub use roles::{CORE, DEV, Profile};
