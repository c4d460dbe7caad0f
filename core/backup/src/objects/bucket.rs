//! Reads and writes the objects of a backup.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::stream::BoxStream;
use futures::{Stream, StreamExt, TryStreamExt, stream};
use object_store::path::Path;
use object_store::{Error, GetOptions, ObjectMeta, ObjectStore, PutMode};
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, sleep};
use tracing::warn;
use tributary_access::Cipher;
use tributary_runtime::{Backoff, Metric, metrics, off_runtime_if_large};
use tributary_store::export::{FileSum, Manifest, Part};
use tributary_time::{Millis, Timestamp};

use super::key::{EncryptionKeys, encrypt};
use super::log_object::{self, LogIndex, LogSection};
use super::names::{
    GenerationName, LOG, LogName, METADATA, ManifestName, ObjectName, RESTORES, RestoreName,
    StateName, TableName,
};
use super::restore_record::{NextBackup, RestoreRecord};
use crate::error::{BackupError, Result, unless_damaged};

const MARKER: &str = "backup.json";

/// The format of the objects. What the tables and the log may contain depends on the format level in
/// the backup's cluster metadata, which a restore checks too.
const FORMAT: u32 = 1;

/// The largest object that is read, in bytes. A table has some 16 MiB, and a log object at most as
/// much as the largest entries.
const MAX_OBJECT_BYTES: u64 = 1 << 30;

/// The number of log objects or manifests that are read at the same time. Most are small, so the
/// round trips count.
pub(crate) const SMALL_READS: usize = 32;

/// How many bytes of a log object are read to get its index, in two attempts. The first size holds
/// the index of some 300 shards, and the second that of any number.
const INDEX_BYTES: [u64; 2] = [4 << 10, 2 << 20];

const INITIAL_BACKOFF: Duration = Duration::from_millis(500);
const MAX_BACKOFF: Duration = Duration::from_secs(10);

/// The number of names in one response to a listing or in one request to delete, on S3.
const PAGE: u64 = 1000;

/// A location in object storage that holds the backup of one cluster.
#[derive(Clone)]
pub struct Bucket {
    pub(crate) url: String,
    store: Arc<dyn ObjectStore>,
    pub keys: EncryptionKeys,
    usage: Arc<Usage>,
    retry_timeout: Duration,
}

/// The object that identifies the cluster whose backup a bucket holds.
#[derive(Serialize, Deserialize)]
pub(crate) struct Marker {
    format: u32,
    pub(crate) cluster: String,
    /// A random id, by which the cores notice if the bucket was emptied.
    pub(crate) id: u64,
}

/// The number and the total size of all objects in a bucket.
pub(crate) struct BucketSize {
    pub(crate) objects: u64,
    pub(crate) bytes: u64,
}

metrics! {
    #[derive(Default)]
    pub(crate) struct Usage {
        /// Requests of this core to the bucket, without retries.
        Counter "tributary_backup_requests_total" by "method" {
            puts = "put",
            gets = "get",
            lists = "list",
            deletes = "delete",
        };
        /// Bytes that this core has uploaded.
        Counter "tributary_backup_uploaded_bytes_total" => uploaded_bytes;
    }
}

/// Creating a bucket, and checking which cluster owns it.
impl Bucket {
    /// Creates a bucket over an object store. `url` names the root of `store` in messages and in
    /// the cluster status.
    pub fn new(url: String, store: Arc<dyn ObjectStore>, keys: EncryptionKeys) -> Self {
        Bucket { url, store, keys, usage: Arc::default(), retry_timeout: Duration::ZERO }
    }

    /// Returns a copy of this bucket that retries a failing request for up to `retry_timeout`. A
    /// restore must not lose its progress to an error, while the uploads report it and repeat their
    /// round.
    pub(crate) fn retrying_for(&self, retry_timeout: Duration) -> Self {
        Bucket { retry_timeout, ..self.clone() }
    }

    pub fn url(&self) -> &str {
        &self.url
    }

    /// Reads the marker that identifies the backup. Returns `None` if the bucket holds no backup,
    /// and an error if this build cannot read its format.
    pub(crate) async fn marker(&self) -> Result<Option<Marker>> {
        let Some(text) = self.get(MARKER).await? else { return Ok(None) };
        let marker: Marker =
            serde_json::from_slice(&text).map_err(|_| BackupError::damaged(MARKER))?;
        let url = self.url.clone();
        if marker.format != FORMAT {
            Err(BackupError::OtherFormat { url, found: marker.format, needed: FORMAT })
        } else {
            Ok(Some(marker))
        }
    }

