//! The id of a node in its Raft groups, in the file `NODE` of its data folder.
//!
//! A node draws it when it starts with an empty folder. So a node whose disk was lost comes back with a new id: the others
//! must not believe that it still has what it had acknowledged.

use bytes::Bytes;
use tributary_journal::disk::{self, DiskError, ErrorKind, Files};

const FILE: &str = "NODE";

/// Returns the node's id, which is `new` if its folder has none yet.
pub async fn node_id(files: &dyn Files, new: u64) -> disk::Result<u64> {
    let Some(text) = files.read(FILE).await? else {
        files.replace(FILE, Bytes::from(format!("{new:016x}\n"))).await?;
        return Ok(new);
    };
    let text = String::from_utf8_lossy(&text);
    u64::from_str_radix(text.trim(), 16).map_err(|_| {
        let reason = "it is damaged: restore the data folder from a copy";
        DiskError::new(ErrorKind::Corrupt, FILE, "read", reason)
    })
}
