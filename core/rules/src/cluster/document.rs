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
    #[error("it is much larger than the limit alert_bytes allows")]
    TooLarge,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Kind {
    File,
    /// The pause of a lane. Like a file, it is in the cluster metadata.
    Pause,
    Group,
    Backfill,
    /// A tenant's latest backfill for late data, with an empty name in its key, and the latest that
    /// has failed.
    Healing,
    /// How far samples have been sent to a remote write target.
    Target,
    Incident,
    /// How far a tenant's data has been examined for incidents. The name in its key is empty.
    Examination,
    /// The outages of edges that a tenant's rules still have to heal. The name in its key is empty,
    /// except in the copy for paused rules.
    Outages,
    /// What other edges have taken over from dead ones.
    Handovers,
    /// The versions of the rules of a rule group.
    Versions,
    /// The late periods of a tenant that have been healed. The name in its key is empty.
    LateCursor,
    /// When a tenant has last imported samples. The name in its key is empty.
    Import,
}

impl Kind {
    /// The kinds of the documents that an evaluator saves for its tenant.
    pub(crate) const STATES: [Kind; 11] = [
        Kind::Group,
        Kind::Backfill,
        Kind::Healing,
        Kind::Target,
        Kind::Incident,
        Kind::Examination,
        Kind::Outages,
        Kind::Handovers,
        Kind::Versions,
        Kind::LateCursor,
        Kind::Import,
    ];

    pub(crate) fn key(self, tenant: &Tenant, name: &str) -> Key {
        format!("{}{tenant}/{name}", self.prefix()).into()
    }

    /// The key of this kind with the tenant and the name of a key of the `other` kind.
    pub(crate) fn key_in_place_of(self, other: Kind, key: &Key) -> Key {
        format!("{}{}", self.prefix(), &key[other.prefix().len()..]).into()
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
        self.named(documents, tenant).map(|(_, document)| &**document)
    }

    /// The documents of this kind that one tenant has, each with its name.
    pub(crate) fn named<'a>(
        self,
        documents: &'a Documents,
        tenant: &Tenant,
    ) -> impl Iterator<Item = (&'a str, &'a Bytes)> + use<'a> {
        let prefix = self.key(tenant, "");
        let later = documents.range(prefix.clone()..);
        later.map_while(move |(key, document)| Some((key.strip_prefix(&*prefix)?, document)))
    }

    fn prefix(self) -> &'static str {
        match self {
            Kind::File => "file/",
            Kind::Pause => "pause/",
            Kind::Group => "group/",
            Kind::Backfill => "backfill/",
            Kind::Healing => "healing/",
            Kind::Target => "target/",
            Kind::Incident => "incident/",
            Kind::Examination => "examination/",
            Kind::Outages => "outages/",
            Kind::Handovers => "handovers/",
            Kind::Versions => "versions/",
            Kind::LateCursor => "late/",
            Kind::Import => "import/",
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
    unpack_up_to(document, usize::MAX)
}

/// The size of a document after decompression, as its header states it.
pub(crate) fn unpacked_bytes(document: &[u8]) -> usize {
    let bytes = zstd::zstd_safe::get_frame_content_size(document).ok().flatten();
    bytes.map_or(document.len(), |bytes| bytes as usize)
}

/// Decodes a document, unless it has `most` bytes or more after decompression.
pub(crate) fn unpack_up_to<T: Document>(document: &[u8], most: usize) -> Result<T, DocumentError> {
    let mut encoded = Vec::new();
    CONTEXTS.with_borrow_mut(|(_, context)| {
        // The last document may have been damaged.
        context.reset(ResetDirective::SessionOnly).expect("a session can always be reset");
        Decoder::with_context(document, context).take(most as u64).read_to_end(&mut encoded)
    })?;
    if encoded.len() == most {
        return Err(DocumentError::TooLarge);
    }
    Ok(T::from_message(T::Message::decode(&*encoded)?))
}
