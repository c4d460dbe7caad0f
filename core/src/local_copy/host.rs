//! The interface through which a local copy uses its machine.

use async_trait::async_trait;

use crate::environment::Environment;
use crate::options::Options;

#[async_trait]
pub trait CopyHost: Send + Sync {
    /// Opens or creates the folder of the local copy, and returns the environment and the options
    /// of its embedded core. That core needs no identity and no link.
    async fn open(&self) -> Result<(Environment, Options), String>;

    /// Deletes the folder of the local copy. Its embedded core must have stopped.
    async fn delete(&self) -> std::io::Result<()>;

    async fn space(&self) -> CopySpace;

    /// Whether the edge is about to reject requests for lack of memory.
    fn is_short_of_memory(&self) -> bool;
}

#[derive(Clone, Copy, Debug, Default)]
pub struct CopySpace {
    /// The size of the copy's folder.
    pub used_bytes: u64,
    /// Whether the edge needs the rest of the disk for its journal and its outbox.
    pub is_disk_nearly_full: bool,
}
