//! Rows of index parts, which are read for several parts in one scan.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use tributary_journal::disk;

use crate::family::index::PartKey;
use crate::family::one;
use crate::shard::model::view::View;

/// Some rows of one index part, by their numbers.
pub(super) struct PartRows(BTreeMap<u32, Bytes>);

impl PartRows {
    /// Reads the given rows of each part.
    pub(super) async fn read(
        view: &View,
        wanted: Vec<(&PartKey, BTreeSet<u32>)>,
    ) -> disk::Result<Vec<Self>> {
        let mut ranges = Vec::new();
        for (part, numbers) in &wanted {
            ranges.extend(numbers.iter().map(|number| one(part.row(*number))));
        }
        let mut found = view.index_rows(ranges).await?.into_iter();
        let of_part = |(_, numbers): (&PartKey, BTreeSet<u32>)| {
            let rows = numbers.into_iter().zip(found.by_ref());
            PartRows(rows.filter_map(|(number, mut rows)| Some((number, rows.pop()?.1))).collect())
        };
        Ok(wanted.into_iter().map(of_part).collect())
    }

    /// A missing row has an empty value, which then fails its checksum.
    pub(super) fn row(&self, number: u32) -> &[u8] {
        self.0.get(&number).map_or(&[][..], |value| &value[..])
    }

    pub(super) fn rows(&self, numbers: impl Iterator<Item = u32>) -> Vec<&[u8]> {
        numbers.map(|number| self.row(number)).collect()
    }
}
