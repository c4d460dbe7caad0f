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
mod record;
mod renewal;
mod token;

pub use join::Joining;
pub(crate) use join::{CallError, Role, call_any, read_secret};
pub(crate) use node_identity::{NodeIdentity, issue_credentials};
pub(crate) use record::{CA_FILE, IdentityRecord, OPERATOR_KEY_FILE};
pub(crate) use renewal::{follow_cores, renew_as_core, renew_as_edge};
pub(crate) use token::JoinToken;
