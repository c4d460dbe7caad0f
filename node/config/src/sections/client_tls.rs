//! The field `tls` of a server that a node connects to.

use serde::{Deserialize, Serialize};

use crate::checks::Checks;

/// Files in PEM.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct ClientTls {
    /// The CA certificates to trust, instead of those of the system.
    pub ca_file: String,
    pub certificate_file: String,
    pub key_file: String,
}

impl ClientTls {
    pub(crate) fn check(&self, checks: &mut Checks) {
        if self.certificate_file.is_empty() != self.key_file.is_empty() {
            checks.invalid(
                "tls",
                "only one of them",
                "both certificate_file and key_file, or neither",
            );
        }
    }
}
