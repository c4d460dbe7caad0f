//! The edge's persistent id: generated once, and stored beside its journal.

use bytes::Bytes;
use tributary_disk::{DiskError, ErrorKind, Files};
use tributary_proto::EdgeId;

/// Reads the id in `dir`. If there is none, stores `new` and returns it.
pub(crate) async fn load_or_create(
    files: &dyn Files,
    dir: &str,
    new: EdgeId,
) -> tributary_disk::Result<EdgeId> {
    let path = format!("{dir}/edge-id");
    match files.read(&path).await? {
        Some(text) => String::from_utf8_lossy(&text).trim().parse().map_err(|error| {
            let reason = format!("{error}: put the edge's own id back, or move the folder away");
            DiskError::new(ErrorKind::Corrupt, path, "reading", reason)
        }),
        None => {
            files.create_dir(dir).await?;
            files.replace(&path, Bytes::from(format!("{new}\n"))).await?;
            Ok(new)
        }
    }
}
