//! Selects the objects from which shards are restored. The plan of a restore, the restore itself
//! and the verification all ask this module, so they cannot disagree.
//!
//! It reads listings, manifests and the indexes of log objects, but no data.

use std::collections::{BTreeMap, BTreeSet};

use futures::{StreamExt, TryStreamExt, stream};
use tributary_metadata::BackupState;
use tributary_proto::{ShardId, Timeline};
use tributary_time::{Millis, Timestamp};

use super::bucket::{Bucket, SMALL_READS};
use super::chain::{Chain, Chains};
use super::log_object::{EntryRange, LogIndex};
use super::names::{LogName, MANIFESTS, ManifestName, TABLES, TableName, newest_until};
use super::restore_record::valid_until;
use super::retention::by_shard;
use crate::error::{Result, unless_damaged};

/// A backup chain that ends more than this before the time to restore is checked for a gap. It is
/// three of the longest upload intervals.
const MAX_SHORTFALL: Millis = Millis::from_mins(3);
/// The number of log objects after the time to restore that the check for a gap looks at. So many
/// consecutive ones suffice to find entries of every shard.
const OBJECTS_OF_ALL_SHARDS: usize = 256;

#[derive(Default)]
pub(crate) struct Selector {
    /// The log objects that the last call of `select` has seen. Objects never change, so the next
    /// call reads only the indexes of new ones.
    log: BTreeMap<LogName, LogObject>,
    /// Manifests and log objects that have turned out to be unusable when their data was read.
    damaged: BTreeSet<String>,
}

struct LogObject {
    bytes: u64,
    /// The index of the entries in the object, or `None` if it is damaged.
    index: Option<LogIndex>,
}

/// Returns the argument for [`Selector::select`] that asks for all shards of a cluster, each in its
/// latest timeline.
pub(crate) fn all_shards(shards: u16) -> BTreeMap<ShardId, Timeline> {
    (0..shards).map(|shard| (ShardId(shard), Timeline(u32::MAX))).collect()
}

impl Selector {
    /// Returns the backup chain that restores each shard as of `until`. A chain is in the shard's
    /// latest timeline before the one that `shards` has for it.
    pub(crate) async fn select(
        &mut self,
        bucket: &Bucket,
        shards: &BTreeMap<ShardId, Timeline>,
        until: Timestamp,
    ) -> Result<Chains> {
        let records = bucket.restore_records().await?;
        let mut manifests: Vec<ManifestName> = bucket.names(MANIFESTS).await?;
        manifests.retain(|name| shards.get(&name.shard).is_some_and(|next| name.timeline < *next));
        let tables = bucket.list::<TableName>(TABLES).await?;
        let sizes: BTreeMap<_, _> =
            tables.into_iter().map(|(name, file)| (name, file.size)).collect();

        let mut ends = BTreeMap::new();
        let mut searches = Vec::new();
        for (shard, mut names) in by_shard(&manifests) {
            let generation_at = |time| Some(newest_until(&names, time)?.timeline.generation());
            let end = valid_until(&records, until, generation_at);
            names.retain(|name| name.time <= end);
            ends.insert(shard, end);
            searches.push(self.newest_complete_tables(bucket, names, &sizes));
        }
        let found: Vec<_> = stream::iter(searches).buffered(SMALL_READS).try_collect().await?;
        let mut chains: Chains =
            found.into_iter().flatten().map(|chain| (chain.tables.shard, chain)).collect();
        if let Some(from) = chains.values().map(|chain| chain.tables.log_from).min() {
            self.read_indexes(bucket, from, until).await?;
            self.extend_chains(&mut chains, shards, &ends);
            // Without any log up to that time, it is one of the daily backups, whose log has
            // expired.
            if until < Timestamp::MAX && !self.log.is_empty() {
                Box::pin(look_beyond(bucket, &mut chains, &ends, until)).await?;
            }
        }
        Ok(chains)
    }

    /// Marks a manifest or log object as damaged, so that later selections do without it.
    pub(crate) fn exclude(&mut self, name: impl ToString) {
        self.damaged.insert(name.to_string());
    }

    /// The usable log objects of the last selection that have wanted entries, with their sizes.
    pub(crate) fn log_with(&self, is_wanted: impl Fn(&EntryRange) -> bool) -> Vec<(LogName, u64)> {
        let objects = self.log.iter().filter(|(name, object)| {
            self.is_usable(name)
                && object.index.iter().flat_map(|index| &index.ranges).any(&is_wanted)
        });
        objects.map(|(name, object)| (*name, object.bytes)).collect()
    }

    fn is_usable(&self, name: impl ToString) -> bool {
        !self.damaged.contains(&name.to_string())
    }

