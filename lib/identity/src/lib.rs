//! A node's identity: its private key, its certificates, and how it gets and renews them.
//!
//! ```text
//! core --init ───────────── creates the CA and an operator key
//! core or edge --join ───── token, public key ──▶ admin port of a core ──▶ name, certificates, addresses of the cores
//! ```
//!
//! A core has the CA's private key, and issues its own certificates. An edge asks a core for new
//! ones, with its own private key as proof.

mod error;
mod identity_record;
mod join;
mod node_identity;
mod registrar;
mod renewal;
mod token;

pub use error::CredentialsError;
pub use identity_record::{CA_FILE, IdentityRecord, OPERATOR_KEY_FILE};
pub use join::{JoinOptions, bootstrap, is_registered, join};
pub use node_identity::{IdentityOptions, NodeIdentity, issue_credentials};
pub use registrar::{CallError, Registrar, is_on_loopback};
pub use renewal::{follow_cores, renew_as_core, renew_as_edge};
pub use token::{JoinToken, Role};

/// The declarations of this crate's metrics.
pub const METRICS: &[&[tributary_runtime::MetricSpec]] = &[node_identity::SPECS];
