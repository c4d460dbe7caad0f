//! Reads the entries of runs: those of some ids for queries, or all of them for compaction.

use std::sync::Arc;

use bytes::Bytes;
use tributary_disk::{ColumnFamilyId, DiskError, ErrorKind, KeyValue, Snapshot};
use tributary_model::codec::hex;
use tributary_selection::ReadCounts;

use crate::family::{self, Damaged, after_prefix};
use crate::run::{Chunk, Slice};

/// The maximum number of chunks that one page of [`EntryReader::pages`] may load.
const PAGE_CHUNKS: usize = 2048;

/// A reader of the entries of runs, in a snapshot of a shard's database.
#[derive(Clone, Copy)]
pub(crate) struct EntryReader<'a> {
    pub(crate) snapshot: &'a dyn Snapshot,
    /// The shard's folder, for errors.
    pub(crate) dir: &'a str,
}

/// An entry that was asked for by its id.
#[derive(Clone, Debug)]
pub(crate) struct FoundEntry {
    /// The position of the entry's id among the ids that were asked for.
    pub(crate) series: usize,
    /// The position of the entry's slice among the slices that were asked for.
    pub(crate) slice: usize,
    pub(crate) value: Bytes,
}

/// All entries of some slices in a range of ids.
#[derive(Debug, Default)]
pub(crate) struct EntryPage {
    /// The entries, sorted by id and then by the position of their slice.
    pub(crate) entries: Vec<PageEntry>,
    /// The id with which the next page begins. `None` after the last page.
    pub(crate) next_id: Option<u128>,
}

/// An entry in an [`EntryPage`].
#[derive(Debug)]
pub(crate) struct PageEntry {
    pub(crate) id: u128,
    /// The position of the entry's slice among the slices that were read.
    pub(crate) slice: usize,
    pub(crate) value: Bytes,
}

/// A part of a large read that one call of [`EntryReader::find`] can handle.
pub(crate) struct ReadPage<'p, 's> {
    /// The position of the first of `ids` among all ids of the read.
    pub(crate) first: usize,
    pub(crate) ids: &'p [u128],
    pub(crate) slices: &'p [Slice<'s>],
}

