//! The deltas of one request, in flat tables.
//!
//! A [`Cell`] holds what one group got in one window from spans of one weight. A request may have
//! several cells for the same group and window; they are added up when the request is merged into
//! the open windows. In the journal a cell refers to its group by number, and the group's
//! definition is in an earlier record, so a cell takes only a few bytes, and one or two more for
//! the bucket of each span.
//!
//! ```text
//! layout id (8 bytes) · number of windows, their ends · number of cells, each (group, [window], spans, [weight], buckets, sum)
//!     · until the end, each bucket count (cell, bucket, spans)
//! ```

use std::collections::BTreeSet;

use tributary_model::codec::{DecodeError, Reader, Writer};
use tributary_model::{Layout, LayoutId, SPAN_WEIGHT, Weight, WindowEnd};

use crate::group_table::{Generation, GroupIndex, GroupNumber};

#[derive(Clone, Debug, PartialEq)]
pub struct RequestDeltas {
    pub layout: LayoutId,
    /// The ends of the windows, in the order in which the request's spans first had them.
    pub windows: Vec<WindowEnd>,
    pub cells: Vec<Cell>,
    buckets: Vec<BucketOfSpan>,
    /// Observations from OTLP histograms, which arrive already counted by bucket. They add to the
    /// spans of their cells.
    pub bucket_counts: Vec<BucketCount>,
    /// Keeps the cells' group indexes valid. `None` if the request was read from a journal.
    pub generation: Option<Generation>,
}

/// The counts of one group in one window.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Cell {
    pub slot: GroupIndex,
    pub number: GroupNumber,
    /// The index of the window in [`RequestDeltas::windows`].
    pub window: u32,
    /// The weight of each span.
    pub weight: Weight,
    pub spans: u32,
    /// The head of the linked list that has the bucket of each of the cell's spans.
    first: u32,
    /// The sum of the spans' values, without their weight.
    pub sum: u128,
}

/// A number of observations in one bucket of a cell, from an OTLP histogram. They count in addition
/// to the cell's own spans, and add nothing to its sum.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BucketCount {
    /// The index of the cell in [`RequestDeltas::cells`].
    pub cell: u32,
    pub bucket: u16,
    pub spans: u32,
}

/// The contribution of one span to a cell.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Observation {
    pub weight: Weight,
    /// The fine bucket of the value. `None` if the group has no histogram.
    pub bucket: Option<u16>,
    /// A duration in microseconds, or an [`Amount`](tributary_model::Amount).
    pub value: u128,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct BucketOfSpan {
    bucket: u16,
    next: u32,
}

/// The numbers of cells and buckets in a request's deltas, from which the next request's tables are
/// preallocated.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct DeltasSize {
    cells: usize,
    buckets: usize,
}

const END: u32 = u32::MAX;
/// Limits the preallocation of the tables to one cell and one bucket for every this many bytes of
/// the request. Few requests are denser.
const LEAST_BYTES_PER_ROW: usize = 32;
/// A flag in the low bits of a cell's encoded number of spans: the spans' buckets follow.
const HAS_BUCKETS: u64 = 1;
/// A flag in the low bits of a cell's encoded number of spans: the spans' weight follows.
const HAS_WEIGHT: u64 = 2;
const FLAG_BITS: u32 = 2;

impl Observation {
    /// The observation of an unsampled span's duration.
    #[inline(always)]
    pub fn from_duration(layout: &Layout, duration_ns: u64) -> Self {
        let value = u128::from(duration_ns / 1000 + u64::from(duration_ns % 1000 >= 500));
        Observation { weight: Weight::ONE, bucket: Some(layout.bucket(duration_ns)), value }
    }
}

impl DeltasSize {
    /// Returns the capacity to preallocate for the next request: an eighth more than this one
    /// needed, but no more than a request of `request_bytes` is likely to fill.
    pub(crate) fn for_next(self, request_bytes: usize) -> Self {
        let capacity = |rows: usize| (rows + rows / 8).min(request_bytes / LEAST_BYTES_PER_ROW);
        DeltasSize { cells: capacity(self.cells), buckets: capacity(self.buckets) }
    }
}

impl RequestDeltas {
    pub fn new(layout: LayoutId) -> Self {
        Self::with_capacity(layout, DeltasSize::default())
    }

    pub(crate) fn with_capacity(layout: LayoutId, size: DeltasSize) -> Self {
        RequestDeltas {
            layout,
            windows: Vec::new(),
            cells: Vec::with_capacity(size.cells),
            buckets: Vec::with_capacity(size.buckets),
            bucket_counts: Vec::new(),
            generation: None,
        }
    }

