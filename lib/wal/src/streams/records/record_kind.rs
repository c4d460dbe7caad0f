//! The kinds of records in a log of streams, with the byte that each begins with.

/// The kind of a record, as it is stored. The number of a removed kind is never used again.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub(crate) enum RecordKind {
    Data = 1,
    Copied = 2,
    Truncate = 3,
    Purge = 4,
    Metadata = 5,
    Drop = 6,
    Table = 7,
    BatchEnd = 8,
}

impl RecordKind {
    pub(crate) fn parse(byte: u8) -> Option<Self> {
        use RecordKind::{BatchEnd, Copied, Data, Drop, Metadata, Purge, Table, Truncate};
        let kinds = [Data, Copied, Truncate, Purge, Metadata, Drop, Table, BatchEnd];
        kinds.into_iter().find(|kind| *kind as u8 == byte)
    }
}
