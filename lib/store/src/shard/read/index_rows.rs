//! Reads the rows of index parts and of the dictionary, through the shard's cache.

use std::ops::RangeInclusive;
use std::sync::Arc;

use bytes::Bytes;
use tributary_journal::disk::{self, ColumnFamilyId, DiskError};
use tributary_model::Tenant;

use crate::family::dictionary::Definition;
use crate::family::index::{PartKey, SeriesKind};
use crate::family::{self, Damaged, one};
use crate::index::{self, Directory};
use crate::shard::model::index_cache::{CacheKey, Content, Entry};
use crate::shard::model::view::View;

/// Number of definitions that are read from the dictionary together: at first, and at most. In
/// between, as many are read as probably have `DEFINITION_BYTES_PER_READ`.
const DEFINITIONS_PER_READ: RangeInclusive<usize> = 256..=4096;
const DEFINITION_BYTES_PER_READ: usize = 1 << 20;

impl View {
    /// Returns the directory of each part.
    pub(super) async fn directories(&self, parts: &[PartKey]) -> disk::Result<Vec<Arc<Directory>>> {
        let keys = parts.iter().map(|part| self.cache_key(part, 0)).collect();
        let found = self.cached_rows(family::INDEX, keys).await?;
        let directory = |(part, entry): (&PartKey, Option<Entry>)| match entry {
            Some(Entry { content: Content::Directory(directory), .. }) => Ok(directory),
            _ => Err(self.damaged_part(part, index::MISSING)),
        };
        parts.iter().zip(found).map(directory).collect()
    }

    /// Returns rows of parts by their numbers, which are not 0.
    pub(super) async fn index_rows(&self, rows: Vec<(&PartKey, u32)>) -> disk::Result<Vec<Bytes>> {
        let keys = rows.iter().map(|(part, number)| self.cache_key(part, *number)).collect();
        let found = self.cached_rows(family::INDEX, keys).await?;
        let value = |((part, _), entry): ((&PartKey, u32), Option<Entry>)| match entry {
            Some(Entry { content: Content::Row(value), .. }) => Ok(value),
            _ => Err(self.damaged_part(part, index::MISSING)),
        };
        rows.into_iter().zip(found).map(value).collect()
    }

    /// Returns the definitions of these ids. Groups and series that have expired have none.
    pub(super) async fn read_definitions(
        &self,
        tenant: &Tenant,
        kind: SeriesKind,
        ids: &[u128],
    ) -> disk::Result<Vec<Definition>> {
        let mut found = Vec::new();
        let mut left = ids;
        let mut at_once = *DEFINITIONS_PER_READ.start();
        while let Some(ids) =
            left.split_off(..at_once.min(left.len())).filter(|ids| !ids.is_empty())
        {
            let key = |id: &u128| CacheKey::Definition {
                tenant: tenant.clone(),
                series_ref: kind.series_ref(*id),
                last_expiry: self.catalogue.last_expiry,
            };
            let entries =
                self.cached_rows(family::DICTIONARY, ids.iter().map(key).collect()).await?;
            let bytes: usize = entries.iter().flatten().map(|entry| entry.bytes).sum();
            self.charge(bytes)?;
            at_once = (DEFINITION_BYTES_PER_READ * ids.len() / bytes.max(1))
                .clamp(1, *DEFINITIONS_PER_READ.end());
            for entry in entries.into_iter().flatten() {
                if let Content::Definition(definition) = entry.content {
                    found.push(definition);
                }
            }
        }
        Ok(found)
    }

    pub(super) fn damaged_part(&self, part: &PartKey, damage: Damaged) -> DiskError {
        self.damaged(family::INDEX, &part.row(0), damage)
    }

    fn cache_key(&self, part: &PartKey, number: u32) -> CacheKey {
        let series_refs = self.catalogue.parts[part].series_refs;
        CacheKey::IndexRow { part: part.clone(), series_refs, number }
    }

    /// Returns the entry of each key that has a row. One scan reads those that the cache lacks.
    async fn cached_rows(
        &self,
        family: ColumnFamilyId,
        keys: Vec<CacheKey>,
    ) -> disk::Result<Vec<Option<Entry>>> {
        let mut entries = self.index_cache.get(&keys);
        let missing = keys.into_iter().zip(&mut entries).filter(|(_, entry)| entry.is_none());
        let missing = Vec::from_iter(missing);
        let ranges = missing.iter().map(|(key, _)| one(key.row())).collect();
        for ((key, entry), rows) in missing.into_iter().zip(self.scan(family, ranges).await?) {
            let Some((row, value)) = rows.first() else { continue };
            let content =
                decode(&key, row, value).map_err(|damage| self.damaged(family, row, damage))?;
            let read = entry.insert(Entry { content, bytes: value.len() });
            self.index_cache.insert(key, read.clone());
        }
        Ok(entries)
    }
}

fn decode(key: &CacheKey, row: &[u8], value: &[u8]) -> Result<Content, Damaged> {
    Ok(match key {
        CacheKey::IndexRow { number: 0, .. } => {
            Content::Directory(Directory::decode(value)?.into())
        }
        CacheKey::IndexRow { .. } => {
            family::check_envelope(value)?;
            // The value shares its buffer with other rows, which the cache must not keep.
            Content::Row(Bytes::copy_from_slice(value))
        }
        CacheKey::Definition { .. } => Content::Definition(Definition::decode(row, value)?.1),
    })
}
