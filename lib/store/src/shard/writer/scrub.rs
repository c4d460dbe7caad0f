//! Reads all rows of a shard, a page at a time, and verifies their checksums: those of the database
//! and those of the values.

use tracing::debug;

use super::Writer;
use crate::family::{ARCHIVE, after_key, check_envelope};
use crate::shard::model::error::ShardError;
use crate::shard::model::scrub_page::{ScrubCursor, ScrubPage};

/// The number of rows whose checksums one step of scrubbing verifies.
const PAGE_ROWS: usize = 64;

impl Writer {
    /// Verifies the checksums of one page of rows in a column family. The shard's log is scrubbed
    /// elsewhere.
    pub(crate) async fn scrub(&mut self, cursor: ScrubCursor) -> Result<ScrubPage, ShardError> {
        let ScrubCursor { family, from } = cursor;
        let snapshot = self.database.snapshot();
        let rows = snapshot.page(family, (from, vec![0xff]), PAGE_ROWS).await?;
        for (_, value) in &rows {
            check_envelope(value)?;
        }
        // By now the scrub has opened all files, which few queries need.
        if rows.is_empty()
            && family == ARCHIVE
            && let Err(error) = self.database.close_idle_files().await
        {
            debug!(%error, "RocksDB could not record a change of its options");
        }
        let next = match rows.last() {
            Some((last, _)) => Some(ScrubCursor { family, from: after_key(last) }),
            None => Some(ScrubCursor { family: family + 1, from: Vec::new() }),
        };
        Ok(ScrubPage { rows: rows.len() as u64, next })
    }
}
