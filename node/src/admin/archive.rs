//! The release that a core serves on its admin port, so that a new node needs to reach nothing but
//! the cores.
//!
//! Anyone may fetch the two files. A new node trusts them by their hashes, which come with its
//! token.

use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use axum::Router;
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use bytes::BytesMut;
use futures::stream;
use tokio::fs::File;
use tokio::io::AsyncReadExt;
use tokio::sync::OnceCell;
use tokio::time::timeout;
use tributary_access::Fingerprint;
use tributary_admin_proto::ServedArchive;
use tributary_client::{ARCHIVE_PATH, SCRIPT_PATH};
use tributary_http::{CHUNK_BYTES, timed_body};
use tributary_raft::Cluster;
use tributary_runtime::Budget;

pub(super) const NO_ARCHIVE: &str =
    "this core was not installed from an archive, so it has none to serve";
/// The maximum number of concurrent downloads. A further one waits for at most [`WAIT_TIMEOUT`].
const MAX_DOWNLOADS: usize = 16;
const WAIT_TIMEOUT: Duration = Duration::from_secs(30);
/// The time in which a client has to read the whole archive.
const DOWNLOAD_TIMEOUT: Duration = Duration::from_secs(640);

pub(crate) struct Archive {
    /// The folder of the release, whose `bin` has the running program.
    folder: PathBuf,
    /// The hashes of `install.sh` and of the release archive, computed at their first use.
    hashes: OnceCell<[Fingerprint; 2]>,
}

impl Archive {
    pub(crate) fn for_this_program() -> Self {
        let program = std::env::current_exe().unwrap_or_default();
        let folder = program.ancestors().nth(2).unwrap_or(Path::new("/"));
        Archive { folder: folder.to_owned(), hashes: OnceCell::new() }
    }

    /// Returns the address at which this core serves its release, with the hashes of the files.
    /// Returns `None` if the files are not there, as with a program that was built on this machine.
    pub(super) async fn describe(&self, cluster: &Cluster) -> Option<ServedArchive> {
        let files = [SCRIPT_PATH, ARCHIVE_PATH].map(|path| self.file(path));
        let hash = move || {
            let [script, archive] = files.map(|file| std::fs::read(file).map(Fingerprint::digest));
            io::Result::Ok([script?, archive?])
        };
        let hashes =
            self.hashes.get_or_try_init(|| async { tokio::task::spawn_blocking(hash).await? });
        let [script_sha256, archive_sha256] = hashes.await.ok()?.map(|hash| hash.to_string());
        let address = cluster.membership().cores.get(&cluster.id())?.admin_address.clone();
        Some(ServedArchive { address, script_sha256, archive_sha256 })
    }

    pub(super) fn router(&self) -> Router {
        let downloads = Budget::new(MAX_DOWNLOADS);
        let mut router = Router::new();
        for path in [SCRIPT_PATH, ARCHIVE_PATH] {
            let file = self.file(path);
            let downloads = downloads.clone();
            router = router.route(path, get(move || send(file, downloads)));
        }
        router
    }

    fn file(&self, path: &str) -> PathBuf {
        self.folder.join(path.trim_start_matches('/'))
    }
}

async fn send(path: PathBuf, downloads: Budget) -> Response {
    let Ok(permit) = timeout(WAIT_TIMEOUT, downloads.acquire(1)).await else {
        let reason = format!("{MAX_DOWNLOADS} downloads are running: try again\n");
        return (StatusCode::SERVICE_UNAVAILABLE, [(header::RETRY_AFTER, "10")], reason)
            .into_response();
    };
    let Ok((file, metadata)) =
        async { tokio::try_join!(File::open(&path), tokio::fs::metadata(&path)) }.await
    else {
        return (StatusCode::NOT_FOUND, format!("{NO_ARCHIVE}\n")).into_response();
    };
    let chunks = stream::try_unfold((file, permit), |(mut file, permit)| async {
        let mut chunk = BytesMut::with_capacity(CHUNK_BYTES);
        if file.read_buf(&mut chunk).await? == 0 {
            return io::Result::Ok(None);
        }
        Ok(Some((chunk.freeze(), (file, permit))))
    });
    let body = timed_body(chunks, DOWNLOAD_TIMEOUT, |_| false);
    ([(header::CONTENT_LENGTH, metadata.len())], body).into_response()
}

#[cfg(test)]
mod tests {
    use futures::poll;

    use super::*;

    #[tokio::test]
    async fn a_download_waits_while_the_others_are_not_read() {
        let large = std::env::current_exe().unwrap();
        let downloads = Budget::new(1);
        let unread = send(large.clone(), downloads.clone()).await;
        let mut next = Box::pin(send(large, downloads.clone()));
        assert!(poll!(&mut next).is_pending() && downloads.free() == 0);
        drop(unread);
        assert_eq!(next.await.status(), StatusCode::OK);
    }
}
