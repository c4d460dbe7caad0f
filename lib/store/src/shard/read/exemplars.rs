//! Reads the exemplars of groups.

use std::borrow::Cow;

use tributary_model::codec::Reader;
use tributary_model::{Exemplars, GroupId, Tenant};
use tributary_time::Timestamp;

use crate::definition::SeriesRef;
use crate::delete::TimeRange;
use crate::run::Content;
use crate::shard::model::entries::{EntryReader, FoundEntry, ReadPage};
use crate::shard::model::tombstones::WriteVersion;
use crate::shard::model::view::View;

impl View {
    /// Returns the exemplars of each group, in the order of `groups`, of minutes with
    /// `from < end <= to`.
    pub async fn exemplars(
        &self,
        tenant: &Tenant,
        groups: &[GroupId],
        from: Timestamp,
        to: Timestamp,
    ) -> tributary_disk::Result<Vec<Exemplars>> {
        let mut histories = vec![Exemplars::default(); groups.len()];
        let from = from.max(self.cutoffs(tenant).exemplars);
        if from >= to {
            return Ok(histories);
        }
        let tombstones: Vec<_> = groups
            .iter()
            .map(|id| self.deletes.for_series(tenant, SeriesRef::Group(*id)))
            .collect();
        let slices = self.catalogue.slices(tenant, Content::Exemplars, TimeRange { from, to });
        let ids: Vec<_> = groups.iter().map(|id| id.0).collect();
        let pages: Vec<_> = EntryReader::pages(&slices, &ids).collect();
        for ReadPage { first, ids, slices } in pages {
            for FoundEntry { series, slice, value } in self.find_entries(slices, ids).await? {
                let slice = slices[slice];
                let mut more = Exemplars::decode(&mut Reader::new(&value))
                    .map_err(|damage| self.damaged_entry(slice, ids[series], damage.into()))?;
                let at = first + series;
                tombstones[at].hide_exemplars(WriteVersion::Run(slice.run.version), &mut more);
                if histories[at].is_empty() {
                    histories[at] = more;
                } else {
                    histories[at].merge(&more);
                }
            }
        }
        for (entry, head_batch) in self.head.by_entry(tenant) {
            for ((history, id), tombstones) in histories.iter_mut().zip(groups).zip(&tombstones) {
                let Some(more) = head_batch.exemplars.get(id) else { continue };
                let mut more = Cow::Borrowed(more);
                if !tombstones.is_empty() {
                    tombstones.hide_exemplars(WriteVersion::Entry(entry), more.to_mut());
                }
                history.merge(&more);
            }
        }
        for history in &mut histories {
            history.retain(|minute| from < minute && minute <= to);
        }
        Ok(histories)
    }
}
