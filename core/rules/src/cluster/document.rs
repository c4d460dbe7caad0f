//! The documents that Raft replicates for the rules: compressed protobuf messages, under keys that
//! begin with a kind and a tenant.

use std::cell::RefCell;
use std::io;
use std::io::Read;
use std::sync::Arc;

use bytes::Bytes;
use prost::Message;
use thiserror::Error;
use tributary_metadata::Documents;
use tributary_model::Tenant;
use zstd::Decoder;
use zstd::bulk::Compressor;
use zstd::zstd_safe::{DCtx, ResetDirective};

pub(crate) type Key = Arc<str>;

/// A value that is stored as a protobuf message of `proto/documents.proto`, or of the crate
/// `tributary-incidents`.
pub(crate) trait Document {
    type Message: Message + Default;

    fn to_message(&self) -> Self::Message;

    fn from_message(message: Self::Message) -> Self;
}

/// A document is damaged, or is of another release that this one cannot read.
#[derive(Debug, Error)]
pub(crate) enum DocumentError {
    #[error(transparent)]
    Decompression(#[from] io::Error),
    #[error(transparent)]
    Decoding(#[from] prost::DecodeError),
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Kind {
    File,
    Group,
    Backfill,
    /// A tenant's latest backfill for late edges. The name in its key is empty.
    Healing,
    /// How far samples have been sent to a remote write target.
    Target,
    Incident,
    /// How far a tenant's data has been examined for incidents. The name in its key is empty.
    Examination,
}

impl Kind {
    pub(crate) fn key(self, tenant: &Tenant, name: &str) -> Key {
        format!("{}{tenant}/{name}", self.prefix()).into()
    }

    /// The documents of this kind, each with its tenant and its name.
    pub(crate) fn all(self, documents: &Documents) -> impl Iterator<Item = (Tenant, &str, &Bytes)> {
        let prefix = self.prefix();
        let own = documents
            .range(Key::from(prefix)..)
            .take_while(move |(key, _)| key.starts_with(prefix));
        own.filter_map(move |(key, document)| {
            let (tenant, name) = key.strip_prefix(prefix)?.split_once('/')?;
            Some((Tenant::new(tenant).ok()?, name, document))
        })
    }

    /// The documents of this kind that one tenant has.
    pub(crate) fn for_tenant<'a>(
        self,
        documents: &'a Documents,
        tenant: &Tenant,
    ) -> impl Iterator<Item = &'a [u8]> {
        let prefix = self.key(tenant, "");
        let own =
            documents.range(prefix.clone()..).take_while(move |(key, _)| key.starts_with(&*prefix));
        own.map(|(_, document)| &**document)
    }

    fn prefix(self) -> &'static str {
        match self {
            Kind::File => "file/",
            Kind::Group => "group/",
            Kind::Backfill => "backfill/",
            Kind::Healing => "healing/",
            Kind::Target => "target/",
            Kind::Incident => "incident/",
            Kind::Examination => "examination/",
        }
    }
}

thread_local! {
    /// The thread's zstd contexts. They are reused, since creating one takes longer than
    /// compressing a small document.
    static CONTEXTS: RefCell<(Compressor<'static>, DCtx<'static>)> =
        RefCell::new((Compressor::new(1).expect("there is memory"), DCtx::create()));
}

pub(crate) fn pack(content: &impl Document) -> Bytes {
    let encoded = content.to_message().encode_to_vec();
    let packed = CONTEXTS.with_borrow_mut(|(context, _)| context.compress(&encoded));
    packed.expect("there is memory").into()
}

pub(crate) fn unpack<T: Document>(document: &[u8]) -> Result<T, DocumentError> {
    let mut encoded = Vec::new();
    CONTEXTS.with_borrow_mut(|(_, context)| {
        // The last document may have been damaged.
        context.reset(ResetDirective::SessionOnly).expect("a session can always be reset");
        Decoder::with_context(document, context).read_to_end(&mut encoded)
    })?;
    Ok(T::from_message(T::Message::decode(&*encoded)?))
}
