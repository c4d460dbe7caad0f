//! Writes the index of groups and series by day. A checkpoint writes a new part for each day that
//! has groups or series not indexed there yet; compaction merges the parts of a day, and drops
//! those of expired days.

use std::collections::BTreeMap;
use std::sync::Arc;

use tributary_journal::disk::{Batch, DeletedRange};
use tributary_model::Tenant;

use super::Writer;
use super::merge::{MergePolicy, first_to_merge};
use crate::family::index::{PartKey, SeriesKind};
use crate::family::{self, Day, after_prefix, all_of};
use crate::index;
use crate::shard::model::error::ShardError;
use crate::shard::model::index_part::index_part;

impl Writer {
    /// Returns for each day the index parts that are due to be merged, the oldest first.
    pub(super) fn parts_to_merge(&self) -> impl Iterator<Item = Vec<PartKey>> {
        let mut days = BTreeMap::<_, Vec<_>>::new();
        for (part, summary) in &self.catalogue.parts {
            days.entry((&part.tenant, part.of, part.day))
                .or_default()
                .push((part, summary.series_refs));
        }
        days.into_values().filter_map(|parts| {
            let series_refs: Vec<u64> =
                parts.iter().map(|(_, series_refs)| u64::from(*series_refs)).collect();
            let due = &parts[first_to_merge(&series_refs, MergePolicy::SizeTiered)..];
            (due.len() > 1).then(|| due.iter().map(|(part, _)| (*part).clone()).collect())
        })
    }

    /// Returns the index parts of expired days, grouped by tenant and kind.
    pub(super) fn parts_to_drop(&self) -> impl Iterator<Item = Vec<PartKey>> {
        let is_expired = |part: &&PartKey| self.is_day_expired(&part.tenant, part.of, part.day);
        let mut expired = BTreeMap::<_, Vec<_>>::new();
        for part in self.catalogue.parts.keys().filter(is_expired) {
            expired.entry((&part.tenant, part.of)).or_default().push(part.clone());
        }
        expired.into_values()
    }

    fn is_day_expired(&self, tenant: &Tenant, of: SeriesKind, day: Day) -> bool {
        let expired_ms = of.expired_ms(self.cutoffs_of(tenant));
        Day::of(expired_ms) >= day && expired_ms > i64::MIN
    }

    pub(super) async fn merge_parts(&mut self, parts: Vec<PartKey>) -> Result<bool, ShardError> {
        let snapshot = self.database.snapshot();
        let ranges = parts.iter().map(|part| all_of(part.prefix().done())).collect();
        let found = snapshot.scan(family::INDEX, ranges).await?;
        let values: Vec<Vec<_>> = found
            .into_iter()
            .map(|rows| rows.into_iter().map(|(_, value)| value).collect())
            .collect();
        let last = parts.last().expect("a merge has several parts").clone();
        let merged = index_part(index::merge(&values)?);
        let mut batch = Batch::default();
        parts.iter().for_each(|part| delete_part(part, &mut batch));
        for (number, row) in (0..).zip(merged.rows) {
            batch.put(family::INDEX, last.row(number), row);
        }
        self.database.write(batch).await?;
        let catalogue = &mut Arc::make_mut(&mut self.catalogue).parts;
        catalogue.retain(|part, _| !parts.contains(part));
        catalogue.insert(last, merged.summary);
        Ok(true)
    }

    pub(super) async fn drop_parts(&mut self, parts: Vec<PartKey>) -> Result<bool, ShardError> {
        // Parts are sorted by day, so everything between the first and the last has expired too.
        let ends =
            [parts.first(), parts.last()].map(|part| part.expect("a job has at least one part"));
        let [first, last] = ends.map(|part| part.prefix().done());
        let range = (first, after_prefix(&last));
        // Late data may still add parts for these days.
        self.drop_rows(DeletedRange { family: family::INDEX, range, is_for_good: false }).await?;
        let catalogue = &mut Arc::make_mut(&mut self.catalogue).parts;
        catalogue.retain(|part, _| !parts.contains(part));
        Ok(true)
    }
}

fn delete_part(part: &PartKey, batch: &mut Batch) {
    let all = part.prefix().done();
    let end = after_prefix(&all);
    batch.delete_range(family::INDEX, all, end);
}
