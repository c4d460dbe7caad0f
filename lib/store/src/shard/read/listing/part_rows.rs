//! Term rows of index parts, which are read for several parts in one scan.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use tokio::task::consume_budget;

use crate::index::TermRow;
use crate::run::Run;
use crate::shard::model::view::View;

/// Some term rows of one index part, by their numbers.
pub(super) struct PartRows(BTreeMap<u32, Arc<TermRow>>);

impl PartRows {
    /// Reads the given rows of each part.
    pub(super) async fn read(
        view: &View,
        wanted: Vec<(&Run, BTreeSet<u32>)>,
    ) -> tributary_disk::Result<Vec<Self>> {
        let mut rows = Vec::new();
        for (part, numbers) in &wanted {
            rows.extend(numbers.iter().map(|number| (*part, *number)));
        }
        for _ in &rows {
            // Rows from the cache never wait, so let other tasks run now and then.
            consume_budget().await;
        }
        let mut found = view.term_rows(&rows).await?.into_iter();
        Ok(wanted
            .into_iter()
            .map(|(_, numbers)| PartRows(numbers.into_iter().zip(found.by_ref()).collect()))
            .collect())
    }

    /// Returns the rows with these numbers. Rows that were not read are skipped, which their reader
    /// reports as damage.
    pub(super) fn rows(&self, numbers: impl Iterator<Item = u32>) -> Vec<Arc<TermRow>> {
        numbers.filter_map(|number| self.0.get(&number).cloned()).collect()
    }
}
