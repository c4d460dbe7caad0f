//! The file `IDENTITY` of a data folder: the node's private key, and what its cluster has issued
//! for that key.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};
use tributary_admin_proto::NodeCredentials;
use tributary_disk::Files;
use tributary_tls::pki::{CertificateAuthority, NodeKey};

use crate::error::{CredentialsError, Result};

const FILE: &str = "IDENTITY";
/// The certificate of the cluster's CA, for clients and for `tributary ctl`.
pub const CA_FILE: &str = "ca.pem";
/// The file with the operator's API key, for `tributary ctl` on the machine of a core.
pub const OPERATOR_KEY_FILE: &str = "operator.key";

#[derive(Clone, Serialize, Deserialize)]
pub struct IdentityRecord {
    /// The private key as PEM. It is saved before the node joins, so that a crash does not waste
    /// the token.
    pub key: String,
    pub credentials: Option<NodeCredentials>,
    /// Whether the node has created the CA, and still has to bootstrap its cluster and create the
    /// first operator key.
    pub is_bootstrapping: bool,
    /// The CAs that this core has proposed as the next one. Any of them may yet be committed.
    pub proposed_cas: Vec<CertificateAuthority>,
    /// The hashes of the CAs that this core has had before.
    pub earlier_cas: BTreeSet<String>,
}

impl IdentityRecord {
    pub fn generate() -> Self {
        IdentityRecord {
            key: NodeKey::generate().pem(),
            credentials: None,
            is_bootstrapping: false,
            proposed_cas: Vec::new(),
            earlier_cas: BTreeSet::new(),
        }
    }

    pub async fn load(files: &dyn Files) -> Result<Option<Self>> {
        files.read(FILE).await?.map(|stored| Self::parse(&stored)).transpose()
    }

    /// Reads the private key and the credentials of the registered node that may be running in a
    /// data folder.
    pub fn read(folder: &std::path::Path) -> Result<(NodeKey, NodeCredentials)> {
        let path = folder.join(FILE);
        let stored =
            std::fs::read(&path).map_err(|error| CredentialsError::Unreadable(path, error))?;
        let record = Self::parse(&stored)?;
        Ok((
            NodeKey::from_pem(&record.key)?,
            record.credentials.ok_or(CredentialsError::NotJoined)?,
        ))
    }

    pub async fn save(&self, files: &dyn Files) -> Result<()> {
        Ok(files
            .replace(FILE, serde_json::to_vec_pretty(self).expect("text can be encoded").into())
            .await?)
    }

    fn parse(stored: &[u8]) -> Result<Self> {
        // The error of the parser could quote the key.
        serde_json::from_slice(stored).map_err(|_| CredentialsError::Damaged)
    }
}
