//! Counter sums: the sum of each raw block, stored under the same key, and the sum of each month.
//!
//! A counter's value at the start of a partition is the sum of all earlier months and of the
//! earlier partitions in its month. So late data changes the sums of one partition and one month
//! only, a damaged block affects nothing after it, and counters do not change when the blocks of a
//! month expire.

use tributary_model::codec::DecodeError;
use tributary_model::{Delta, GroupId, LayoutId, Tenant};

use super::{Damaged, KeyReader, KeyWriter};

/// The key of the sum of a group's deltas in one layout and month. There is one row, which is
/// overwritten.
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
    pub spans: u128,
    pub sum: u128,
    /// In units of 1/1024 span. Zeros at the end may be missing.
    pub buckets: Vec<u128>,
}

/// Versions 1 to 3 are retired.
const TOTALS_V4: u8 = 4;

impl CounterSum {
    /// Sets everything to zero, and keeps the memory.
    pub(crate) fn clear(&mut self) {
        self.count = 0;
        self.spans = 0;
        self.sum = 0;
        self.buckets.clear();
    }

    /// Adds a delta. `bucket` says where each of its buckets is added.
    #[inline]
    pub(crate) fn add_delta(&mut self, delta: &Delta, bucket: impl Fn(u16) -> usize) {
        self.add_totals([delta.count.into(), delta.spans.into(), delta.sum]);
        delta
            .buckets
            .iter()
            .for_each(|(theirs, units)| self.add_bucket(bucket(*theirs), (*units).into()));
    }

    /// Adds the count, the number of spans and the sum.
    #[inline]
    pub(crate) fn add_totals(&mut self, [count, spans, sum]: [u128; 3]) {
        self.count = self.count.wrapping_add(count);
        self.spans = self.spans.wrapping_add(spans);
        self.sum = self.sum.wrapping_add(sum);
    }

    #[inline]
    pub(crate) fn add_bucket(&mut self, bucket: usize, units: u128) {
        if self.buckets.len() <= bucket {
            self.buckets.resize(bucket + 1, 0);
        }
        self.buckets[bucket] = self.buckets[bucket].wrapping_add(units);
    }

    /// Encodes the buckets from the first one that is not empty, without the low bits that are zero
    /// in all of them.
    pub(crate) fn value(&self) -> Vec<u8> {
        let first = self.buckets.iter().take_while(|units| **units == 0).count();
        let shift =
            self.buckets.iter().fold(0, |all, units| all | units).trailing_zeros() % u128::BITS;
        super::seal(TOTALS_V4, |w| {
            [self.count, self.spans, self.sum, first as u128, shift.into()]
                .into_iter()
                .for_each(|number| w.varint(number));
            self.buckets[first..].iter().for_each(|units| w.varint(units >> shift));
        })
    }

    /// Adds an encoded sum. `buckets` is the number of buckets in its layout. Without it they are
    /// left out.
    pub(crate) fn add_value(
        &mut self,
        value: &[u8],
        buckets: Option<usize>,
    ) -> Result<(), Damaged> {
        super::open(TOTALS_V4, value, |r| {
            self.add_totals([r.varint_u128()?, r.varint_u128()?, r.varint_u128()?]);
            let Some(buckets) = buckets else { return r.raw(r.left()).map(drop) };
            let first = r.varint()?;
            let shift = r.varint()? % u64::from(u128::BITS);
            let mut buckets = usize::try_from(first).unwrap_or(usize::MAX)..buckets;
            while !r.is_empty() {
                let bucket = buckets.next().ok_or(DecodeError::Bad("sum: buckets"))?;
                self.add_bucket(bucket, r.varint_u128()? << shift);
            }
            Ok(())
        })
    }
}

#[cfg(test)]
mod tests {
    use tributary_model::codec::hex;
    use tributary_model::{Layout, WindowEnd};

    use super::*;
    use crate::family::blocks::Block;

    #[test]
    fn the_bytes_are_pinned() {
        let layout = Layout::new(1000, vec![5, 6]).expect("ascends");
        let mut delta = Delta::default();
        delta.observe(&layout, 6);
        let windows = [1000, 3000].map(|end| (WindowEnd(end), delta.clone())).into_iter().collect();
        let block = Block { visible: windows, ..Block::default() };
        let value = block.sum().value();
        let hex = hex(&value);
        assert_eq!(hex, PINNED);
        let mut read = CounterSum::default();
        assert_eq!(read.add_value(&value, Some(layout.buckets())), Ok(()));
        assert_eq!(read, block.sum());
    }

    const PINNED: &str = "0480100200010b01f0e95985";
}