impl EntryReader<'_> {
    /// Returns the entries of these ids in these slices, sorted by the position of the id, and then
    /// by that of the slice. It loads each chunk once, and adds it to `counts`.
    pub(crate) async fn find(
        self,
        slices: &[Slice<'_>],
        ids: &[u128],
        counts: &mut ReadCounts,
    ) -> tributary_disk::Result<Vec<FoundEntry>> {
        let mut wanted: Vec<_> = ids.iter().copied().zip(0..).collect();
        wanted.sort_unstable();
        let sorted_ids: Arc<[u128]> = wanted.iter().map(|(id, _)| *id).collect();
        let mut found = Vec::new();
        for family in [family::ARCHIVE, family::RECENT] {
            let is_wanted = |(_, slice): &(usize, &Slice<'_>)| {
                slice.run.rows().family() == family && slice.run.may_have(&sorted_ids, |id| *id)
            };
            let family_slices: Vec<_> = slices.iter().enumerate().filter(is_wanted).collect();
            if family_slices.is_empty() {
                continue;
            }
            let prefixes = family_slices.iter().map(|(_, slice)| slice.prefix().done()).collect();
            let rows = self.snapshot.covering(family, prefixes, Arc::clone(&sorted_ids)).await?;
            for ((slice, _), rows) in family_slices.into_iter().zip(rows) {
                let mut left = wanted.as_slice();
                for (key, value) in &rows {
                    counts.rows += 1;
                    counts.bytes += (key.len() + value.len()) as u64;
                    take_entries(value, slice, &mut left, &mut found)
                        .map_err(|damage| self.damaged(family, key, damage))?;
                }
            }
        }
        found.sort_unstable_by_key(|entry| (entry.series, entry.slice));
        Ok(found)
    }

    /// Divides a read into pages, which are calls of [`find`](Self::find) with a limited size, even
    /// if each entry is in another chunk.
    pub(crate) fn pages<'p, 's>(
        slices: &'p [Slice<'s>],
        ids: &'p [u128],
    ) -> impl Iterator<Item = ReadPage<'p, 's>> {
        (0..).step_by(PAGE_CHUNKS).zip(ids.chunks(PAGE_CHUNKS)).flat_map(move |(first, ids)| {
            slices.chunks(PAGE_CHUNKS / ids.len()).map(move |slices| ReadPage {
                first,
                ids,
                slices,
            })
        })
    }

    /// Returns for each id whether one of the slices has an entry for it.
    pub(crate) async fn contains(
        self,
        slices: &[Slice<'_>],
        ids: &[u128],
    ) -> tributary_disk::Result<Vec<bool>> {
        let mut is_found = vec![false; ids.len()];
        let pages: Vec<_> = EntryReader::pages(slices, ids).collect();
        for ReadPage { first, ids, slices } in pages {
            for entry in self.find(slices, ids, &mut ReadCounts::default()).await? {
                is_found[first + entry.series] = true;
            }
        }
        Ok(is_found)
    }

    /// Returns one page of the entries of all slices, starting at `first_id`. It loads at most
    /// `chunks` chunks of each slice, and ends at the last id up to which all slices were read.
    pub(crate) async fn page(
        self,
        slices: &[Slice<'_>],
        first_id: u128,
        chunks: usize,
    ) -> tributary_disk::Result<EntryPage> {
        let mut entries = Vec::new();
        let mut last_id = u128::MAX;
        for (at, slice) in slices.iter().enumerate() {
            let family = slice.run.rows().family();
            let range =
                (slice.prefix().u128(first_id).done(), after_prefix(&slice.prefix().done()));
            let rows = self.snapshot.page(family, range, chunks).await?;
            let before = entries.len();
            for row in &rows {
                add_entries(row, at, first_id, &mut entries)
                    .map_err(|damage| self.damaged(family, &row.0, damage))?;
            }
            if rows.len() == chunks
                && let Some(last) = entries[before..].last()
            {
                last_id = last_id.min(last.id);
            }
        }
        entries.retain(|entry| entry.id <= last_id);
        // This sort is stable, and fast for input that consists of sorted sequences.
        entries.sort_by_key(|entry| entry.id);
        Ok(EntryPage { entries, next_id: last_id.checked_add(1) })
    }

    /// The error for an entry that cannot be decoded.
    pub(crate) fn damaged_entry(self, slice: Slice<'_>, id: u128, damage: Damaged) -> DiskError {
        self.damaged(slice.run.rows().family(), &slice.prefix().u128(id).done(), damage)
    }

    pub(crate) fn damaged(self, family: ColumnFamilyId, key: &[u8], damage: Damaged) -> DiskError {
        let path = format!("{}/{}", self.dir, family::NAMES[family]);
        DiskError::new(ErrorKind::Corrupt, path, "reading", format!("row {}: {damage}", hex(key)))
    }
}

/// Removes the ids that a chunk covers from the front of `wanted`, and adds the chunk's entries for
/// them to `found`.
fn take_entries(
    value: &Bytes,
    slice: usize,
    wanted: &mut &[(u128, usize)],
    found: &mut Vec<FoundEntry>,
) -> Result<(), Damaged> {
    let chunk = Chunk::open(value)?;
    let mut at = wanted.first().map_or(0, |(id, _)| chunk.first_from(*id));
    while let Some(&(id, series)) = wanted.first()
        && at < chunk.len()
    {
        if chunk.id(at) < id {
            at += 1;
            continue;
        }
        if chunk.id(at) == id {
            found.push(FoundEntry { series, slice, value: value.slice_ref(chunk.entry(at)?) });
        }
        *wanted = &wanted[1..];
    }
    Ok(())
}

fn add_entries(
    (_, value): &KeyValue,
    slice: usize,
    first_id: u128,
    entries: &mut Vec<PageEntry>,
) -> Result<(), Damaged> {
    let chunk = Chunk::open(value)?;
    for at in chunk.first_from(first_id)..chunk.len() {
        entries.push(PageEntry {
            id: chunk.id(at),
            slice,
            value: value.slice_ref(chunk.entry(at)?),
        });
    }
    Ok(())
}
