//! Replacing all data of a shard, by an export or by nothing.
//!
//! The shard's task does this after all requests that came before; later ones wait. Other shards are not affected,
//! queries keep their views, and a shutdown waits until it is done. For the steps see `shard_storage`.

use std::sync::Arc;

use crate::export::ExportError;
use crate::shard::task::request::{ImportSource, ReplaceMode, ReplaceShard};
use crate::shard::task::service::ShardService;
use crate::shard::task::shard_storage::OpenShard;
use crate::shard::task::writer_slot::WriterSlot;

impl ShardService {
    /// Must be called while the writer is idle.
    pub(crate) async fn replace(&mut self, request: ReplaceShard) {
        let done = self.try_replace(request.import, request.mode).await;
        // The caller may have gone away.
        let _ = request.answer.send(done);
    }

    async fn try_replace(
        &mut self,
        import: Option<ImportSource>,
        mode: ReplaceMode,
    ) -> Result<(), ExportError> {
        let (shard, entries) = (self.options.shard, self.state.view.applied);
        if mode == ReplaceMode::Fresh && import.is_some() && !self.state.view.producers.is_unused()
        {
            return Err(ExportError::NotEmpty { shard, entries });
        }
        if mode == ReplaceMode::OnlyIfFailed {
            return Err(ExportError::NotFailed { shard });
        }
        let dir = Arc::clone(&self.state.view.dir);
        let opened = self.storage.replace(import, mode, dir).await;
        let OpenShard { writer, state, log } = opened?;
        self.log = log;
        self.checkpoint = writer.written.position();
        self.state = state;
        self.writer = WriterSlot::Idle(writer);
        self.commits = 0;
        self.log_bytes = 0;
        self.retry = None;
        self.is_log_full = false;
        self.publish();
        self.storage.remove_old_folders().await;
        Ok(())
    }
}
