//! The finished histograms of one series at each step, which take memory only for the buckets that
//! have spans. Most calls between services have a few spans in a step, or none.

use tributary_model::SPAN_WEIGHT;
use tributary_model::codec::{DecodeError, Reader, Writer};

/// The compactly encoded histograms of one series, one for each step. A step lists its non-empty
/// buckets, each as the distance from the previous one and its weighted span count, and ends with a
/// zero.
#[derive(Clone, Debug)]
pub struct PackedSteps(Box<[u8]>);

pub(super) struct PackedStepsWriter {
    bytes: Writer,
    /// The lowest bucket index that can still be written in the current step. Indexes are encoded
    /// as distances from it.
    next: usize,
}

/// The number of buckets that the writer checks for emptiness at once, with one bit of a mask for
/// each.
const STRIDE: usize = u64::BITS as usize;
const WEIGHT_BITS: u32 = SPAN_WEIGHT.trailing_zeros();

impl PackedStepsWriter {
    /// Creates a writer with enough capacity for the usual case. `buckets` is about the number of
    /// non-empty buckets in all steps together.
    pub(super) fn new(steps: usize, buckets: usize) -> Self {
        PackedStepsWriter {
            bytes: Writer::onto(Vec::with_capacity(Self::usual_bytes(steps, buckets))),
            next: 0,
        }
    }

    /// The usual encoded size of so many steps and non-empty buckets. A bucket with up to 127 spans
    /// takes two bytes.
    pub(super) fn usual_bytes(steps: usize, buckets: usize) -> usize {
        steps + 2 * buckets
    }

    /// Writes all buckets of the next step. `units` are the weighted span counts of consecutive
    /// buckets, beginning with the bucket at index `first`.
    pub(super) fn add_step(&mut self, first: usize, units: &[u64]) {
        for (start, units) in (first..).step_by(STRIDE).zip(units.chunks(STRIDE)) {
            // Whether a bucket has spans cannot be predicted, so this loop does not branch on it.
            let mut left =
                units.iter().rev().fold(0, |mask, units| mask << 1 | u64::from(*units > 0));
            while left != 0 {
                let at = left.trailing_zeros() as usize;
                self.add_bucket(start + at, units[at]);
                left &= left - 1;
            }
        }
        self.end_step();
    }

    /// Writes one bucket of the current step, unless it is empty. The buckets of a step must
    /// ascend.
    #[inline(always)]
    pub(super) fn add_bucket(&mut self, bucket: usize, units: u64) {
        if units > 0 {
            self.bytes.varint_u64((bucket + 1 - self.next) as u64);
            // Units are mostly a few spans of the same weight, which then take one byte.
            self.bytes.varint_u64(units.rotate_right(WEIGHT_BITS));
            self.next = bucket + 1;
        }
    }

    pub(super) fn end_step(&mut self) {
        self.bytes.u8(0);
        self.next = 0;
    }

    pub(super) fn finish(self) -> PackedSteps {
        PackedSteps(self.bytes.into_bytes().into())
    }
}

impl PackedSteps {
    /// Calls `take` for each step with its non-empty buckets in ascending order, each as its index
    /// and its weighted span count.
    pub(super) fn each_step(&self, mut take: impl FnMut(&[(usize, u64)])) {
        let mut r = Reader::new(&self.0);
        let mut buckets = Vec::new();
        while !r.is_empty() {
            read_step(&mut r, &mut buckets).expect("this process has encoded it");
            take(&buckets);
        }
    }
}

#[inline(always)]
fn read_step(r: &mut Reader<'_>, buckets: &mut Vec<(usize, u64)>) -> Result<(), DecodeError> {
    buckets.clear();
    let mut next = 0;
    while let distance @ 1.. = r.varint()? {
        next += distance as usize;
        buckets.push((next - 1, r.varint()?.rotate_left(WEIGHT_BITS)));
    }
    Ok(())
}
