//! The deltas of one request, in flat tables.
//!
//! A [`Cell`] holds what one group got in one window. A request may have several cells for the same group and
//! window; they are added up when the request is merged into the open windows. In the journal a cell refers
//! to its group by number, and the group's definition is in an earlier record, so a cell takes only a few
//! bytes.
//!
//! ```text
//! layout id (8 bytes) · number of windows, their ends · number of cells, each (group, [window], buckets, sum)
//! ```

use std::collections::BTreeSet;

use tributary_model::codec::{DecodeError, Reader, Writer};
use tributary_model::{LayoutId, WindowEnd};

use crate::group_table::{Generation, GroupIndex, GroupNumber};

#[derive(Clone, Debug, PartialEq)]
pub struct RequestDeltas {
    pub layout: LayoutId,
    /// The ends of the windows, in the order in which the request's spans first had them.
    pub windows: Vec<WindowEnd>,
    pub cells: Vec<Cell>,
    bucket_counts: Vec<BucketCount>,
    /// Keeps the cells' group indexes valid. `None` if the request was read from a journal.
    pub generation: Option<Generation>,
}

/// What one group got in one window.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Cell {
    pub slot: GroupIndex,
    pub number: GroupNumber,
    /// The index of the window in [`RequestDeltas::windows`].
    pub window: u32,
    /// The first of the cell's bucket counts, which are a linked list.
    first: u32,
    pub sum_us: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct BucketCount {
    bucket: u16,
    spans: u32,
    next: u32,
}

const END: u32 = u32::MAX;

/// Iterates over a cell's buckets and their numbers of spans.
#[derive(Clone, Debug)]
pub struct Buckets<'a> {
    bucket_counts: &'a [BucketCount],
    at: u32,
}

impl Iterator for Buckets<'_> {
    type Item = (usize, u32);

    #[inline(always)]
    fn next(&mut self) -> Option<(usize, u32)> {
        let entry = self.bucket_counts.get(self.at as usize)?;
        self.at = entry.next;
        Some((usize::from(entry.bucket), entry.spans))
    }
}

impl RequestDeltas {
    pub fn new(layout: LayoutId) -> Self {
        RequestDeltas {
            layout,
            windows: Vec::new(),
            cells: Vec::new(),
            bucket_counts: Vec::new(),
            generation: None,
        }
    }

    pub fn is_empty(&self) -> bool {
        self.cells.is_empty()
    }

    /// The memory in use, in bytes.
    pub fn bytes(&self) -> usize {
        self.windows.capacity() * size_of::<WindowEnd>()
            + self.cells.capacity() * size_of::<Cell>()
            + self.bucket_counts.capacity() * size_of::<BucketCount>()
    }

    pub fn add_window(&mut self, end: WindowEnd) -> u32 {
        self.windows.push(end);
        (self.windows.len() - 1) as u32
    }

    /// Adds a cell with its first span, and returns the cell's index.
    #[inline]
    pub fn add_cell(
        &mut self,
        slot: GroupIndex,
        number: GroupNumber,
        window: u32,
        bucket: usize,
        sum_us: u64,
    ) -> u32 {
        let first = self.bucket_counts.len() as u32;
        self.bucket_counts.push(BucketCount { bucket: bucket as u16, spans: 1, next: END });
        self.cells.push(Cell { slot, number, window, first, sum_us });
        (self.cells.len() - 1) as u32
    }

    /// Adds a span to a cell. Returns false if the cell's sum would overflow; the span then needs another
    /// cell.
    #[inline]
    pub fn observe(&mut self, cell: u32, bucket: usize, sum_us: u64) -> bool {
        let cell = &mut self.cells[cell as usize];
        let Some(sum) = cell.sum_us.checked_add(sum_us) else { return false };
        let mut at = cell.first;
        while at != END {
            let entry = &mut self.bucket_counts[at as usize];
            if usize::from(entry.bucket) == bucket {
                // This cannot overflow: a request has fewer spans than bytes.
                entry.spans += 1;
                cell.sum_us = sum;
                return true;
            }
            at = entry.next;
        }
        cell.sum_us = sum;
        let next = std::mem::replace(&mut cell.first, self.bucket_counts.len() as u32);
        self.bucket_counts.push(BucketCount { bucket: bucket as u16, spans: 1, next });
        true
    }

