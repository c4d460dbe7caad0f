//! The simulated bucket: object_store's store in memory, behind a network that is slow and fails.

use std::fmt;

use async_trait::async_trait;
use futures::stream::BoxStream;
use futures::{StreamExt, TryStreamExt, stream};
use object_store::memory::InMemory;
use object_store::path::Path;
use object_store::{
    CopyOptions, Error, GetOptions, GetResult, ListResult, MultipartUpload, ObjectMeta,
    ObjectStore, ObjectStoreExt, PutMultipartOptions, PutOptions, PutPayload, PutResult, Result,
};
use parking_lot::Mutex;

use crate::random::{between, one_in, pause};

/// The text of every error that the simulated bucket returns.
pub(crate) const UNREACHABLE: &str = "the bucket is unreachable";

#[derive(Debug, Default)]
pub(crate) struct SimBucket {
    objects: InMemory,
    pub(crate) fault: Mutex<BucketFault>,
}

#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct BucketFault {
    /// The percentage of requests and of responses that fail.
    pub(crate) percent: u64,
    /// True if only writes fail.
    pub(crate) spares_reads: bool,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Access {
    Read,
    Write,
}

impl SimBucket {
    pub(crate) async fn names(&self, folder: &str) -> Vec<Path> {
        let names = self.objects.list(Some(&folder.into())).map_ok(|object| object.location);
        names.try_collect().await.expect("the objects are in memory")
    }

    pub(crate) async fn lose(&self, object: &Path) {
        self.objects.delete(object).await.expect("the objects are in memory");
    }

    /// Delays one direction of a request, and may fail it. Both directions can fail, so an upload
    /// may take effect although its sender gets an error.
    async fn travel(&self, access: Access) -> Result<()> {
        pause(1..if one_in(30) { between(2..3_000) } else { 30 }).await;
        self.check(access)
    }

    fn check(&self, access: Access) -> Result<()> {
        let BucketFault { percent, spares_reads } = *self.fault.lock();
        if (access == Access::Write || !spares_reads) && between(0..100) < percent {
            Err(Error::Generic { store: "simulated", source: UNREACHABLE.into() })
        } else {
            Ok(())
        }
    }
}

#[async_trait]
impl ObjectStore for SimBucket {
    async fn put_opts(
        &self,
        path: &Path,
        content: PutPayload,
        options: PutOptions,
    ) -> Result<PutResult> {
        self.travel(Access::Write).await?;
        let put = self.objects.put_opts(path, content, options).await;
        self.travel(Access::Write).await.and(put)
    }

    async fn get_opts(&self, path: &Path, options: GetOptions) -> Result<GetResult> {
        let found = self.objects.get_opts(path, options).await;
        self.travel(Access::Read).await.and(found)
    }

    fn list(&self, prefix: Option<&Path>) -> BoxStream<'static, Result<ObjectMeta>> {
        self.objects
            .list(prefix)
            .chain(stream::iter(self.check(Access::Read).err().map(Err)))
            .boxed()
    }

    fn delete_stream(
        &self,
        paths: BoxStream<'static, Result<Path>>,
    ) -> BoxStream<'static, Result<Path>> {
        self.objects.delete_stream(paths)
    }

    async fn put_multipart_opts(
        &self,
        path: &Path,
        options: PutMultipartOptions,
    ) -> Result<Box<dyn MultipartUpload>> {
        self.objects.put_multipart_opts(path, options).await
    }

    async fn list_with_delimiter(&self, prefix: Option<&Path>) -> Result<ListResult> {
        self.objects.list_with_delimiter(prefix).await
    }

    async fn copy_opts(&self, from: &Path, to: &Path, options: CopyOptions) -> Result<()> {
        self.objects.copy_opts(from, to, options).await
    }
}

impl fmt::Display for SimBucket {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("the simulated bucket")
    }
}
