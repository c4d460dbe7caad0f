//! The edges of the cluster, as a core knows and serves them.
//!
//! - `service` answers their requests, and `redirects` sends them away from a slow core.
//! - `registry` lists, removes and expires edges.
//! - `relay` passes the decisions of tail sampling from edge to edge.

pub(crate) mod duplicates;
mod redirects;
mod registry;
pub(crate) mod relay;
mod service;

pub use duplicates::DuplicateFinder;
pub(crate) use redirects::Redirects;
pub use registry::EdgeRegistry;
pub use relay::RelayService;
pub(crate) use service::EdgeService;