    /// The cell's buckets and their numbers of spans, in no particular order.
    #[inline]
    pub fn buckets(&self, cell: &Cell) -> Buckets<'_> {
        Buckets { bucket_counts: &self.bucket_counts, at: cell.first }
    }

    pub fn encode(&self, w: &mut Writer) {
        w.fixed(self.layout.0.to_le_bytes());
        w.varint_u64(self.windows.len() as u64);
        let mut previous = 0;
        for end in &self.windows {
            w.signed(end.0.wrapping_sub(previous));
            previous = end.0;
        }
        w.varint_u64(self.cells.len() as u64);
        for cell in &self.cells {
            w.varint_u64(cell.number.0.into());
            if self.windows.len() > 1 {
                w.varint_u64(cell.window.into());
            }
            let first = self.bucket_counts[cell.first as usize];
            if first.next == END && first.spans == 1 {
                w.varint_u64(u64::from(first.bucket) << 1);
            } else {
                w.varint_u64((self.buckets(cell).count() as u64) << 1 | 1);
                for (bucket, spans) in self.buckets(cell) {
                    w.varint_u64(bucket as u64);
                    w.varint_u64(spans.into());
                }
            }
            w.varint_u64(cell.sum_us);
        }
    }

    /// Decodes the deltas. `slot` looks up a group by its number, `buckets` returns the number of buckets of
    /// a layout.
    pub fn decode(
        r: &mut Reader<'_>,
        buckets: impl Fn(LayoutId) -> Option<usize>,
        mut slot: impl FnMut(GroupNumber) -> Option<GroupIndex>,
    ) -> Result<Self, DecodeError> {
        let layout = LayoutId(u64::from_le_bytes(r.fixed()?));
        let buckets = buckets(layout).ok_or(DecodeError::Bad("layout: not defined before"))?;
        let mut deltas = RequestDeltas::new(layout);
        let mut previous = 0i64;
        let mut ends = BTreeSet::new();
        for _ in 0..r.varint()? {
            previous = previous.wrapping_add(r.signed()?);
            if !ends.insert(previous) {
                return Err(DecodeError::Bad("window: twice"));
            }
            deltas.windows.push(WindowEnd(previous));
        }
        for _ in 0..r.varint()? {
            let number = u32::try_from(r.varint()?).map_err(|_| DecodeError::Bad("group"))?;
            let number = GroupNumber(number);
            let slot = slot(number).ok_or(DecodeError::Bad("group: not defined before"))?;
            let window = match deltas.windows.len() {
                1 => 0,
                _ => r.varint()?,
            };
            if window >= deltas.windows.len() as u64 {
                return Err(DecodeError::Bad("window"));
            }
            let first = deltas.decode_bucket_counts(r, buckets)?;
            let sum_us = r.varint()?;
            deltas.cells.push(Cell { slot, number, window: window as u32, first, sum_us });
        }
        Ok(deltas)
    }

    fn decode_bucket_counts(
        &mut self,
        r: &mut Reader<'_>,
        buckets: usize,
    ) -> Result<u32, DecodeError> {
        let checked = |bucket: u64| match u16::try_from(bucket) {
            Ok(bucket) if usize::from(bucket) < buckets => Ok(bucket),
            _ => Err(DecodeError::Bad("bucket")),
        };
        let head = r.varint()?;
        let first = self.bucket_counts.len() as u32;
        if head & 1 == 0 {
            self.bucket_counts.push(BucketCount {
                bucket: checked(head >> 1)?,
                spans: 1,
                next: END,
            });
            return Ok(first);
        }
        if head >> 1 == 0 {
            return Err(DecodeError::Bad("cell: no bucket"));
        }
        for left in (0..head >> 1).rev() {
            let bucket = checked(r.varint()?)?;
            let spans = u32::try_from(r.varint()?).map_err(|_| DecodeError::Bad("spans"))?;
            let next = if left == 0 { END } else { self.bucket_counts.len() as u32 + 1 };
            self.bucket_counts.push(BucketCount { bucket, spans, next });
        }
        Ok(first)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn deltas(spans: &[(u32, i64, u16, u64)]) -> RequestDeltas {
        let mut deltas = RequestDeltas::new(LayoutId(7));
        for &(slot, end, bucket, us) in spans {
            let known = deltas.windows.iter().position(|known| known.0 == end);
            let window =
                known.map_or_else(|| deltas.add_window(WindowEnd(end)), |known| known as u32);
            let same = |cell: &Cell| (cell.slot, cell.window) == (GroupIndex(slot), window);
            let cell = deltas.cells.iter().rposition(same);
            let added = cell.is_some_and(|cell| deltas.observe(cell as u32, bucket.into(), us));
            if !added {
                let number = GroupNumber(slot + 1000);
                deltas.add_cell(GroupIndex(slot), number, window, bucket.into(), us);
            }
        }
        deltas
    }

    /// The number of spans by (group, window, bucket), and the sum by (group, window).
    type Flat = (Vec<(u32, i64, usize, u64)>, Vec<(u32, i64, u128)>);

    fn flat(deltas: &RequestDeltas) -> Flat {
        use std::collections::BTreeMap;
        let (mut spans, mut sums) = (BTreeMap::new(), BTreeMap::new());
        for cell in &deltas.cells {
            let end = deltas.windows[cell.window as usize].0;
            *sums.entry((cell.slot.0, end)).or_default() += u128::from(cell.sum_us);
            for (bucket, n) in deltas.buckets(cell) {
                *spans.entry((cell.slot.0, end, bucket)).or_default() += u64::from(n);
            }
        }
        let spans = spans.into_iter().map(|((a, b, c), n)| (a, b, c, n)).collect();
        (spans, sums.into_iter().map(|((a, b), sum)| (a, b, sum)).collect())
    }

    proptest! {
        #[test]
        fn encoding_round_trips(
            spans in proptest::collection::vec((0..5u32, 0..3i64, 0..4u16, any::<u64>()), 0..60),
        ) {
            let deltas = deltas(&spans);
            let mut w = Writer::new();
            deltas.encode(&mut w);
            let bytes = w.into_bytes();
            let mut r = Reader::new(&bytes);
            let slot = |number: GroupNumber| number.0.checked_sub(1000).map(GroupIndex);
            let read = RequestDeltas::decode(&mut r, |_| Some(4), slot).expect("decodes");
            prop_assert_eq!(r.finish(), Ok(()));
            prop_assert_eq!(flat(&read), flat(&deltas));
            let count: u64 = flat(&read).0.iter().map(|(.., n)| n).sum();
            prop_assert_eq!(count, spans.len() as u64);
        }

        #[test]
        fn arbitrary_bytes_never_panic(bytes in proptest::collection::vec(any::<u8>(), 0..80)) {
            let _ = RequestDeltas::decode(&mut Reader::new(&bytes), |_| Some(4), |n| Some(GroupIndex(n.0)));
        }
    }

    #[test]
    fn sum_beyond_64_bits_needs_a_second_cell() {
        let deltas = deltas(&[(1, 0, 3, u64::MAX), (1, 0, 3, 2), (1, 0, 2, 3)]);
        assert_eq!(deltas.cells.len(), 2);
        assert_eq!(flat(&deltas).1, [(1, 0, u128::from(u64::MAX) + 5)]);
    }

    #[test]
    fn undefined_groups_and_layouts_are_rejected() {
        let deltas = deltas(&[(1, 0, 3, 9)]);
        let mut w = Writer::new();
        deltas.encode(&mut w);
        let bytes = w.into_bytes();
        let read = |known: bool, buckets| {
            let slot = |n: GroupNumber| known.then_some(GroupIndex(n.0));
            RequestDeltas::decode(&mut Reader::new(&bytes), |_| buckets, slot)
        };
        assert_eq!(read(false, Some(4)), Err(DecodeError::Bad("group: not defined before")));
        assert_eq!(read(true, None), Err(DecodeError::Bad("layout: not defined before")));
        assert_eq!(read(true, Some(3)), Err(DecodeError::Bad("bucket")));
        assert!(read(true, Some(4)).is_ok());
    }
}
