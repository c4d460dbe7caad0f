//! Uploads a file while it is encoded. Readers see the previous file until the upload has finished.
//!
//! The writers of `object_store` are not used, because they spawn tasks on a runtime that the
//! simulator does not have.

use object_store::path::Path;
use object_store::{MultipartUpload, ObjectStore, ObjectStoreExt, Result};

use crate::options::Options;

/// The size of all parts of a multipart upload but the last. S3 demands at least 5 MiB. A smaller
/// file takes one request.
const PART_BYTES: usize = 8 << 20;

pub(crate) struct Upload<'a> {
    bucket: &'a dyn ObjectStore,
    /// The path to which the bytes are sent. In a folder it is a staging file, and otherwise the
    /// destination itself.
    path: Path,
    destination: Path,
    multipart: Option<Box<dyn MultipartUpload>>,
    unsent: Vec<u8>,
    bytes: u64,
}

impl<'a> Upload<'a> {
    pub(crate) fn new(options: &'a Options, destination: Path) -> Self {
        let path = if options.is_folder {
            format!("_staging/{}.tmp", destination.as_ref().replace('/', ",")).into()
        } else {
            destination.clone()
        };
        let bucket = &*options.bucket;
        Upload { bucket, path, destination, multipart: None, unsent: Vec::new(), bytes: 0 }
    }

    pub(crate) async fn write(&mut self, bytes: Vec<u8>) -> Result<()> {
        self.bytes += bytes.len() as u64;
        self.unsent.extend(bytes);
        while self.unsent.len() > PART_BYTES {
            let multipart = match &mut self.multipart {
                Some(multipart) => multipart,
                none => none.insert(self.bucket.put_multipart(&self.path).await?),
            };
            let rest = self.unsent.split_off(PART_BYTES);
            multipart.put_part(std::mem::replace(&mut self.unsent, rest).into()).await?;
        }
        Ok(())
    }

    /// Completes the upload, which replaces any file at the destination, and returns the size of
    /// the new file.
    pub(crate) async fn finish(&mut self) -> Result<u64> {
        let last = std::mem::take(&mut self.unsent).into();
        if let Some(multipart) = &mut self.multipart {
            multipart.put_part(last).await?;
            multipart.complete().await?;
        } else {
            self.bucket.put(&self.path, last).await?;
        }
        if self.path != self.destination {
            self.bucket.rename(&self.path, &self.destination).await?;
        }
        Ok(self.bytes)
    }

    /// Aborts the upload, and tries to remove the parts that were sent. It ignores errors, since
    /// the caller reports the one that led to this.
    pub(crate) async fn abort(self) {
        if let Some(mut multipart) = self.multipart {
            let _ = multipart.abort().await;
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::time::Duration;

    use object_store::memory::InMemory;

    use super::*;

    #[tokio::test]
    async fn a_large_file_is_sent_in_parts_and_replaces_the_old_one_at_the_end() {
        for is_folder in [false, true] {
            let bucket = Arc::new(InMemory::new());
            let path = Path::from("day=1/file");
            let read = async || bucket.get(&path).await.unwrap().bytes().await.unwrap();
            bucket.put(&path, "old".into()).await.unwrap();
            let options = Options { bucket: bucket.clone(), is_folder, every: Duration::ZERO };
            let pieces = [1, 2, 3].map(|byte| vec![byte; PART_BYTES * usize::from(byte) / 2]);
            let mut upload = Upload::new(&options, path.clone());
            for piece in &pieces {
                upload.write(piece.clone()).await.unwrap();
                assert!(upload.unsent.len() <= PART_BYTES);
            }
            assert_eq!(read().await, "old");
            assert_eq!(upload.finish().await.unwrap(), 3 * PART_BYTES as u64);
            assert!(read().await == pieces.concat());
        }
    }
}