    pub fn is_empty(&self) -> bool {
        self.cells.is_empty()
    }

    pub(crate) fn size(&self) -> DeltasSize {
        DeltasSize { cells: self.cells.len(), buckets: self.buckets.len() }
    }

    /// The memory in use, in bytes.
    pub fn bytes(&self) -> usize {
        self.windows.capacity() * size_of::<WindowEnd>()
            + self.cells.capacity() * size_of::<Cell>()
            + self.buckets.capacity() * size_of::<BucketOfSpan>()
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
        span: Observation,
    ) -> u32 {
        self.cells.push(Cell {
            slot,
            number,
            window,
            weight: span.weight,
            spans: 0,
            first: END,
            sum: 0,
        });
        let cell = (self.cells.len() - 1) as u32;
        self.observe(cell, span);
        cell
    }

    /// Adds a span to a cell. Returns false if the cell has another weight; the span then needs
    /// another cell.
    #[inline(always)]
    pub fn observe(&mut self, cell: u32, span: Observation) -> bool {
        let cell = &mut self.cells[cell as usize];
        if cell.weight != span.weight {
            return false;
        }
        // This cannot overflow: a request has fewer spans than bytes.
        cell.spans += 1;
        cell.sum = cell.sum.wrapping_add(span.value);
        if let Some(bucket) = span.bucket {
            let next = std::mem::replace(&mut cell.first, self.buckets.len() as u32);
            self.buckets.push(BucketOfSpan { bucket, next });
        }
        true
    }

