//! Recent rows: what checkpoints wrote in a time partition that is not over yet.
//!
//! Their keys begin with tenant and partition, so the recent rows of a partition are one key range.
//! After the partition's end, compaction reads the range in order, merges the rows of each group or
//! series, moves the result to its final family, and deletes the range.

use tributary_model::{LayoutId, Tenant};

use super::{KeyReader, KeyWriter};

/// The kind of data in recent rows.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Kind {
    /// Deltas of groups in one layout, encoded as [`super::blocks`].
    Deltas(LayoutId),
    /// Samples of stored series, encoded as [`super::samples`].
    Samples,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct RecentRows {
    pub(crate) tenant: Tenant,
    /// The start of the partition.
    pub(crate) partition_ms: i64,
    pub(crate) kind: Kind,
}

const DELTAS: u8 = 1;
const SAMPLES: u8 = 2;

impl RecentRows {
    pub(crate) fn prefix(&self) -> KeyWriter {
        let key = KeyWriter::tenant(&self.tenant).time(self.partition_ms);
        match self.kind {
            Kind::Deltas(layout) => key.u8(DELTAS).u64(layout.0),
            Kind::Samples => key.u8(SAMPLES).u64(0),
        }
    }

    /// The common prefix of the recent rows of a group or series.
    pub(crate) fn of_series_ref(&self, id: u128) -> KeyWriter {
        self.prefix().u128(id)
    }

    /// Returns the range of a row, the id of its group or series, and its version.
    pub(crate) fn decode(row: &[u8]) -> Option<(Self, u128, u64)> {
        let (tenant, mut r) = KeyReader::tenant(row)?;
        let partition_ms = r.time()?;
        let kind = match (r.u8()?, r.u64()?) {
            (DELTAS, layout) => Kind::Deltas(LayoutId(layout)),
            (SAMPLES, 0) => Kind::Samples,
            _ => return None,
        };
        Some((RecentRows { tenant, partition_ms, kind }, r.u128()?, r.u64()?))
    }
}

#[cfg(test)]
mod tests {
    use tributary_model::codec::hex;

    use super::*;

    #[test]
    fn rows_are_pinned_and_sort_by_time_first() {
        let tenant = Tenant::new("shop").expect("valid");
        let recent = |partition_ms, kind| RecentRows { tenant: tenant.clone(), partition_ms, kind };
        let all_recent = [
            recent(0, Kind::Deltas(LayoutId(2))),
            recent(0, Kind::Samples),
            recent(1, Kind::Samples),
        ];
        let rows = all_recent.each_ref().map(|recent| recent.of_series_ref(0x0304).u64(5).done());
        assert!(rows.is_sorted());
        for (row, recent) in rows.iter().zip(all_recent) {
            assert_eq!(RecentRows::decode(row), Some((recent, 0x0304, 5)));
        }
        let hex = hex(&rows[0]);
        assert_eq!(hex, PINNED);
    }

    const PINNED: &str = "73686f70008000000000000000010000000000000002000000000000000000000000000003040000000000000005";
}
