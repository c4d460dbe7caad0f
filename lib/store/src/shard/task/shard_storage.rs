//! Where a shard stores its data: the disk, the log, the current folder, and earlier folders that
//! queries still read.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use tokio::time::Instant;
use tributary_disk::{Disk, DiskError, ErrorKind};
use tributary_wal::Index;
use tributary_wal::streams::{MetadataKey, StreamsHandle};

use crate::export::{ExportError, Import, Part};
use crate::family::commit::CheckpointRow;
use crate::metrics::StoreMetrics;
use crate::shard::apply::state::ShardState;
use crate::shard::model::options::ShardOptions;
use crate::shard::storage::database::Database;
use crate::shard::storage::load::load;
use crate::shard::storage::place::Place;
use crate::shard::storage::shard_log::ShardLog;
use crate::shard::writer::Writer as RowWriter;

/// How long the files of an interrupted import are kept if no attempt continues it.
const PARTIAL_LIFETIME: Duration = Duration::from_secs(6 * 3600);

/// The storage of one shard: it finds, opens, replaces and deletes the shard's folders and log
/// streams.
pub(crate) struct ShardStorage {
    pub(crate) disk: Arc<dyn Disk>,
    pub(crate) streams: StreamsHandle,
    options: ShardOptions,
    metrics: Arc<StoreMetrics>,
    pub(crate) place: Place,
    /// True if an attempt to switch folders has failed, so that it is unknown which folder the next
    /// start would use. Until this is settled, nothing may be acknowledged.
    is_uncertain: bool,
    /// Whether a shard that has no folder is created empty. If false, such a shard is absent from
    /// this node.
    pub(crate) may_create: bool,
    old: Vec<OldFolder>,
    /// When the files of an interrupted import are to be deleted, if there are any.
    partial_expires: Option<Instant>,
}

/// A folder that held the shard's data before it was replaced.
struct OldFolder {
    place: Place,
    /// The folder's path. The views that read the folder share it, so its reference count shows
    /// whether any are left.
    dir: Arc<str>,
}

/// A shard's opened data.
pub(crate) struct OpenShard {
    pub(crate) writer: Box<RowWriter>,
    pub(crate) state: ShardState,
    pub(crate) log: ShardLog,
}

impl ShardStorage {
    /// Makes the storage of a shard, with the first folder as its place. [`find`](Self::find) then
    /// looks for the current one.
    pub(crate) fn new(
        disk: Arc<dyn Disk>,
        streams: StreamsHandle,
        options: ShardOptions,
        metrics: Arc<StoreMetrics>,
    ) -> Self {
        let place = Place::first(options.shard);
        ShardStorage {
            disk,
            streams,
            options,
            metrics,
            place,
            is_uncertain: false,
            may_create: false,
            old: Vec::new(),
            partial_expires: None,
        }
    }

    /// Opens the shard's current data, as of its last checkpoint. Returns `None` if the shard is
    /// absent.
    pub(crate) async fn find(&mut self) -> tributary_disk::Result<Option<OpenShard>> {
        let place = Place::find(&*self.disk, self.place.shard()).await?;
        self.place = place;
        // An earlier attempt to switch folders may have failed with an unknown result.
        self.confirm_current().await?;
        let has_partial = place.has_partial(&*self.disk).await?;
        self.partial_expires = has_partial.then(|| Instant::now() + PARTIAL_LIFETIME);
        let is_here = self.may_create || Place::all(&*self.disk).await?.contains(&place);
        let opened = if is_here { Some(self.open(place).await?) } else { None };
        // Only after the data could be opened: until then, other folders may help to repair the
        // shard by hand.
        place.remove_others(&*self.disk, &self.streams).await;
        Ok(opened)
    }

    async fn open(&self, place: Place) -> tributary_disk::Result<OpenShard> {
        let dir: Arc<str> = place.dir().into();
        let database = Database::open(self.disk.clone(), dir.clone()).await?;
        let loaded = load(&database, &self.options, self.metrics.clone(), dir, None).await?;
        let log =
            ShardLog::open(self.streams.reader().clone(), place, Index(loaded.written.applied))?;
        let writer = Box::new(RowWriter::new(database, &loaded, self.options.phase));
        Ok(OpenShard { writer, state: ShardState::new(loaded.view, loaded.written.leader), log })
    }

