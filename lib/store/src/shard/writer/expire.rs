//! Removes expired groups and series. The checkpoint that contains an `ExpireSeries` command also
//! deletes their monthly sums, and the definitions of those that have no other data. Their
//! remaining rows are purged later, as deleted data is.

use tributary_journal::disk::Batch;

use super::Writer;
use crate::delete::DeleteCommand;
use crate::family;
use crate::family::dictionary::SeriesRef;
use crate::family::totals::MonthKey;
use crate::shard::model::checkpoint::CheckpointInput;
use crate::shard::model::error::ShardError;
use crate::shard::model::presence::DataPresence;

impl Writer {
    /// Called before anything else is added to `batch`, so that new data of the same series is not
    /// deleted.
    pub(super) async fn expire_series(
        &self,
        input: &CheckpointInput,
        batch: &mut Batch,
    ) -> Result<(), ShardError> {
        let snapshot = self.database.snapshot();
        let presence = DataPresence::new(&*snapshot, &self.catalogue, &input.head);
        for tombstone in input.deletes.fresh().filter(|tombstone| tombstone.is_expired_series) {
            let DeleteCommand { tenant, groups, series, range, .. } = &*tombstone.delete;
            let of_group = |group| MonthKey::of_group(tenant, group);
            let sums = groups
                .iter()
                .map(|group| (of_group(*group).done(), of_group(*group).time(range.to_ms).done()));
            for (key, _) in snapshot.scan(family::TOTALS, sums.collect()).await?.concat() {
                batch.delete(family::TOTALS, key.to_vec());
            }
            let groups = groups.iter().map(|id| SeriesRef::Group(*id));
            let series_refs =
                groups.chain(series.iter().map(|id| SeriesRef::Series(*id))).collect();
            for series_ref in presence.without_data(tenant, tombstone.cutoffs, series_refs).await? {
                batch.delete(family::DICTIONARY, series_ref.key(tenant));
            }
        }
        Ok(())
    }
}
