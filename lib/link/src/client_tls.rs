//! The field `tls` of a server that a node connects to.

use serde::{Deserialize, Serialize};

/// The paths of the PEM files for a connection to a server outside the cluster.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct ClientTls {
    /// The CA certificates to trust, instead of those of the system.
    pub ca_file: String,
    pub cert_file: String,
    pub key_file: String,
}
