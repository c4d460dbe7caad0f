//! The first step of a restore, before the core starts.

use tracing::{info, warn};
use tributary_access::stored::Stored;
use tributary_journal::disk::Files;
use tributary_link::pki::CertificateAuthority;
use tributary_metadata::{ClusterMetadata, RestoredState};
use tributary_model::rfc3339;
use tributary_raft::LinkedCore;

use crate::error::{BackupError, Result};
use crate::objects::bucket::Bucket;
use crate::objects::metadata_object;
use crate::objects::names::{GENERATIONS, GenerationName, MANIFESTS, METADATA, RULES, StateName};
use crate::objects::retention::earliest_ms;

pub struct Restore<'a> {
    pub source: &'a Bucket,
    /// The time to go back to. The default is the end of the backup.
    pub until_ms: Option<i64>,
    pub target: RestoreTarget<'a>,
}

#[derive(Clone, Copy)]
pub enum RestoreTarget<'a> {
    /// The old cluster begins anew, and uploads to this bucket, to which the old cores no longer
    /// can.
    Cluster { backup: Option<&'a Bucket> },
    /// A cluster of its own gets the old one's data. Nothing is written to any bucket.
    Copy,
}

impl Restore<'_> {
    /// Writes the old cluster metadata into an empty data folder, and returns the old CA. The core
    /// that starts from the folder restores the shards.
    pub async fn prepare(&self, files: &dyn Files) -> Result<Option<CertificateAuthority>> {
        let Restore { source, until_ms, target } = *self;
        if LinkedCore::has_started(files).await? {
            return Err(BackupError::FolderInUse);
        }
        let no_backup = || BackupError::NoBackup { url: source.url.clone() };
        source.marker().await?.ok_or_else(no_backup)?;
        let newest = self.newest(METADATA, i64::MAX, metadata_object::decode).await?;
        let (mut metadata, ca) = newest.ok_or_else(no_backup)?;
        let generation = metadata.membership.generation;
        if let Some(until_ms) = until_ms {
            metadata = self.metadata_at(until_ms, metadata).await?;
        }
        let rule_states = self
            .newest(RULES, until_ms.unwrap_or(i64::MAX), Stored::decode)
            .await?
            .unwrap_or_default();
        let generation = self.next_generation(generation, &metadata.membership.cluster).await?;
        info!(
            cluster = metadata.membership.cluster,
            generation, "this core restores a cluster from {}", source.url
        );
        if matches!(target, RestoreTarget::Cluster { backup } if backup.is_none_or(|backup| backup.url != source.url))
        {
            warn!(
                "backup.url is not {}, so old cores that still run go on uploading there, and their edges drop what they have kept",
                source.url
            );
        }
        let is_copy = matches!(target, RestoreTarget::Copy);
        let state = RestoredState { metadata, rule_states, generation, until_ms, is_copy };
        LinkedCore::prepare_restore(files, &state).await?;
        Ok(ca)
    }

    /// The cluster metadata at a time, with the nodes of the `latest`, since these are the ones
    /// that run now.
    async fn metadata_at(&self, until_ms: i64, latest: ClusterMetadata) -> Result<ClusterMetadata> {
        let names: Vec<StateName> = self.source.names(METADATA).await?;
        let earliest_ms = earliest_ms(&self.source.names(MANIFESTS).await?)
            .max(names.iter().map(|name| name.time_ms).min());
        let then = self.newest(METADATA, until_ms, metadata_object::decode).await?;
        let then = match then {
            Some((then, _)) if earliest_ms <= Some(until_ms) => then,
            _ => {
                return Err(BackupError::TooEarly {
                    until: rfc3339::format(until_ms),
                    earliest: rfc3339::format(earliest_ms.unwrap_or_default()),
                });
            }
        };
        let mut metadata = latest;
        metadata.membership.settings = then.membership.settings;
        metadata.tenant_registry = then.tenant_registry;
        metadata.rule_files = then.rule_files;
        Ok(metadata)
    }

    /// Reads the newest intact object in a folder that existed at a time.
    async fn newest<T>(
        &self,
        folder: &str,
        until_ms: i64,
        decode: fn(&[u8]) -> Option<T>,
    ) -> Result<Option<T>> {
        let names: Vec<StateName> = self.source.names(folder).await?;
        for name in names.into_iter().rev().filter(|name| name.time_ms <= until_ms) {
            match self
                .source
                .state(name)
                .await
                .and_then(|content| decode(&content).ok_or_else(|| BackupError::damaged(name)))
            {
                Err(error @ BackupError::Damaged { .. }) => {
                    warn!("{error}, so an earlier one is restored");
                }
                read => return read.map(Some),
            }
        }
        Ok(None)
    }

    /// Returns a generation that no earlier start of the cluster has had, and claims it in the
    /// bucket to which it will upload.
    async fn next_generation(&self, known: u16, cluster: &str) -> Result<u16> {
        let claimed = self.source.names(GENERATIONS).await?;
        let mut generation = claimed.last().map_or(known, |GenerationName(last)| known.max(*last));
        if let RestoreTarget::Cluster { backup: Some(backup) } = self.target {
            backup.claim(cluster).await?;
        }
        loop {
            generation = generation.checked_add(1).ok_or(BackupError::TooManyRestores)?;
            let RestoreTarget::Cluster { backup: Some(backup) } = self.target else {
                return Ok(generation);
            };
            // The content is not empty, since some tools do not copy empty objects.
            if backup.create(GenerationName(generation), cluster.to_owned().into()).await? {
                return Ok(generation);
            }
        }
    }
}
