//! Writes exemplars. A checkpoint merges them into the existing row of their group and hour, so
//! there is one row for each, and nothing to compact.

use std::collections::{BTreeMap, BTreeSet};

use tributary_journal::disk::Batch;
use tributary_model::{Exemplars, Tenant};

use super::Writer;
use crate::family;
use crate::family::dictionary::SeriesRef;
use crate::family::exemplars::{self, ExemplarKey};
use crate::shard::model::checkpoint::CheckpointInput;
use crate::shard::model::error::ShardError;
use crate::shard::model::tombstones::WriteVersion;

/// Number of rows that are read together.
const ROWS_PER_READ: usize = 1024;

impl Writer {
    /// Adds the head's exemplars to `batch`, merged with those in the database. Returns the days
    /// that received some.
    pub(super) async fn write_exemplars(
        &mut self,
        input: &CheckpointInput,
        row_version: u64,
        batch: &mut Batch,
    ) -> Result<BTreeSet<(Tenant, i64)>, ShardError> {
        let mut days = BTreeSet::new();
        for tenant in input.head.tenants() {
            let new_exemplars: Vec<_> = by_hour(input, tenant).into_iter().collect();
            for new_exemplars in new_exemplars.chunks(ROWS_PER_READ) {
                let rows = new_exemplars.iter().map(|(key, _)| key.rows()).collect();
                let rows = self.database.snapshot().scan(family::EXEMPLARS, rows).await?;
                for ((key, exemplars), rows) in new_exemplars.iter().zip(rows) {
                    let mut exemplars = exemplars.clone();
                    let tombstones = input.deletes.of(tenant, SeriesRef::Group(key.group));
                    for (row, value) in rows {
                        let mut existing = exemplars::decode(&value)?;
                        tombstones.hide_exemplars(WriteVersion::in_row(&row), &mut existing);
                        exemplars.merge(&existing);
                        batch.delete(family::EXEMPLARS, row.to_vec());
                    }
                    if !exemplars.is_empty() {
                        let row = key.prefix().u64(row_version).done();
                        batch.put(family::EXEMPLARS, row, exemplars::encode(&exemplars));
                        days.insert((tenant.clone(), key.day_ms()));
                    }
                }
            }
        }
        Ok(days)
    }
}

/// Returns the head's exemplars by group and hour, without deleted ones. If all of an hour are
/// deleted, its entry is empty: a failed checkpoint may have left a row that has to be removed.
fn by_hour(input: &CheckpointInput, tenant: &Tenant) -> BTreeMap<ExemplarKey, Exemplars> {
    let mut hours = BTreeMap::<_, Exemplars>::new();
    for (entry, head_batch) in input.head.by_entry(tenant) {
        for (group, exemplars) in &head_batch.exemplars {
            let mut visible = exemplars.clone();
            let tombstones = input.deletes.of(tenant, SeriesRef::Group(*group));
            tombstones.hide_exemplars(WriteVersion::Entry(entry), &mut visible);
            for (minute_ms, _) in exemplars.iter() {
                hours.entry(ExemplarKey::of(tenant, *group, minute_ms)).or_default();
            }
            for (minute_ms, exemplar) in visible.iter() {
                let of_hour = hours.entry(ExemplarKey::of(tenant, *group, minute_ms));
                of_hour.or_default().add(*exemplar);
            }
        }
    }
    hours
}
