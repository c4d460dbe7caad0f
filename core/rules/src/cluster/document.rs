//! The documents that Raft replicates for the rules: compressed JSON, under keys that begin with a kind and a tenant.

use std::sync::Arc;

use bytes::Bytes;
use serde::Serialize;
use serde::de::DeserializeOwned;
use tributary_metadata::Documents;
use tributary_model::Tenant;

pub(crate) type Key = Arc<str>;

#[derive(Clone, Copy)]
pub(crate) enum Kind {
    File,
    Group,
    Backfill,
    /// The position of a target of remote write.
    Target,
}

impl Kind {
    pub(crate) fn key(self, tenant: &Tenant, name: &str) -> Key {
        format!("{}{tenant}/{name}", self.prefix()).into()
    }

    /// The documents of this kind, each with its tenant and its name.
    pub(crate) fn all(self, documents: &Documents) -> impl Iterator<Item = (Tenant, &str, &[u8])> {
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
            Kind::Target => "target/",
        }
    }
}

pub(crate) fn pack(content: &impl Serialize) -> Bytes {
    let json = serde_json::to_vec(content).expect("text and numbers can be encoded");
    zstd::bulk::compress(&json, 1).expect("there is memory").into()
}

/// Fails if the document is of another release, which this one cannot read.
pub(crate) fn unpack<T: DeserializeOwned>(document: &[u8]) -> Result<T, String> {
    let json = zstd::decode_all(document).map_err(|error| error.to_string())?;
    serde_json::from_slice(&json).map_err(|error| error.to_string())
}
