//! An entry with the destinations for which it was accepted.
//!
//! ```text
//! format 1 · length of the names · for each destination: length · name · the entry
//! ```

use bytes::Bytes;
use tributary_model::codec::{Reader, Writer};

use crate::entry::Entry;

const FORMAT: u8 = 2;

/// A queue entry with the destinations that are to get it. They are chosen once, when the request
/// arrives, so a change of the configuration does not redirect a backlog.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct AddressedEntry {
    pub(crate) recipients: Recipients,
    pub(crate) entry: Entry,
}

/// The encoded names of an entry's destinations. The bytes are a copy, so they do not keep the
/// entry's record in memory.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Recipients(Bytes);

impl AddressedEntry {
    /// Encodes the record as a head and a body, which the log joins when it writes them.
    pub(crate) fn encode(&self) -> [Bytes; 2] {
        let [head, body] = self.entry.encode();
        let mut w = Writer::onto(Vec::with_capacity(4 + self.recipients.0.len() + head.len()));
        w.u8(FORMAT);
        w.bytes(&self.recipients.0);
        w.raw(&head);
        [w.into_bytes().into(), body]
    }

    /// Decodes a record of the queue. Returns `None` if it has another format.
    pub(crate) fn decode(record: Bytes) -> Option<Self> {
        let mut r = Reader::new(&record);
        let [FORMAT] = r.fixed().ok()? else { return None };
        let recipients = Recipients(Bytes::copy_from_slice(r.bytes().ok()?));
        let entry = Entry::decode(record.slice(record.len() - r.left()..))?;
        Some(AddressedEntry { recipients, entry })
    }
}

impl Recipients {
    pub(crate) fn new<'a>(names: impl IntoIterator<Item = &'a str>) -> Self {
        let mut w = Writer::new();
        for name in names {
            w.str(name);
        }
        Recipients(w.into_bytes().into())
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn names(&self) -> impl Iterator<Item = &str> {
        let mut r = Reader::new(&self.0);
        std::iter::from_fn(move || r.str().ok())
    }

    pub(crate) fn contains(&self, destination: &str) -> bool {
        self.names().any(|name| name == destination)
    }
}
