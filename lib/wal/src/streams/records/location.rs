//! The location of a live record in the segment files.

use crate::record::HEAD_BYTES;
use crate::streams::Position;

/// The location of a record. There is one in memory for each live record, so it has to be small.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct RecordLocation {
    pub(crate) position: Position,
    /// The offset in the segment file.
    pub(crate) at: u32,
    /// The size of the payload in bytes.
    len: u32,
}

impl RecordLocation {
    /// Marks a record that is lost.
    pub(crate) const LOST: RecordLocation =
        RecordLocation { position: Position(u64::MAX), at: 0, len: 0 };

    pub(crate) fn new(position: Position, at: u64, len: usize) -> Self {
        let at = u32::try_from(at).expect("a segment is shorter than 4 GiB");
        let len = u32::try_from(len).expect("a record is shorter than a segment");
        RecordLocation { position, at, len }
    }

    pub(crate) fn is_lost(self) -> bool {
        self == RecordLocation::LOST
    }

    /// The size on disk in bytes.
    pub(crate) fn size(self) -> u64 {
        HEAD_BYTES as u64 + u64::from(self.len)
    }

    pub(crate) fn end(self) -> u64 {
        u64::from(self.at) + self.size()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_live_record_costs_sixteen_bytes() {
        assert_eq!(size_of::<RecordLocation>(), 16);
    }
}
