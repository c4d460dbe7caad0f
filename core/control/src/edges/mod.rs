//! The edges of the cluster, as a core knows and serves them.
//!
//! - `service` answers their requests, and `redirects` sends them away from a slow core.
//! - `row_filter` confines their batches to their scopes, and `throttle` limits their rates.
//! - `registry` lists, removes and expires edges.
//! - `sources` stores the feeds and watermarks of their Kafka sources.
//! - `relay` passes the decisions of tail sampling from edge to edge.

mod accounts;
pub(crate) mod duplicates;
mod redirects;
mod registry;
pub(crate) mod relay;
mod row_filter;
mod service;
mod sources;
mod throttle;

pub(crate) use accounts::EdgeAccounts;
pub use duplicates::DuplicateFinder;
pub(crate) use redirects::Redirects;
pub use registry::EdgeRegistry;
pub use relay::RelayService;
pub(crate) use row_filter::check_ids;
pub(crate) use service::{EdgeService, is_removed};
pub use sources::source_changes;