    /// Starts a chain from the newest of a shard's manifests whose files are all in the bucket.
    /// Earlier tables of the same timeline will do, since they lead to the same state with more
    /// log.
    async fn newest_complete_tables(
        &self,
        bucket: &Bucket,
        names: Vec<ManifestName>,
        sizes: &BTreeMap<TableName, u64>,
    ) -> Result<Option<Chain>> {
        let Some(&newest) = names.last() else { return Ok(None) };
        for name in names.into_iter().rev() {
            if name.timeline != newest.timeline || !self.is_usable(name) {
                continue;
            }
            let Some(part) = unless_damaged(bucket.manifest(name).await)? else { continue };
            let size_of = |hash| sizes.get(&TableName { shard: name.shard, hash });
            if part.files.iter().all(|file| size_of(file.hash) == Some(&file.bytes)) {
                let bytes = part.files.iter().map(|file| file.bytes).sum();
                return Ok(Some(Chain::new(name, bytes, newest)));
            }
        }
        Ok(None)
    }

    async fn read_indexes(
        &mut self,
        bucket: &Bucket,
        from: Timestamp,
        until: Timestamp,
    ) -> Result<()> {
        let mut listed: BTreeMap<_, _> = bucket.list_log(from, until).await?.into_iter().collect();
        self.log
            .retain(|name, known| known.index.is_some() && listed.get(name) == Some(&known.bytes));
        listed.retain(|name, _| !self.log.contains_key(name));
        let mut objects = stream::iter(listed)
            .map(|(name, bytes)| async move {
                let index = unless_damaged(bucket.log_index(name, bytes).await)?;
                Result::Ok((name, LogObject { bytes, index }))
            })
            .buffer_unordered(SMALL_READS);
        while let Some((name, object)) = objects.try_next().await? {
            self.log.insert(name, object);
        }
        Ok(())
    }

    fn extend_chains(
        &self,
        chains: &mut Chains,
        shards: &BTreeMap<ShardId, Timeline>,
        ends: &BTreeMap<ShardId, Timestamp>,
    ) {
        let mut early = Vec::new();
        for (name, object) in &self.log {
            let is_in_time = |shard: &ShardId| name.time <= ends[shard];
            let Some(index) = &object.index else {
                for (shard, chain) in chains.iter_mut() {
                    if is_in_time(shard) {
                        chain.note_unreadable(name.time);
                    }
                }
                continue;
            };
            let is_usable = self.is_usable(name);
            for range in &index.ranges {
                let Some(chain) = chains.get_mut(&range.shard) else { continue };
                if is_in_time(&range.shard) && range.timeline < shards[&range.shard] {
                    chain.expect_entries(range.timeline, range.end);
                    if is_usable && !chain.extend(*range, name.time) {
                        early.push((*range, name.time));
                    }
                }
            }
        }
        // The clock of a new leader may have been behind that of the old one.
        early.sort_by_key(|(range, _)| range.first);
        for (range, time) in early {
            if let Some(chain) = chains.get_mut(&range.shard) {
                chain.extend(range, time);
            }
        }
    }
}

/// Finds out whether the chains that end long before `until` have a gap. A chain may end early
/// because the cluster was down, or because objects are missing. The first entries after that time
/// tell which.
async fn look_beyond(
    bucket: &Bucket,
    chains: &mut Chains,
    ends: &BTreeMap<ShardId, Timestamp>,
    until: Timestamp,
) -> Result<()> {
    let mut short: BTreeMap<_, _> = chains
        .iter_mut()
        .filter(|(shard, chain)| ends[shard] == until && chain.time < until - MAX_SHORTFALL)
        .collect();
    if short.is_empty() {
        return Ok(());
    }
    let later = bucket.list_log(until + Millis::ONE, Timestamp::MAX).await?;
    for (name, bytes) in later.into_iter().take(OBJECTS_OF_ALL_SHARDS) {
        let Some(index) = unless_damaged(bucket.log_index(name, bytes).await)? else { continue };
        for range in index.ranges {
            if let Some(chain) = short.remove(&range.shard)
                && chain.tables.timeline == range.timeline
            {
                chain.expect_entries(range.timeline, range.first);
            }
        }
    }
    Ok(())
}

/// Makes each chain expect the entries that the cluster has recorded as uploaded, so that it has a
/// gap if it ends before them.
pub(crate) fn expect_uploaded(chains: &mut Chains, backup: &BackupState) {
    for (shard, chain) in chains {
        if let Some(uploaded) = backup.shards.get(&shard.0) {
            chain.expect_entries(uploaded.timeline, uploaded.entries);
        }
    }
}
