//! The damage that a log of streams reports.

use std::fmt;

use super::{Index, MetadataKey, StreamId};

/// The result of recovering the log when it is opened.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Recovered {
    /// The recovery result of the underlying segment log. Its indexes are positions in the log, not
    /// indexes in a stream.
    pub log: crate::Recovered,
    /// The losses of the streams. Each is reported until the stream truncates or purges the lost
    /// records, or writes the lost metadata again. Lost records that no stream needs any more are
    /// left out.
    pub damaged: Vec<Damage>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Damage {
    /// Lost records, from `from` (included) to `to` (excluded). Reading one of them is an error.
    /// Their neighbours can be read.
    Records { stream: StreamId, from: Index, to: Index },
    /// A lost metadata value. Reading it is an error. An earlier value is not returned instead,
    /// because it may be an outdated vote.
    Metadata { stream: StreamId, key: MetadataKey },
    /// Lost records of which nothing is known but their number. The last operations of any stream
    /// may be undone, and whole streams may be missing. This is reported at every start from then
    /// on.
    AnyStream { records: u64 },
}

impl Damage {
    /// The stream that is damaged; `None` if it may be any.
    pub fn stream(&self) -> Option<StreamId> {
        match self {
            Damage::Records { stream, .. } | Damage::Metadata { stream, .. } => Some(*stream),
            Damage::AnyStream { .. } => None,
        }
    }
}

impl fmt::Display for Damage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Damage::Records { stream, from, to } => {
                write!(f, "stream {stream}: {} records from {from} on are lost", to.0 - from.0)
            }
            Damage::Metadata { stream, key } => {
                write!(f, "stream {stream}: metadata {key} is lost")
            }
            Damage::AnyStream { records } => write!(
                f,
                "{records} records of unknown streams are lost: the last operations of any stream \
                 may be undone"
            ),
        }
    }
}
