//! Keys of the inverted index. An index part belongs to a tenant, a kind and a day, and has a few
//! rows, which [`crate::index`] encodes.

use tributary_model::Tenant;

use super::{Day, KeyReader, KeyWriter, RetentionCutoffs};

/// What a part indexes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[repr(u8)]
pub(crate) enum SeriesKind {
    /// All groups but the aggregates.
    Groups = 1,
    /// Stored series.
    Series = 2,
    Aggregates = 3,
}

impl SeriesKind {
    /// The time up to which the data of this kind has expired.
    pub(crate) fn expired_ms(self, cutoffs: RetentionCutoffs) -> i64 {
        match self {
            SeriesKind::Groups | SeriesKind::Aggregates => cutoffs.hours_ms,
            SeriesKind::Series => cutoffs.samples_ms,
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct PartKey {
    pub(crate) tenant: Tenant,
    pub(crate) of: SeriesKind,
    pub(crate) day: Day,
    /// The checkpoint that wrote the part. For a merged part: the last checkpoint of its inputs.
    pub(crate) commit: u64,
}

impl PartKey {
    pub(crate) fn prefix(&self) -> KeyWriter {
        let day = (self.day.0 as u32) ^ (1 << 31);
        KeyWriter::tenant(&self.tenant).u8(self.of as u8).u32(day).u64(self.commit)
    }

    pub(crate) fn row(&self, number: u32) -> Vec<u8> {
        self.prefix().u32(number).done()
    }

    pub(crate) fn decode(row: &[u8]) -> Option<Self> {
        let (tenant, mut r) = KeyReader::tenant(row)?;
        let of = match r.u8()? {
            1 => SeriesKind::Groups,
            2 => SeriesKind::Series,
            3 => SeriesKind::Aggregates,
            _ => return None,
        };
        let day = Day((r.u32()? ^ (1 << 31)) as i32);
        Some(PartKey { tenant, of, day, commit: r.u64()? })
    }
}

#[cfg(test)]
mod tests {
    use tributary_model::codec::hex;

    use super::*;

    #[test]
    fn rows_are_pinned_and_sort_by_day() {
        let tenant = Tenant::new("shop").expect("valid");
        let part = |day| PartKey {
            tenant: tenant.clone(),
            of: SeriesKind::Groups,
            day: Day(day),
            commit: 7,
        };
        assert!([part(-1).row(9), part(0).row(1), part(0).row(2), part(1).row(0)].is_sorted());
        assert_eq!(PartKey::decode(&part(-3).row(5)), Some(part(-3)));
        let hex = hex(&part(1).row(5));
        assert_eq!(hex, "73686f70000180000001000000000000000700000005");
    }
}
