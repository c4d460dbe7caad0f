//! The field `tls` of a server that a node connects to.

use serde::{Deserialize, Serialize};

/// The paths of the PEM files for a connection to a server outside the cluster.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(default, deny_unknown_fields)]
pub struct ClientTls {
    /// The CA certificates to trust, instead of those of the system.
    pub ca_file: String,
    /// A client certificate.
    pub cert_file: String,
    /// The private key of the client certificate.
    pub key_file: String,
}