    /// Replaces all data of the shard, by an export or by nothing. `dir` is the path that the views
    /// of the old data share. After an error the old data is unchanged.
    pub(crate) async fn replace(
        &mut self,
        import: Option<Import>,
        metadata: Vec<(MetadataKey, Bytes)>,
        dir: Arc<str>,
    ) -> Result<OpenShard, ExportError> {
        // Without this file, the next start would take half a copy for the only folder of an absent
        // shard.
        self.place.make_current(&*self.disk).await?;
        let next = self.next_unused().await?;
        self.streams.drop_stream(next.stream()).await?;
        let written = self.write_new(next, import, metadata).await;
        if written.is_err() {
            next.remove(&*self.disk).await;
        }
        let opened = written?;
        let before = self.place;
        self.switch_to(next, dir).await?;
        // An error does no harm: the next start drops the stream as well.
        let _ = self.streams.drop_lazily(before.stream()).await;
        Ok(opened)
    }

    /// Makes the shard absent, by switching to a folder that does not exist. `dir` is the path that
    /// the views of the old data share.
    pub(crate) async fn discard(&mut self, dir: Arc<str>) -> tributary_disk::Result<()> {
        let before = self.place;
        let next = self.next_unused().await?;
        self.may_create = false;
        self.partial_expires = self.partial_expires.map(|_| Instant::now());
        self.switch_to(next, dir).await?;
        // An error does no harm: the next start drops the stream as well.
        let _ = self.streams.drop_lazily(before.stream()).await;
        self.remove_old_folders().await;
        Ok(())
    }

    pub(crate) fn has_old_folders(&self) -> bool {
        !self.old.is_empty() || self.partial_expires.is_some()
    }

    /// Writes the data that is to replace the shard's, which is an import or nothing, into the
    /// unused folder and log stream of `next`, and opens it. It does not become the current data
    /// yet.
    async fn write_new(
        &mut self,
        next: Place,
        import: Option<Import>,
        metadata: Vec<(MetadataKey, Bytes)>,
    ) -> Result<OpenShard, ExportError> {
        let mut row = CheckpointRow::default();
        if let Some(import) = import {
            self.import(&import, next).await?;
            let Part { commit, entries, leader, .. } = import.part;
            row = CheckpointRow { id: commit, applied: entries, leader };
        }
        let stream = next.stream();
        let first = Index(row.applied);
        self.streams.restart(stream, first).await?;
        for (key, value) in metadata {
            self.streams.put_metadata(stream, key, value).await?;
        }
        let opened = self.open(next).await?;
        let written = opened.writer.written;
        if written != row {
            let reason = format!("the last checkpoint is {written:?}, not {row:?}");
            return Err(DiskError::new(ErrorKind::Corrupt, next.dir(), "import", reason).into());
        }
        Ok(opened)
    }

    async fn import(&mut self, import: &Import, next: Place) -> Result<(), ExportError> {
        let copied = import.copy(&*self.disk, &self.place.dir(), &next.partial_dir()).await;
        let is_full =
            matches!(&copied, Err(ExportError::Disk(error)) if error.kind == ErrorKind::Full);
        let lifetime = if is_full { Duration::ZERO } else { PARTIAL_LIFETIME };
        self.partial_expires = Some(Instant::now() + lifetime);
        self.remove_old_folders().await;
        copied?;
        next.adopt_partial(&*self.disk).await?;
        self.partial_expires = None;
        Ok(())
    }

    /// Finds the next unused folder. Leftovers of earlier attempts are kept until the next start:
    /// if the file that states the current folder is lost, one of them may be the shard's.
    async fn next_unused(&self) -> tributary_disk::Result<Place> {
        let used = Place::all(&*self.disk).await?;
        let mut next = self.place.next();
        while used.contains(&next) {
            next = next.next();
        }
        Ok(next)
    }

    async fn switch_to(&mut self, next: Place, dir: Arc<str>) -> tributary_disk::Result<()> {
        self.is_uncertain = true;
        next.make_current(&*self.disk).await?;
        self.is_uncertain = false;
        let place = std::mem::replace(&mut self.place, next);
        self.old.push(OldFolder { place, dir });
        Ok(())
    }

    /// Makes sure that the next start uses the current folder, after a failed attempt to switch.
    pub(crate) async fn confirm_current(&mut self) -> tributary_disk::Result<()> {
        if self.is_uncertain {
            self.place.make_current(&*self.disk).await?;
            self.is_uncertain = false;
        }
        Ok(())
    }

    /// Deletes old folders that no query reads any more, and an import that was given up.
    pub(crate) async fn remove_old_folders(&mut self) {
        if self.partial_expires.take_if(|expires| *expires <= Instant::now()).is_some() {
            // After an error, the next start finds the folder again.
            let _ = self.disk.remove_dir(&self.place.partial_dir()).await;
        }
        let (held, free) = std::mem::take(&mut self.old)
            .into_iter()
            .partition(|old| Arc::strong_count(&old.dir) > 1);
        self.old = held;
        for OldFolder { place, .. } in free {
            place.remove(&*self.disk).await;
        }
    }
}
