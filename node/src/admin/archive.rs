//! The release that a core serves on its admin port, so that a new node needs to reach nothing but the cores.
//!
//! Anyone may fetch the two files. A new node trusts them by their hashes, which come with its token.

use std::io;
use std::path::{Path, PathBuf};

use axum::Router;
use axum::body::Body;
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use bytes::BytesMut;
use futures::stream;
use tokio::fs::File;
use tokio::io::AsyncReadExt;
use tokio::sync::OnceCell;
use tributary_access::Fingerprint;
use tributary_proto::admin::ServedArchive;
use tributary_raft::Cluster;

pub(crate) const SCRIPT_PATH: &str = "/install.sh";
pub(crate) const ARCHIVE_PATH: &str = "/tributary.tar.gz";
pub(super) const NO_ARCHIVE: &str =
    "this core was not installed from an archive, so it has none to serve";
const CHUNK_BYTES: usize = 64 << 10;

pub(crate) struct Archive {
    /// The folder of the release, whose `bin` has the running program.
    folder: PathBuf,
    /// The hashes of the script and the archive.
    hashes: OnceCell<[Fingerprint; 2]>,
}

impl Archive {
    pub(crate) fn of_this_program() -> Self {
        let program = std::env::current_exe().unwrap_or_default();
        let folder = program.ancestors().nth(2).unwrap_or(Path::new("/"));
        Archive { folder: folder.to_owned(), hashes: OnceCell::new() }
    }

    /// Returns `None` if the files are not there, as with a program that was built on this machine.
    pub(super) async fn describe(&self, cluster: &Cluster) -> Option<ServedArchive> {
        let files = [SCRIPT_PATH, ARCHIVE_PATH].map(|path| self.file(path));
        let hash = move || {
            let [script, archive] = files.map(|file| std::fs::read(file).map(Fingerprint::of));
            io::Result::Ok([script?, archive?])
        };
        let hashes =
            self.hashes.get_or_try_init(|| async { tokio::task::spawn_blocking(hash).await? });
        let [script_sha256, archive_sha256] = hashes.await.ok()?.map(|hash| hash.to_string());
        let address = cluster.node.roster().cores.get(&cluster.node.id)?.admin_address.clone();
        Some(ServedArchive { address, script_sha256, archive_sha256 })
    }

    pub(super) fn router(&self) -> Router {
        [SCRIPT_PATH, ARCHIVE_PATH].into_iter().fold(Router::new(), |router, path| {
            let file = self.file(path);
            router.route(path, get(move || send(file)))
        })
    }

    fn file(&self, path: &str) -> PathBuf {
        self.folder.join(path.trim_start_matches('/'))
    }
}

async fn send(path: PathBuf) -> Response {
    let Ok((file, metadata)) =
        async { tokio::try_join!(File::open(&path), tokio::fs::metadata(&path)) }.await
    else {
        return (StatusCode::NOT_FOUND, format!("{NO_ARCHIVE}\n")).into_response();
    };
    let chunks = stream::try_unfold(file, |mut file| async {
        let mut chunk = BytesMut::with_capacity(CHUNK_BYTES);
        io::Result::Ok((file.read_buf(&mut chunk).await? > 0).then(|| (chunk.freeze(), file)))
    });
    ([(header::CONTENT_LENGTH, metadata.len())], Body::from_stream(chunks)).into_response()
}
