//! The rows of one folder's families, with all versions that are still needed.
//!
//! Batches are numbered, and each row keeps its versions by batch number. A snapshot is a batch
//! number, and so are the last flush and the point to which a crash takes the rows back.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;

use bytes::Bytes;

use super::rng::SeededRng;
use crate::{Batch, KeyRange, KeyValue, Op};

type Versions = Vec<(u64, Option<Bytes>)>;
type Name = &'static str;

#[derive(Clone, Default)]
pub(super) struct Tables {
    families: BTreeMap<Name, BTreeMap<Bytes, Versions>>,
    batches: u64,
    flushed: u64,
    snapshots: BTreeMap<u64, usize>,
    /// The rows that have old versions or are deleted, and so may be cleaned up.
    with_old_versions: BTreeSet<(Name, Bytes)>,
    pub(super) is_open: bool,
    /// Whether a flush or a write failed. Then all writes fail until the families are opened again.
    pub(super) has_failed: bool,
    /// Whether some of the files were removed. Then the families cannot be opened again.
    pub(super) is_torn: bool,
}

impl Tables {
    pub(super) fn add_families(&mut self, names: &[Name]) {
        for name in names {
            self.families.entry(name).or_default();
        }
    }

    pub(super) fn names(&self) -> impl Iterator<Item = Name> + '_ {
        self.families.keys().copied()
    }

    /// Sets the rows of the column family `name`. They count as flushed, and so survive a crash.
    pub(super) fn fill(&mut self, name: Name, rows: Vec<KeyValue>) {
        let rows = rows.into_iter().map(|(key, value)| (key, vec![(0, Some(value))]));
        self.families.insert(name, rows.collect());
    }

    /// The current rows of one family.
    pub(super) fn current_rows(&self, name: Name) -> impl Iterator<Item = (&Bytes, &Bytes)> {
        let rows = self.families[name].iter();
        rows.filter_map(|(key, versions)| Some((key, seen(versions, u64::MAX)?)))
    }

    pub(super) fn write(&mut self, names: &[Name], batch: Batch) {
        self.batches += 1;
        for op in batch.ops {
            match op {
                Op::Put(family, key, value) => {
                    self.put(names[family], key.into(), Some(value.into()));
                }
                Op::Delete(family, key) => self.put(names[family], key.into(), None),
                Op::DeleteRange(family, from, to) => {
                    let range = (from, to);
                    for (key, _) in self.rows(names[family], self.batches, &range, usize::MAX) {
                        self.put(names[family], key, None);
                    }
                }
            }
        }
    }

    pub(super) fn flip(&mut self, family: &str, range: &KeyRange) -> usize {
        let mut flipped = 0;
        for versions in self.in_range(family, range) {
            for value in versions.iter_mut().filter_map(|(_, value)| value.as_mut()) {
                let mut bytes = value.to_vec();
                let middle = bytes.len() / 2;
                bytes[middle] ^= 1;
                *value = bytes.into();
                flipped += 1;
            }
        }
        flipped
    }

    fn in_range(
        &mut self,
        family: &str,
        (from, to): &KeyRange,
    ) -> impl Iterator<Item = &mut Versions> {
        let rows = self.families.iter_mut().filter(move |(name, _)| **name == family);
        let rows = rows.flat_map(|(_, rows)| rows.iter_mut());
        let is_in = move |key: &Bytes| **key >= **from && **key < **to;
        rows.filter(move |(key, _)| is_in(key)).map(|(_, versions)| versions)
    }

    pub(super) fn flush(&mut self) {
        self.flushed = self.batches;
        self.remove_old_versions();
    }

    pub(super) fn snapshot(&mut self) -> u64 {
        *self.snapshots.entry(self.batches).or_default() += 1;
        self.batches
    }

    pub(super) fn release(&mut self, snapshot: u64) {
        if let Some(count) = self.snapshots.get_mut(&snapshot) {
            *count -= 1;
            if *count == 0 {
                self.snapshots.remove(&snapshot);
            }
        }
    }

    pub(super) fn rows(
        &self,
        name: Name,
        at: u64,
        range: &KeyRange,
        limit: usize,
    ) -> Vec<KeyValue> {
        if range.0 >= range.1 {
            return Vec::new();
        }
        let bounds = (Bound::Included(range.0.as_slice()), Bound::Excluded(range.1.as_slice()));
        self.families[name]
            .range::<[u8], _>(bounds)
            .filter_map(|(key, versions)| Some((key.clone(), seen(versions, at)?.clone())))
            .take(limit)
            .collect()
    }

    /// Takes the rows back to the last flush, or to a batch after it, as the end of a process does.
    pub(super) fn crash(&mut self, rng: &mut SeededRng) {
        let unflushed = (self.batches - self.flushed) as usize;
        let at = self.flushed + rng.up_to(unflushed) as u64;
        for rows in self.families.values_mut() {
            rows.retain(|_, versions| {
                versions.retain(|(batch, _)| *batch <= at);
                seen(versions, at).is_some()
            });
        }
        self.batches = at;
        self.flushed = at;
        self.snapshots.clear();
        self.is_open = false;
        self.has_failed = false;
        self.remove_old_versions();
    }

    pub(super) fn is_flushed(&self) -> bool {
        self.batches == self.flushed
    }

    /// Closes the families. Like RocksDB, this flushes what is left; if that fails, unflushed rows
    /// may be lost as in a crash.
    pub(super) fn close(&mut self, can_flush: bool) {
        if can_flush && !self.has_failed {
            self.flush();
        } else {
            self.crash(&mut SeededRng::new(self.batches));
        }
        self.is_open = false;
    }

    pub(super) fn bytes(&self) -> u64 {
        let rows = self.families.values().flatten();
        rows.filter_map(|(key, versions)| Some(key.len() + seen(versions, u64::MAX)?.len()))
            .map(|len| len as u64)
            .sum()
    }

    fn put(&mut self, name: Name, key: Bytes, value: Option<Bytes>) {
        let versions = self.families.entry(name).or_default().entry(key.clone()).or_default();
        if versions.last().is_some_and(|(batch, _)| *batch == self.batches) {
            versions.pop();
        }
        let is_only_version = versions.is_empty() && value.is_some();
        versions.push((self.batches, value));
        if !is_only_version {
            self.with_old_versions.insert((name, key));
        }
    }

    /// Removes the versions that neither a snapshot nor a crash can need.
    fn remove_old_versions(&mut self) {
        let oldest = self.snapshots.keys().next().copied().unwrap_or(u64::MAX).min(self.flushed);
        let families = &mut self.families;
        self.with_old_versions.retain(|(name, key)| {
            let Some(rows) = families.get_mut(name) else {
                return false;
            };
            let Some(versions) = rows.get_mut(key) else {
                return false;
            };
            let old = versions.iter().take_while(|(batch, _)| *batch <= oldest).count();
            versions.drain(..old.saturating_sub(1));
            match versions.as_slice() {
                [(batch, None)] if *batch <= oldest => {
                    rows.remove(key);
                    false
                }
                [(_, Some(_))] => false,
                _ => true,
            }
        });
    }
}

fn seen(versions: &Versions, at: u64) -> Option<&Bytes> {
    versions.iter().rev().find(|(batch, _)| *batch <= at)?.1.as_ref()
}

#[cfg(test)]
mod tests {
    use super::*;

    const NAMES: [Name; 1] = ["rows"];

    fn put(tables: &mut Tables, key: &str, value: &str) {
        let mut batch = Batch::default();
        batch.put(0, key, value);
        tables.write(&NAMES, batch);
    }

    #[test]
    fn unneeded_versions_are_removed() {
        let mut tables = Tables::default();
        tables.add_families(&NAMES);
        for round in 0..10 {
            put(&mut tables, "key", &round.to_string());
        }
        let mut batch = Batch::default();
        put(&mut tables, "gone", "x");
        batch.delete(0, "gone");
        tables.write(&NAMES, batch);
        let held = tables.snapshot();
        put(&mut tables, "key", "last");
        tables.flush();
        assert_eq!(tables.families["rows"][&b"key"[..]].len(), 2);
        tables.release(held);
        tables.flush();
        assert_eq!(tables.families["rows"].len(), 1);
        assert_eq!(tables.families["rows"][&b"key"[..]].len(), 1);
        assert!(tables.with_old_versions.is_empty());
    }
}