    /// Claims an empty bucket for a cluster, or checks that the cluster already owns it. Returns
    /// the id of the backup.
    pub(crate) async fn claim(&self, cluster: &str) -> Result<u64> {
        let mut marker = self.marker().await?;
        if marker.is_none() {
            let id = rand::random::<u64>().max(1);
            let new = Marker { format: FORMAT, cluster: cluster.into(), id };
            self.create(
                MARKER,
                serde_json::to_vec_pretty(&new).expect("text can be encoded").into(),
            )
            .await?;
            marker = self.marker().await?;
        }
        match marker.ok_or_else(|| BackupError::damaged(MARKER))? {
            marker if marker.cluster == cluster => Ok(marker.id),
            Marker { cluster, .. } => {
                Err(BackupError::OtherCluster { url: self.url.clone(), cluster })
            }
        }
    }

    /// Fails if the cluster was restored since this generation began. A restore writes its
    /// generation before it lists the shards' objects, so it sees all that was uploaded before a
    /// check that succeeds.
    pub(crate) async fn check_generation(&self, generation: u16) -> Result<()> {
        let Some(next) = generation.checked_add(1) else { return Ok(()) };
        match self.get(GenerationName(next)).await? {
            Some(_) => Err(BackupError::Superseded { url: self.url.clone() }),
            None => Ok(()),
        }
    }

    pub(crate) fn collect(&self) -> Vec<Metric> {
        self.usage.read(&[])
    }
}

/// Reading and writing each kind of object. A read checks its object, and fails with
/// [`BackupError::Damaged`] if it is not intact.
impl Bucket {
    pub(crate) async fn put_state(
        &self,
        name: StateName,
        key: &Cipher,
        content: Vec<u8>,
    ) -> Result<()> {
        self.create(name, encrypt(key, &name.to_string(), content)).await.map(drop)
    }

    pub(crate) async fn state(&self, name: StateName) -> Result<Vec<u8>> {
        self.keys.decrypt(&name.to_string(), &self.read(name, Some).await?)
    }

    pub(crate) async fn manifest(&self, name: ManifestName) -> Result<Part> {
        let part = |text: Bytes| Manifest::parse(&text).ok()?.part(name.shard).cloned();
        self.read(name, |text| part(text).filter(|part| part.entries == name.entries)).await
    }

    pub(crate) async fn table(&self, name: TableName) -> Result<Bytes> {
        let is_intact =
            |bytes: &Bytes| FileSum::from_content(String::new(), bytes).hash == name.hash;
        self.read(name, |bytes| is_intact(&bytes).then_some(bytes)).await
    }

    /// The log objects between two times, both included, with their sizes. The oldest comes first.
    pub(crate) async fn list_log(
        &self,
        from: Timestamp,
        until: Timestamp,
    ) -> Result<Vec<(LogName, u64)>> {
        let before = LogName {
            time: from.max(Timestamp::EPOCH + Millis::ONE) - Millis::ONE,
            random: u64::MAX,
        };
        let listed =
            self.sorted(|| self.store.list_with_offset(Some(&LOG.into()), &path(before))).await?;
        let wanted = listed.into_iter().take_while(|(name, _): &(LogName, _)| name.time <= until);
        Ok(wanted.map(|(name, object)| (name, object.size)).collect())
    }

    pub(crate) fn read_log(
        &self,
        names: Vec<LogName>,
    ) -> impl Stream<Item = (LogName, Result<Vec<LogSection>>)> + '_ {
        let decode =
            |object: Bytes| off_runtime_if_large(object.len(), || log_object::decode(&object));
        stream::iter(names)
            .map(move |name| async move { (name, self.read(name, decode).await) })
            .buffered(SMALL_READS)
    }

    /// Reads the index of a log object, without downloading the rest. `bytes` is the size of the
    /// object.
    pub(crate) async fn log_index(&self, name: LogName, bytes: u64) -> Result<LogIndex> {
        // Servers refuse an empty range.
        if bytes > 0 {
            for limit in INDEX_BYTES {
                let beginning = self.get_range(name, Some(0..bytes.min(limit))).await?;
                if let Some(index) = beginning.as_deref().and_then(log_object::decode_index) {
                    return Ok(index);
                }
            }
        }
        Err(BackupError::damaged(name))
    }

    pub(crate) async fn put_restore_record(&self, record: &RestoreRecord) -> Result<()> {
        let name = RestoreName { generation: record.generation, is_finished: true };
        let text = serde_json::to_vec_pretty(record).expect("text can be encoded");
        self.create(name, text.into()).await.map(drop)
    }

    /// The restores of this backup that have finished. The oldest comes first.
    pub(crate) async fn restore_records(&self) -> Result<Vec<RestoreRecord>> {
        let mut names: Vec<RestoreName> = self.names(RESTORES).await?;
        names.retain(|name| name.is_finished);
        let mut records = Vec::<RestoreRecord>::new();
        for name in names {
            match unless_damaged(self.read(name, |text| serde_json::from_slice(&text).ok()).await)?
            {
                Some(record) => records.push(record),
                None => warn!("{}, so that restore is ignored", BackupError::damaged(name)),
            }
        }
        // The URL may have been written in another way, or have been set only after the restore.
        if records.iter().any(|record| record.next_backup != NextBackup::Same) {
            let metadata: Vec<StateName> = self.names(METADATA).await?;
            for record in &mut records {
                if metadata.iter().any(|name| name.generation == record.generation) {
                    record.next_backup = NextBackup::Same;
                }
            }
        }
        Ok(records)
    }

    async fn read<T>(
        &self,
        name: impl ToString + Copy,
        decode: impl FnOnce(Bytes) -> Option<T>,
    ) -> Result<T> {
        self.get(name).await?.and_then(decode).ok_or_else(|| BackupError::damaged(name))
    }
}

