//! Reads the exemplars of groups.

use std::borrow::Cow;

use tributary_journal::disk;
use tributary_model::{Exemplars, GroupId, Tenant};

use crate::family::dictionary::SeriesRef;
use crate::family::exemplars::{self, ExemplarKey};
use crate::family::{self, DAY, HOUR};
use crate::shard::model::tombstones::WriteVersion;
use crate::shard::model::view::View;

impl View {
    /// Returns the exemplars of each group, in the order of `groups`, of minutes with
    /// `from_ms < end <= to_ms`.
    pub async fn exemplars(
        &self,
        tenant: &Tenant,
        groups: &[GroupId],
        from_ms: i64,
        to_ms: i64,
    ) -> disk::Result<Vec<Exemplars>> {
        let mut histories = vec![Exemplars::default(); groups.len()];
        let from_ms = from_ms.max(self.cutoffs(tenant).exemplars_ms);
        if from_ms >= to_ms {
            return Ok(histories);
        }
        let tombstones = groups.iter().map(|id| self.deletes.of(tenant, SeriesRef::Group(*id)));
        let tombstones: Vec<_> = tombstones.collect();
        let days =
            self.catalogue.days_of_exemplars.iter().filter(|(of, day_ms)| {
                of == tenant && *day_ms < to_ms && DAY.end(*day_ms) > from_ms
            });
        for (_, day_ms) in days {
            let hours = ExemplarKey::hours_of(*day_ms);
            let mut ranges = Vec::new();
            for hour_ms in hours.filter(|hour_ms| *hour_ms < to_ms && HOUR.end(*hour_ms) > from_ms)
            {
                let key = |group| ExemplarKey { tenant: tenant.clone(), hour_ms, group };
                ranges.extend(groups.iter().map(|group| key(*group).rows()));
            }
            let scanned = self.scan(family::EXEMPLARS, ranges).await?;
            for (at, rows) in (0..groups.len()).cycle().zip(&scanned) {
                for (key, value) in rows {
                    let mut more = exemplars::decode(value)
                        .map_err(|damage| self.damaged(family::EXEMPLARS, key, damage))?;
                    tombstones[at].hide_exemplars(WriteVersion::in_row(key), &mut more);
                    if histories[at].is_empty() {
                        histories[at] = more;
                    } else {
                        histories[at].merge(&more);
                    }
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
            history.retain(|minute_ms| from_ms < minute_ms && minute_ms <= to_ms);
        }
        Ok(histories)
    }
}
