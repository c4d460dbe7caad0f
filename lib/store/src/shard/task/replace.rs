//! Replacing all data of a shard, by an export or by nothing.
//!
//! The shard's task does this after all requests that came before; later ones wait. Other shards
//! are not affected, queries keep their views, and a shutdown waits until it is done. For the steps
//! see `shard_storage`.

use std::sync::Arc;

use crate::shard::task::request::ReplaceShard;
use crate::shard::task::service::ShardService;
use crate::shard::task::shard_storage::OpenShard;
use crate::shard::task::writer_slot::WriterSlot;

impl ShardService {
    /// Replaces all data of the shard, and replies to the caller. It must be called while the
    /// writer is idle.
    pub(crate) async fn replace(&mut self, ReplaceShard { import, metadata, reply }: ReplaceShard) {
        let dir = Arc::clone(&self.state.view.dir);
        let replaced = match self.storage.replace(import, metadata, dir).await {
            Ok(opened) => {
                self.begin_with(opened).await;
                Ok(())
            }
            Err(error) => Err(error),
        };
        // The caller may have gone away.
        let _ = reply.send(replaced);
    }

    async fn begin_with(&mut self, OpenShard { writer, state, log }: OpenShard) {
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
    }
}