/// The basic requests to the object store, for objects of any kind.
impl Bucket {
    /// Writes an object unless it exists. Returns whether it has written it.
    pub(crate) async fn create(&self, name: impl ToString, content: Bytes) -> Result<bool> {
        let path = path(name);
        let bytes = content.len() as u64;
        self.usage.puts.add(1);
        let written = self
            .retry(|| self.store.put_opts(&path, content.clone().into(), PutMode::Create.into()))
            .await;
        match written {
            Ok(_) => self.usage.uploaded_bytes.add(bytes),
            Err(Error::AlreadyExists { .. }) => return Ok(false),
            Err(error) => return Err(error.into()),
        }
        Ok(true)
    }

    /// The objects of one kind in a folder, in the order of their names.
    pub(crate) async fn list<N: ObjectName>(&self, folder: &str) -> Result<Vec<(N, ObjectMeta)>> {
        self.sorted(|| self.store.list(Some(&folder.into()))).await
    }

    pub(crate) async fn names<N: ObjectName>(&self, folder: &str) -> Result<Vec<N>> {
        Ok(self.list(folder).await?.into_iter().map(|(name, _)| name).collect())
    }

    /// Counts and measures all objects, by listing the whole bucket.
    pub(crate) async fn size(&self) -> Result<BucketSize> {
        let mut size = BucketSize { objects: 0, bytes: 0 };
        let mut listing = self.store.list(None);
        while let Some(object) = listing.try_next().await? {
            size.objects += 1;
            size.bytes += object.size;
        }
        self.usage.lists.add(size.objects / PAGE + 1);
        Ok(size)
    }

    pub(crate) async fn delete<N: ObjectName>(&self, names: Vec<N>) -> Result<()> {
        self.usage.deletes.add((names.len() as u64).div_ceil(PAGE));
        let paths: Vec<_> = names.into_iter().map(|name| Ok(path(name))).collect();
        let mut deleted = self.store.delete_stream(stream::iter(paths).boxed());
        while let Some(outcome) = deleted.next().await {
            match outcome {
                Ok(_) | Err(Error::NotFound { .. }) => {}
                Err(error) => return Err(error.into()),
            }
        }
        Ok(())
    }

    async fn get(&self, name: impl ToString) -> Result<Option<Bytes>> {
        self.get_range(name, None).await
    }

    async fn get_range(
        &self,
        name: impl ToString,
        range: Option<Range<u64>>,
    ) -> Result<Option<Bytes>> {
        let path = path(name);
        self.usage.gets.add(1);
        let get = || async {
            let options = GetOptions { range: range.clone().map(Into::into), ..Default::default() };
            let object = self.store.get_opts(&path, options).await?;
            if object.meta.size > MAX_OBJECT_BYTES {
                return Ok(None);
            }
            object.bytes().await.map(Some)
        };
        match Box::pin(self.retry(get)).await {
            Ok(Some(content)) => Ok(Some(content)),
            Ok(None) => Err(BackupError::damaged(path)),
            Err(Error::NotFound { .. }) => Ok(None),
            Err(error) => Err(error.into()),
        }
    }

    async fn retry<T, F>(&self, request: impl Fn() -> F) -> object_store::Result<T>
    where
        F: Future<Output = object_store::Result<T>>,
    {
        let began = Instant::now();
        let mut backoff = Backoff::new(INITIAL_BACKOFF, MAX_BACKOFF);
        loop {
            match request().await {
                // The other kinds are definite responses, such as that access is denied.
                Err(error @ Error::Generic { .. }) if began.elapsed() < self.retry_timeout => {
                    warn!(%error, "a request to {} has failed, and is repeated", self.url);
                }
                outcome => return outcome,
            }
            sleep(backoff.next_delay()).await;
        }
    }

    async fn sorted<N: ObjectName>(
        &self,
        list: impl Fn() -> BoxStream<'static, object_store::Result<ObjectMeta>>,
    ) -> Result<Vec<(N, ObjectMeta)>> {
        let objects: Vec<ObjectMeta> = self.retry(|| list().try_collect()).await?;
        self.usage.lists.add(objects.len() as u64 / PAGE + 1);
        let mut named: Vec<_> = objects
            .into_iter()
            .filter_map(|object| Some((N::parse(object.location.as_ref())?, object)))
            .collect();
        named.sort_by(|(a, _), (b, _)| a.cmp(b));
        Ok(named)
    }
}

fn path(name: impl ToString) -> Path {
    Path::from(name.to_string())
}
