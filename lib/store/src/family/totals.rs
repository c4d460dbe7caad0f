//! Counter sums: the sum of each raw block, stored under the same key, and the sum of each month.
//!
//! A counter's value at the start of a partition is the sum of all earlier months and of the earlier partitions in
//! its month. So late data changes the sums of one partition and one month only, a damaged block affects nothing
//! after it, and counters do not change when the blocks of a month expire.

use tributary_model::{Delta, GroupId, Layout, LayoutId, Tenant};

use super::{Damaged, KeyReader, KeyWriter};

/// The key of the sum of a group's deltas in one layout and month. There is one row, which is overwritten.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct MonthKey {
    pub(crate) tenant: Tenant,
    pub(crate) group: GroupId,
    /// The start of the month.
    pub(crate) month_ms: i64,
    pub(crate) layout: LayoutId,
}

/// Takes the place of a tier's tag in the key.
const MONTHS: u8 = 255;

impl MonthKey {
    pub(crate) fn of_group(tenant: &Tenant, group: GroupId) -> KeyWriter {
        KeyWriter::tenant(tenant).u8(MONTHS).u128(group.0)
    }

    pub(crate) fn key(&self) -> Vec<u8> {
        let of_group = Self::of_group(&self.tenant, self.group);
        of_group.time(self.month_ms).u64(self.layout.0).done()
    }

    pub(crate) fn decode(key: &[u8]) -> Option<Self> {
        let (tenant, mut r) = KeyReader::tenant(key)?;
        r.u8().filter(|tag| *tag == MONTHS)?;
        let group = GroupId(r.u128()?);
        let month_ms = r.time()?;
        Some(MonthKey { tenant, group, month_ms, layout: LayoutId(r.u64()?) })
    }
}

/// The sum of deltas, wide enough never to overflow.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CounterSum {
    /// In units of 1/1024 span.
    pub count: u128,
    pub sum_us: u128,
    /// One for each bucket of the layout, in units of 1/1024 span. Empty if nothing was added.
    pub buckets: Vec<u128>,
}

/// Versions 1 and 2 are retired.
const TOTALS_V3: u8 = 3;

impl CounterSum {
    /// Sets everything to zero, and keeps the memory.
    pub(crate) fn clear(&mut self) {
        (self.count, self.sum_us) = (0, 0);
        self.buckets.clear();
    }

    pub fn add_delta(&mut self, delta: &Delta) {
        self.count = self.count.wrapping_add(delta.count.into());
        self.sum_us = self.sum_us.wrapping_add(delta.sum_us);
        self.buckets.resize(self.buckets.len().max(delta.buckets.len()), 0);
        for (mine, theirs) in self.buckets.iter_mut().zip(&delta.buckets) {
            *mine = mine.wrapping_add((*theirs).into());
        }
    }

    pub fn add(&mut self, other: &CounterSum) {
        self.count = self.count.wrapping_add(other.count);
        self.sum_us = self.sum_us.wrapping_add(other.sum_us);
        self.buckets.resize(self.buckets.len().max(other.buckets.len()), 0);
        for (mine, theirs) in self.buckets.iter_mut().zip(&other.buckets) {
            *mine = mine.wrapping_add(*theirs);
        }
    }

    pub(crate) fn value(&self) -> Vec<u8> {
        super::seal(TOTALS_V3, |w| {
            w.varint(self.count);
            w.varint(self.sum_us);
            self.buckets.iter().for_each(|units| w.varint(*units));
        })
    }

    pub(crate) fn decode(value: &[u8], layout: &Layout) -> Result<Self, Damaged> {
        super::open(TOTALS_V3, value, |r| {
            let (count, sum_us) = (r.varint_u128()?, r.varint_u128()?);
            let buckets = (0..layout.buckets()).map(|_| r.varint_u128());
            Ok(CounterSum { count, sum_us, buckets: buckets.collect::<Result<_, _>>()? })
        })
    }
}

#[cfg(test)]
mod tests {
    use tributary_model::WindowEnd;
    use tributary_model::codec::hex;

    use super::*;
    use crate::family::blocks::Block;
    use crate::family::delta_columns::DeltaColumns;

    #[test]
    fn the_bytes_are_pinned() {
        let layout = Layout::explicit(1000, vec![5, 6]).expect("ascends");
        let mut delta = Delta::empty(&layout);
        delta.observe(&layout, 6);
        let mut windows = DeltaColumns::new(layout.buckets());
        windows.push(WindowEnd(1000), &delta);
        windows.push(WindowEnd(3000), &delta);
        let block = Block { visible: windows, ..Block::default() };
        let value = block.sum().value();
        let hex = hex(&value);
        assert_eq!(hex, PINNED);
        assert_eq!(CounterSum::decode(&value, &layout), Ok(block.sum()));
    }

    const PINNED: &str = "038010000080100032399acb";
}
