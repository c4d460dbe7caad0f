//! Reads the rows of index parts, through the shard's cache.

use std::sync::Arc;

use tributary_disk::DiskError;
use tributary_model::codec::Reader;
use tributary_model::{GroupId, SeriesId};

use crate::definition::{Definition, SeriesRef};
use crate::family::{self, Damaged, single_key_range};
use crate::index::{self, Directory, MatchedOrdinals, Member, MemberRow, TermRow};
use crate::run::{Content, Run, SeriesKind};
use crate::shard::model::index_cache::{CacheKey, CachedRow, Entry};
use crate::shard::model::view::View;

/// The number of member rows that are read together. They mostly have about 10 KiB each.
const MEMBER_ROWS_PER_READ: usize = 32;

/// A function that decodes a row of an index part, given its number and its value.
type Decode = fn(u32, &[u8]) -> Result<CachedRow, Damaged>;

impl View {
    /// Returns the directory of each part.
    pub(super) async fn directories(
        &self,
        parts: &[&Run],
    ) -> tributary_disk::Result<Vec<Arc<Directory>>> {
        let rows: Vec<_> = parts.iter().map(|part| (*part, 0)).collect();
        let decode: Decode = |_, row| Ok(CachedRow::Directory(Directory::decode(row)?.into()));
        self.cached_rows(&rows, decode, |row| match row {
            CachedRow::Directory(directory) => Some(directory),
            _ => None,
        })
        .await
    }

    /// Returns term rows of parts by their numbers.
    pub(super) async fn term_rows(
        &self,
        rows: &[(&Run, u32)],
    ) -> tributary_disk::Result<Vec<Arc<TermRow>>> {
        let decode: Decode =
            |number, row| Ok(CachedRow::Terms(TermRow::decode(number, row)?.into()));
        self.cached_rows(rows, decode, |row| match row {
            CachedRow::Terms(terms) => Some(terms),
            _ => None,
        })
        .await
    }

    /// Passes the groups or series that were found in a part to `take`, in the order of their ids.
    pub(super) async fn each_member(
        &self,
        part: &Run,
        found: &MatchedOrdinals,
        mut take: impl FnMut(Member) -> tributary_disk::Result<()>,
    ) -> tributary_disk::Result<()> {
        let decode: Decode =
            |number, row| Ok(CachedRow::Members(MemberRow::decode(number, row)?.into()));
        for numbers in found.rows().chunks(MEMBER_ROWS_PER_READ) {
            let rows: Vec<_> = numbers.iter().map(|number| (part, *number)).collect();
            let rows = self
                .cached_rows(&rows, decode, |row| match row {
                    CachedRow::Members(members) => Some(members),
                    _ => None,
                })
                .await?;
            for (number, row) in numbers.iter().zip(&rows) {
                for member in found.members(*number, row) {
                    take(member.map_err(|damage| self.damaged_part(part, damage))?)?;
                }
            }
            self.charge(0)?;
        }
        Ok(())
    }

    /// Returns the definition of a member of an index part, and its encoded size in bytes.
    pub(super) fn definition(
        &self,
        part: &Run,
        member: &Member,
    ) -> tributary_disk::Result<(Definition, usize)> {
        let series_ref = match part.content {
            Content::Index(SeriesKind::Series) => SeriesRef::Series(SeriesId(member.id)),
            _ => SeriesRef::Group(GroupId(member.id)),
        };
        let read = member.definition().and_then(|encoded| {
            Ok((Definition::read(series_ref, &mut Reader::new(encoded))?, encoded.len()))
        });
        read.map_err(|damage| self.damaged_part(part, damage.into()))
    }

    pub(super) fn damaged_part(&self, part: &Run, damage: Damaged) -> DiskError {
        self.damaged(part.rows().family(), &part.rows().index_row(0), damage)
    }

    /// Returns index rows, from the cache where possible. One scan of each column family reads the
    /// others. `expected` extracts the wanted kind of row.
    async fn cached_rows<T>(
        &self,
        rows: &[(&Run, u32)],
        decode: Decode,
        expected: fn(CachedRow) -> Option<T>,
    ) -> tributary_disk::Result<Vec<T>> {
        let key = |&(part, row): &(&Run, u32)| CacheKey::Row { run: part.number, row };
        let mut entries = self.index_cache.get(rows.iter().map(key));
        for family in [family::ARCHIVE, family::RECENT] {
            let is_missing =
                |at: &usize| entries[*at].is_none() && rows[*at].0.rows().family() == family;
            let missing: Vec<_> = (0..rows.len()).filter(is_missing).collect();
            let ranges = missing
                .iter()
                .map(|&at| single_key_range(rows[at].0.rows().index_row(rows[at].1)))
                .collect();
            let found = self.scan(family, ranges).await?;
            for (at, found) in missing.into_iter().zip(found) {
                let Some((row_key, value)) = found.first() else { continue };
                let row = decode(rows[at].1, value)
                    .map_err(|damage| self.damaged(family, row_key, damage))?;
                let entry = entries[at].insert(Entry { row, bytes: value.len() });
                self.index_cache.insert(key(&rows[at]), entry.clone());
            }
        }
        let found = rows.iter().zip(entries).map(|((part, _), entry)| {
            let row = entry.and_then(|entry| expected(entry.row));
            row.ok_or_else(|| self.damaged_part(part, index::MISSING))
        });
        found.collect()
    }
}
