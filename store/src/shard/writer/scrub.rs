//! Reads all rows of a shard, a page at a time, and verifies their checksums: those of the database and those of the
//! values.

use tributary_journal::disk::FamilyId;

use super::Writer;
use crate::family::{self, after_key, check};
use crate::shard::error::ShardError;

/// The position at which the next page begins.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Cursor {
    pub(crate) family: FamilyId,
    pub(crate) from: Vec<u8>,
}

impl Default for Cursor {
    fn default() -> Self {
        Cursor { family: family::COMMIT, from: Vec::new() }
    }
}

/// The result of scrubbing one page.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Page {
    /// Number of rows that were read.
    pub(crate) rows: u64,
    /// `None`: the whole shard has been read. Its log comes last.
    pub(crate) next: Option<Cursor>,
}

/// Stands for the shard's log, as if it were one more family.
const LOG: FamilyId = family::NAMES.len();

impl Cursor {
    pub(crate) fn is_of_log(&self) -> bool {
        self.family >= LOG
    }
}

/// Number of rows in a page.
const PAGE_ROWS: usize = 256;

impl Writer {
    /// Checks one page of a family. The log is read elsewhere.
    pub(crate) async fn scrub(&mut self, cursor: Cursor) -> Result<Page, ShardError> {
        let Cursor { family, from } = cursor;
        let snapshot = self.database.snapshot();
        let rows = snapshot.page(family, (from, vec![0xff]), PAGE_ROWS).await?;
        for (key, value) in &rows {
            check(family, key, value)?;
        }
        let next = match rows.last() {
            Some((last, _)) => Some(Cursor { family, from: after_key(last) }),
            None => Some(Cursor { family: family + 1, from: Vec::new() }),
        };
        Ok(Page { rows: rows.len() as u64, next })
    }
}