    /// The bucket of each of the cell's spans, in no particular order.
    #[inline(always)]
    pub fn buckets(&self, cell: &Cell) -> impl Iterator<Item = u16> {
        let at = |index: u32| self.buckets.get(index as usize);
        std::iter::successors(at(cell.first), move |span| at(span.next)).map(|span| span.bucket)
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
            let has_weight = cell.weight != Weight::ONE;
            let flags =
                u64::from(cell.first != END) * HAS_BUCKETS + u64::from(has_weight) * HAS_WEIGHT;
            w.varint_u64(u64::from(cell.spans) << FLAG_BITS | flags);
            if has_weight {
                w.varint_u64(cell.weight.0.into());
            }
            let mut previous = 0;
            for bucket in self.buckets(cell).map(i64::from) {
                w.signed(bucket - std::mem::replace(&mut previous, bucket));
            }
            match u64::try_from(cell.sum) {
                Ok(short) => w.varint_u64(short),
                Err(_) => w.varint(cell.sum),
            }
        }
        let mut previous_cell = 0;
        for &BucketCount { cell, bucket, spans } in &self.bucket_counts {
            w.signed(i64::from(cell) - previous_cell);
            w.varint_u64(bucket.into());
            w.varint_u64(spans.into());
            previous_cell = cell.into();
        }
    }

    /// Decodes the deltas, which reach to the end of `r`. `slot` looks up a group by its number,
    /// `buckets` returns the number of buckets of a layout.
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
            let head = r.varint()?;
            let weight = if head & HAS_WEIGHT == 0 { SPAN_WEIGHT } else { r.varint()? };
            let positive = |number: u64| u32::try_from(number).ok().filter(|number| *number > 0);
            let (spans, weight) = positive(head >> FLAG_BITS)
                .zip(positive(weight))
                .ok_or(DecodeError::Bad("cell"))?;
            let first = if head & HAS_BUCKETS == 0 {
                END
            } else {
                deltas.decode_buckets(r, spans, buckets)?
            };
            let window = window as u32;
            let sum = r.varint_u128()?;
            deltas.cells.push(Cell {
                slot,
                number,
                window,
                weight: Weight(weight),
                spans,
                first,
                sum,
            });
        }
        deltas.decode_bucket_counts(r, buckets)?;
        Ok(deltas)
    }

    fn decode_bucket_counts(
        &mut self,
        r: &mut Reader<'_>,
        buckets: usize,
    ) -> Result<(), DecodeError> {
        let mut cell = 0i64;
        while !r.is_empty() {
            cell = cell.wrapping_add(r.signed()?);
            let bucket = r.varint()?;
            let spans = r.varint()?;
            let is_valid = (0..self.cells.len() as i64).contains(&cell)
                && bucket < buckets as u64
                && spans <= u32::MAX.into();
            if !is_valid {
                return Err(DecodeError::Bad("bucket count"));
            }
            self.bucket_counts.push(BucketCount {
                cell: cell as u32,
                bucket: bucket as u16,
                spans: spans as u32,
            });
        }
        Ok(())
    }

    /// Decodes the buckets of a cell's spans, and returns the index of the first.
    fn decode_buckets(
        &mut self,
        r: &mut Reader<'_>,
        spans: u32,
        buckets: usize,
    ) -> Result<u32, DecodeError> {
        let first = self.buckets.len() as u32;
        let mut bucket = 0u16;
        for left in (0..spans).rev() {
            let next = u16::try_from(i64::from(bucket).wrapping_add(r.signed()?)).ok();
            bucket = next
                .filter(|next| usize::from(*next) < buckets)
                .ok_or(DecodeError::Bad("bucket"))?;
            let next = if left == 0 { END } else { self.buckets.len() as u32 + 1 };
            self.buckets.push(BucketOfSpan { bucket, next });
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
            let cell = deltas
                .cells
                .iter()
                .rposition(|cell| (cell.slot, cell.window) == (GroupIndex(slot), window));
            let weight = if us % 8 == 7 { Weight(10_239) } else { Weight::ONE };
            let span =
                Observation { weight, bucket: (slot > 0).then_some(bucket), value: us.into() };
            let added = cell.is_some_and(|cell| deltas.observe(cell as u32, span));
            if !added {
                let number = GroupNumber(slot + 1000);
                deltas.add_cell(GroupIndex(slot), number, window, span);
            }
        }
        deltas
    }

    /// Each cell with its group, window, weight, number of spans, sum and buckets.
    fn flat(deltas: &RequestDeltas) -> Vec<(u32, i64, u32, u32, u128, Vec<u16>)> {
        deltas
            .cells
            .iter()
            .map(|cell| {
                let Cell { slot, window, weight, spans, sum, .. } = *cell;
                (
                    slot.0,
                    deltas.windows[window as usize].0,
                    weight.0,
                    spans,
                    sum,
                    deltas.buckets(cell).collect(),
                )
            })
            .collect()
    }

    proptest! {
        #[test]
        fn encoding_round_trips(
            spans in proptest::collection::vec((0..5u32, 0..3i64, 0..4u16, any::<u64>()), 0..60),
        ) {
            let mut deltas = deltas(&spans);
            let cells = (0..deltas.cells.len() as u32).step_by(2);
            deltas.bucket_counts = cells.map(|cell| BucketCount { cell, bucket: 3, spans: !cell }).collect();
            let mut w = Writer::new();
            deltas.encode(&mut w);
            let bytes = w.into_bytes();
            let mut r = Reader::new(&bytes);
            let slot = |number: GroupNumber| number.0.checked_sub(1000).map(GroupIndex);
            let read = RequestDeltas::decode(&mut r, |_| Some(4), slot).expect("decodes");
            prop_assert_eq!(r.finish(), Ok(()));
            prop_assert_eq!(flat(&read), flat(&deltas));
            prop_assert_eq!(&read.bucket_counts, &deltas.bucket_counts);
            prop_assert_eq!(read.cells.iter().map(|cell| cell.spans as usize).sum::<usize>(), spans.len());
        }

        #[test]
        fn arbitrary_bytes_never_panic(bytes in proptest::collection::vec(any::<u8>(), 0..80)) {
            let _ = RequestDeltas::decode(&mut Reader::new(&bytes), |_| Some(4), |n| Some(GroupIndex(n.0)));
        }
    }

    #[test]
    fn a_sum_can_exceed_64_bits() {
        let deltas = deltas(&[(1, 0, 3, u64::MAX - 1), (1, 0, 3, 2), (1, 0, 2, 3)]);
        assert_eq!(flat(&deltas), [(1, 0, 1024, 3, (1 << 64) + 3, vec![2, 3, 3])]);
    }

    #[test]
    fn undefined_groups_and_layouts_are_rejected() {
        let deltas = deltas(&[(1, 0, 3, 9)]);
        let mut w = Writer::new();
        deltas.encode(&mut w);
        let bytes = w.into_bytes();
        let read = |known: bool, buckets| {
            let mut r = Reader::new(&bytes);
            RequestDeltas::decode(&mut r, |_| buckets, |n| known.then_some(GroupIndex(n.0)))
        };
        assert_eq!(read(false, Some(4)), Err(DecodeError::Bad("group: not defined before")));
        assert_eq!(read(true, None), Err(DecodeError::Bad("layout: not defined before")));
        assert_eq!(read(true, Some(3)), Err(DecodeError::Bad("bucket")));
        assert!(read(true, Some(4)).is_ok());
    }
}
