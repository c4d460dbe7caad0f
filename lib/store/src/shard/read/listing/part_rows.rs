//! Term rows of index parts, which are read for several parts in one scan.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use tributary_journal::disk;

use crate::run::Run;
use crate::shard::model::view::View;

/// Some term rows of one index part, by their numbers.
pub(super) struct PartRows(BTreeMap<u32, Bytes>);

impl PartRows {
    /// Reads the given rows of each part.
    pub(super) async fn read(
        view: &View,
        wanted: Vec<(&Run, BTreeSet<u32>)>,
    ) -> disk::Result<Vec<Self>> {
        let mut rows = Vec::new();
        for (part, numbers) in &wanted {
            rows.extend(numbers.iter().map(|number| (*part, *number)));
        }
        let mut found = view.term_rows(&rows).await?.into_iter();
        let of_part = |(_, numbers): (&Run, BTreeSet<u32>)| {
            PartRows(numbers.into_iter().zip(found.by_ref()).collect())
        };
        Ok(wanted.into_iter().map(of_part).collect())
    }

    /// A row that was not read has an empty value, which then fails its checksum.
    fn row(&self, number: u32) -> &[u8] {
        self.0.get(&number).map_or(&[][..], |value| &value[..])
    }

    pub(super) fn rows(&self, numbers: impl Iterator<Item = u32>) -> Vec<&[u8]> {
        numbers.map(|number| self.row(number)).collect()
    }
}
