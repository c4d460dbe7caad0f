//! The pages in which a shard is checked for damage.

use tributary_disk::ColumnFamilyId;

use crate::family;

/// The scrubber's position in a shard: the column family and the key at which the next page of rows
/// begins.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ScrubCursor {
    pub(crate) family: ColumnFamilyId,
    pub(crate) from: Vec<u8>,
}

impl Default for ScrubCursor {
    fn default() -> Self {
        ScrubCursor { family: family::COMMIT, from: Vec::new() }
    }
}

/// The column family id that stands for the shard's log in a cursor, as if the log were one more
/// family.
const LOG: ColumnFamilyId = family::NAMES.len();

impl ScrubCursor {
    pub(crate) fn is_in_log(&self) -> bool {
        self.family >= LOG
    }
}

/// The result of scrubbing one page.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct ScrubPage {
    /// Number of rows that were read.
    pub(crate) rows: u64,
    /// Where the next page begins. `None` once the whole shard has been read, including its log,
    /// which comes last.
    pub(crate) next: Option<ScrubCursor>,
}
