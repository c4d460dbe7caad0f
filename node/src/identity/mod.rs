//! A node's identity: its private key, its certificates, and how it gets and renews them.
//!
//! ```text
//! core --init ───────────── creates the CA and an operator key
//! core or edge --join ───── token, public key ──▶ admin port of a core ──▶ name, certificates, addresses of the cores
//! ```
//!
//! A core has the CA's private key, and issues its own certificates. An edge asks a core for new ones, with its own private key as proof.

mod join;
mod node_identity;
mod renewal;

pub use join::Joining;
pub(crate) use join::{CallError, call_any};
pub(crate) use node_identity::{NodeIdentity, issue_credentials};
pub(crate) use renewal::{follow_cores, renew_as_core, renew_as_edge};
