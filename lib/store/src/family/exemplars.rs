//! Exemplars: a row for each hour of a group. Keys begin with the day, as whole days expire at
//! once, and go on with the hour, as most reads are for many groups and the last hour.

use tributary_journal::disk::KeyRange;
use tributary_model::{Exemplars, GroupId, Tenant};

use super::{DAY, Damaged, HOUR, KeyReader, KeyWriter, all_of};

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct ExemplarKey {
    pub(crate) tenant: Tenant,
    /// The start of the hour.
    pub(crate) hour_ms: i64,
    pub(crate) group: GroupId,
}

impl ExemplarKey {
    /// The row of the minute that ends at `minute_ms`.
    pub(crate) fn of(tenant: &Tenant, group: GroupId, minute_ms: i64) -> Self {
        ExemplarKey { tenant: tenant.clone(), hour_ms: HOUR.start(minute_ms), group }
    }

    /// The common prefix of all rows of a day. `day_ms` is its start.
    pub(crate) fn of_day(tenant: &Tenant, day_ms: i64) -> KeyWriter {
        KeyWriter::tenant(tenant).time(day_ms)
    }

    pub(crate) fn day_ms(&self) -> i64 {
        DAY.start(self.hour_ms.saturating_add(1))
    }

    pub(crate) fn prefix(&self) -> KeyWriter {
        Self::of_day(&self.tenant, self.day_ms()).time(self.hour_ms).u128(self.group.0)
    }

    /// The range of all rows of this group and hour.
    pub(crate) fn rows(&self) -> KeyRange {
        all_of(self.prefix().done())
    }

    /// The starts of the hours of a day, which is given by its own start.
    pub(crate) fn hours_of(day_ms: i64) -> impl Iterator<Item = i64> {
        let starts = std::iter::successors(Some(day_ms), |hour_ms| Some(HOUR.end(*hour_ms)));
        starts.take_while(move |hour_ms| *hour_ms < DAY.end(day_ms))
    }

    pub(crate) fn decode(row: &[u8]) -> Option<Self> {
        let (tenant, mut r) = KeyReader::tenant(row)?;
        r.time()?;
        let hour_ms = r.time()?;
        Some(ExemplarKey { tenant, hour_ms, group: GroupId(r.u128()?) })
    }
}

const EXEMPLARS_V1: u8 = 1;

pub(crate) fn encode(exemplars: &Exemplars) -> Vec<u8> {
    super::seal(EXEMPLARS_V1, |w| exemplars.encode(w))
}

pub(crate) fn decode(value: &[u8]) -> Result<Exemplars, Damaged> {
    super::open(EXEMPLARS_V1, value, Exemplars::decode)
}

#[cfg(test)]
mod tests {
    use tributary_model::codec::hex;
    use tributary_model::{Exemplar, SpanIds};

    use super::*;

    #[test]
    fn the_bytes_are_pinned() {
        let tenant = Tenant::new("shop").expect("valid");
        let key = ExemplarKey::of(&tenant, GroupId(7), super::super::DAY_MS);
        let mut exemplars = Exemplars::default();
        let ids = SpanIds { trace: [1; 16], span: [2; 8] };
        exemplars.add(Exemplar { duration_ns: 300, end_ms: 5, ids });
        let row = key.prefix().u64(9).done();
        let value = encode(&exemplars);
        assert_eq!(ExemplarKey::decode(&row), Some(key));
        assert_eq!(decode(&value), Ok(exemplars));
        assert_eq!((hex(&row), hex(&value)), PINNED.map(String::from).into());
    }

    const PINNED: [&str; 2] = [
        "73686f700080000000000000008000000004ef6d80000000000000000000000000000000070000000000000009",
        "01010aac02010101010101010101010101010101010202020202020202a32ffd6e",
    ];
}
