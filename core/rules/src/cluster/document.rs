//! The documents in the cluster metadata: JSON, compressed and in Base64, under keys that begin with a kind and a tenant.

use std::sync::Arc;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde::Serialize;
use serde::de::DeserializeOwned;
use tributary_model::Tenant;
use tributary_raft::Documents;

pub(crate) type Key = Arc<str>;

#[derive(Clone, Copy)]
pub(crate) enum Kind {
    File,
    Group,
    Backfill,
}

impl Kind {
    pub(crate) fn key(self, tenant: &Tenant, name: &str) -> Key {
        format!("{}{tenant}/{name}", self.prefix()).into()
    }

    /// The documents of this kind, each with its tenant and its name.
    pub(crate) fn all(self, documents: &Documents) -> impl Iterator<Item = (Tenant, &str, &str)> {
        documents.iter().filter_map(move |(key, document)| {
            let (tenant, name) = key.strip_prefix(self.prefix())?.split_once('/')?;
            Some((Tenant::new(tenant).ok()?, name, &**document))
        })
    }

    fn prefix(self) -> &'static str {
        match self {
            Kind::File => "file/",
            Kind::Group => "group/",
            Kind::Backfill => "backfill/",
        }
    }
}

pub(crate) fn pack(content: &impl Serialize) -> Arc<str> {
    let json = serde_json::to_vec(content).expect("text and numbers can be encoded");
    STANDARD.encode(zstd::bulk::compress(&json, 1).expect("there is memory")).into()
}

/// Fails if the document is of another release, which this one cannot read.
pub(crate) fn unpack<T: DeserializeOwned>(document: &str) -> Result<T, String> {
    let compressed = STANDARD.decode(document).map_err(|error| error.to_string())?;
    let json = zstd::decode_all(&compressed[..]).map_err(|error| error.to_string())?;
    serde_json::from_slice(&json).map_err(|error| error.to_string())
}
