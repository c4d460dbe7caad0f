//! Garbage collection: deletes the rows that belong to no run any more, and frees their disk space.
//!
//! RocksDB deletes a range with a tombstone, and merges all files that the tombstone's file
//! overlaps. In the archive, each tombstone therefore gets a file of its own. Until then, a row in
//! the family `commit` remembers the garbage. The files of the run are removed as a whole once no
//! query reads them.

use std::time::Duration;

use tokio::time::Instant;
use tracing::warn;
use tributary_disk::{Batch, DeletedRange, KeyRange};

use crate::family;
use crate::family::commit::StateRow;
use crate::run::{Content, Run, RunRows};
use crate::shard::model::catalogue::Catalogue;
use crate::shard::model::error::ShardError;
use crate::shard::storage::database::Database;

/// How often to try again to free the disk space of deleted rows. A reader's snapshot may still
/// contain them, or the disk may be too full to rewrite the rows beside them.
const RETRY_INTERVAL: Duration = Duration::from_secs(5);

/// The size of the garbage in bytes from which it is collected before other jobs. Smaller amounts
/// accumulate, since neighbouring runs are deleted together.
const URGENT_BYTES: u64 = 1 << 20;
/// The number of garbage runs from which they are collected before other jobs.
const URGENT_RUNS: usize = 1024;

/// The rows that belong to no run any more, and the deleted ranges whose disk space is not free
/// yet.
pub(super) struct Garbage {
    /// Rows that have not been deleted yet.
    undeleted: Vec<RunRows>,
    /// The size of the undeleted rows in bytes, or `u64::MAX` if that is unknown.
    undeleted_bytes: u64,
    /// Deleted ranges that still take disk space, each with the time for the next attempt. The
    /// earliest is last.
    unreclaimed: Vec<(Instant, DeletedRange)>,
    /// A key range of the column family `recent` in which deleted rows still take disk space. It is
    /// widened for further runs, and its space is freed when there is no other work.
    recent_range: Option<KeyRange>,
}

impl Garbage {
    pub(super) fn new(undeleted: Vec<RunRows>) -> Self {
        let undeleted_bytes = if undeleted.is_empty() { 0 } else { u64::MAX };
        Garbage { undeleted, undeleted_bytes, unreclaimed: Vec::new(), recent_range: None }
    }

    /// Adds to a batch the change that retires a run. An archived run is marked as garbage, and any
    /// other is deleted at once.
    pub(super) fn retire(rows: RunRows, batch: &mut Batch) {
        if rows.is_archived {
            let row = StateRow::Garbage(rows);
            batch.put(family::COMMIT, row.key(), row.value());
        } else {
            Garbage::delete(rows, batch);
        }
    }

    /// Adds to a batch the deletion of a run's rows and of its description.
    pub(super) fn delete(rows: RunRows, batch: &mut Batch) {
        let (from, to) = rows.all();
        batch.delete_range(rows.family(), from, to);
        batch.delete(family::COMMIT, StateRow::run_key(rows.number));
    }

    /// Registers a run for garbage collection, after a write batch has [retired](Self::retire) it.
    /// In the column family `recent`, RocksDB frees the space by itself when more rows follow,
    /// unless `is_reclaimed` asks to free it now.
    pub(super) fn add_retired(&mut self, run: &Run, is_reclaimed: bool) {
        let rows = run.rows();
        if rows.is_archived {
            self.undeleted.push(rows);
            // These alternate with the parts of their index, which are retired next. Deleting them
            // before would rewrite their file once for each day.
            if !matches!(run.content, Content::OperationSums { .. }) {
                self.undeleted_bytes = self.undeleted_bytes.saturating_add(run.bytes());
            }
        } else if is_reclaimed {
            let (from, to) = rows.all();
            let (first, last) = self.recent_range.take().unwrap_or_else(|| rows.all());
            self.recent_range = Some((from.min(first), to.max(last)));
        }
    }

    /// Registers the rows of a partly written run, which will not be finished, for garbage
    /// collection.
    pub(super) fn add_unfinished(&mut self, rows: RunRows) {
        self.undeleted.push(rows);
        self.undeleted_bytes = u64::MAX;
    }

    /// When the next step of garbage collection is due. `None` if there is no garbage.
    pub(super) fn due(&self) -> Option<Instant> {
        if !self.undeleted.is_empty() || self.recent_range.is_some() {
            return Some(Instant::now());
        }
        self.unreclaimed.last().map(|(due, _)| *due)
    }

    /// Whether garbage collection goes before other jobs, which would leave more garbage.
    pub(super) fn is_urgent(&self) -> bool {
        let is_large = self.undeleted_bytes >= URGENT_BYTES || self.undeleted.len() >= URGENT_RUNS;
        is_large || self.is_reclaim_due()
    }

    /// Does one step of garbage collection, and returns whether it has deleted rows. Their space is
    /// freed in a later step, when new views no longer contain them.
    pub(super) async fn collect(
        &mut self,
        database: &mut Database,
        catalogue: &Catalogue,
    ) -> Result<bool, ShardError> {
        if self.is_reclaim_due()
            && let Some((_, deleted)) = self.unreclaimed.pop()
        {
            self.reclaim(database, deleted).await;
        } else if !self.undeleted.is_empty() {
            self.delete_neighbours(database, catalogue).await?;
            return Ok(true);
        } else if let Some(range) = self.recent_range.take() {
            let deleted = DeletedRange { family: family::RECENT, range, is_for_good: false };
            self.reclaim(database, deleted).await;
        }
        Ok(false)
    }

    /// Frees the disk space of a deleted range, or schedules another attempt. The rows are deleted
    /// in any case, so an error is only logged.
    async fn reclaim(&mut self, database: &Database, deleted: DeletedRange) {
        let reclaimed = database.reclaim(deleted.clone()).await;
        let is_free = reclaimed
            .inspect_err(|error| warn!(%error, "disk space could not be freed yet"))
            .unwrap_or(false);
        if !is_free {
            self.unreclaimed.insert(0, (Instant::now() + RETRY_INTERVAL, deleted));
        }
    }

    /// Deletes the garbage run with the highest number, and the garbage runs before it, with one
    /// range delete. The range stops at the first run that is still in use.
    async fn delete_neighbours(
        &mut self,
        database: &mut Database,
        catalogue: &Catalogue,
    ) -> Result<(), ShardError> {
        self.undeleted.sort_unstable_by_key(|rows| (rows.is_archived, rows.number));
        let Some(&last) = self.undeleted.last() else { return Ok(()) };
        let barrier = catalogue.all().filter_map(|(_, list)| list.last_before(last)).max();
        let is_apart =
            |rows: &RunRows| rows.family() != last.family() || Some(rows.number) < barrier;
        let first = self.undeleted.partition_point(is_apart);
        let range = (self.undeleted[first].all().0, last.all().1);
        let mut batch = Batch::default();
        batch.delete_range(last.family(), range.0.clone(), range.1.clone());
        for rows in &self.undeleted[first..] {
            batch.delete(family::COMMIT, StateRow::run_key(rows.number));
        }
        database.flush().await?;
        database.write(batch).await?;
        database.flush().await?;
        self.undeleted.truncate(first);
        if self.undeleted.is_empty() {
            self.undeleted_bytes = 0;
        }
        if last.is_archived {
            let deleted = DeletedRange { family: family::ARCHIVE, range, is_for_good: true };
            self.unreclaimed.push((Instant::now(), deleted));
        }
        Ok(())
    }

    fn is_reclaim_due(&self) -> bool {
        self.unreclaimed.last().is_some_and(|(due, _)| *due <= Instant::now())
    }
}
