//! Reads all label sets that a tenant has on one day, from the index alone.

use std::collections::HashSet;

use tributary_model::Tenant;
use tributary_model::codec::DecodeError;
use tributary_runtime::off_runtime_if_large;
use tributary_time::Timestamp;

use crate::family::{Damaged, Day};
use crate::index::decode_members;
use crate::run::SeriesKind;
use crate::shard::model::index_part::pending_by_day;
use crate::shard::model::view::View;

/// The number of member rows that are read together. They mostly have about 10 KiB each.
const ROWS_PER_READ: u32 = 32;

/// A callback that gets each id with its encoded `Group`, or with the encoded `Labels` of its
/// series.
type Visitor<'a> = &'a mut (dyn FnMut(u128, &[u8]) -> Result<(), DecodeError> + Send);

impl View {
    /// Visits each group once that has data on the day of `time`, apart from aggregates.
    pub async fn visit_groups_of_day(
        &self,
        tenant: &Tenant,
        time: Timestamp,
        visit: Visitor<'_>,
    ) -> tributary_disk::Result<()> {
        self.visit_with_data(tenant, SeriesKind::Groups, Day::containing(time), visit).await
    }

    /// Visits each stored series once that has samples on the day of `time`.
    pub async fn visit_series_of_day(
        &self,
        tenant: &Tenant,
        time: Timestamp,
        visit: Visitor<'_>,
    ) -> tributary_disk::Result<()> {
        self.visit_with_data(tenant, SeriesKind::Series, Day::containing(time), visit).await
    }

    /// Visits the groups or the stored series in the index of a day, also those that were deleted.
    pub async fn visit_index_of_day(
        &self,
        tenant: &Tenant,
        time: Timestamp,
        wants_groups: bool,
        visit: Visitor<'_>,
    ) -> tributary_disk::Result<()> {
        let kind = if wants_groups { SeriesKind::Groups } else { SeriesKind::Series };
        self.visit_day(tenant, kind, Day::containing(time), visit).await
    }

    async fn visit_with_data(
        &self,
        tenant: &Tenant,
        kind: SeriesKind,
        day: Day,
        visit: Visitor<'_>,
    ) -> tributary_disk::Result<()> {
        let deleted = self.deleted_on(tenant, kind, day).await?;
        let visit = &mut |id, encoded: &[u8]| {
            if deleted.contains(&id) { Ok(()) } else { visit(id, encoded) }
        };
        self.visit_day(tenant, kind, day, visit).await
    }

    /// Visits each group or series in the index of a day once, including deleted ones. The rows
    /// bypass the index cache, where they would evict those that queries need.
    pub(super) async fn visit_day(
        &self,
        tenant: &Tenant,
        kind: SeriesKind,
        day: Day,
        visit: Visitor<'_>,
    ) -> tributary_disk::Result<()> {
        let mut seen = HashSet::new();
        let mut visit_once = |id: u128, encoded: &[u8]| {
            if seen.insert(id as u64) { visit(id, encoded) } else { Ok(()) }
        };
        let parts: Vec<_> = self.catalogue.index_parts(tenant, kind, &(day..=day)).iter().collect();
        for (part, directory) in parts.iter().zip(self.directories(&parts).await?) {
            let member_rows = directory.member_rows();
            for first in member_rows.clone().step_by(ROWS_PER_READ as usize) {
                let end = member_rows.end.min(first + ROWS_PER_READ);
                let range = (part.rows().index_row(first), part.rows().index_row(end));
                let rows = self.scan(part.rows().family(), vec![range]).await?;
                let visit_rows = || -> Result<(), Damaged> {
                    for (number, (_, row)) in (first..).zip(rows.iter().flatten()) {
                        let chunk = decode_members(number, row)?;
                        for at in 0..chunk.len() {
                            visit_once(chunk.id(at), chunk.entry(at)?)?;
                        }
                    }
                    Ok(())
                };
                let bytes = rows.iter().flatten().map(|(_, row)| row.len()).sum();
                let visited = off_runtime_if_large(bytes, visit_rows);
                visited.map_err(|damage| self.damaged_part(part, damage))?;
            }
        }
        let pending = pending_by_day(tenant, &self.head).remove(&(kind, day)).unwrap_or_default();
        let bytes = pending.iter().map(|entry| entry.definition.len()).sum();
        let visited = off_runtime_if_large(bytes, || -> Result<(), DecodeError> {
            for entry in &pending {
                visit_once(entry.series_ref.id(), entry.definition)?;
            }
            Ok(())
        });
        visited.expect("the head has only valid definitions");
        Ok(())
    }
}
