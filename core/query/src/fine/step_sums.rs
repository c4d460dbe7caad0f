//! The fine buckets of one output series at each step.
//!
//! A window lies in the ranges of consecutive steps: of 20 for `[5m]` at steps of 15 s. So the sums
//! are kept as their differences from step to step. A window is added at its first step and
//! subtracted after its last one, whatever their number. The integers wrap, and their running sums
//! are exact.

use std::ops::Range;

use tributary_model::Layout;
use tributary_model::codec::{DecodeError, Reader, Writer};

/// The number of neighbouring buckets that are allocated together.
pub(crate) const PAGE: usize = 16;
/// More pages than any layout needs.
const MAX_PAGES: usize = 2 * Layout::MAX_BOUNDS / PAGE;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct StepSums {
    /// Each page has a row for each step and one more. It is empty if its buckets are.
    pages: Vec<Vec<[u64; PAGE]>>,
}

impl StepSums {
    /// Adds buckets to some of all `steps`. Returns the number of values that were allocated for
    /// them.
    #[inline(never)]
    pub(crate) fn add_buckets(
        &mut self,
        buckets: &[(u16, u64)],
        to: Range<usize>,
        steps: usize,
    ) -> usize {
        for (done, &(bucket, units)) in buckets.iter().enumerate() {
            let page = usize::from(bucket) / PAGE;
            let at = usize::from(bucket) % PAGE;
            let Some(rows) =
                self.pages.get_mut(page).filter(|rows| to.start < to.end && to.end < rows.len())
            else {
                return self.add_with_new_page(page, &buckets[done..], to, steps);
            };
            rows[to.start][at] = rows[to.start][at].wrapping_add(units);
            rows[to.end][at] = rows[to.end][at].wrapping_sub(units);
        }
        0
    }

    #[cold]
    fn add_with_new_page(
        &mut self,
        page: usize,
        buckets: &[(u16, u64)],
        to: Range<usize>,
        steps: usize,
    ) -> usize {
        assert!(to.start < to.end && to.end <= steps, "{to:?} are not some of {steps} steps");
        self.page(page, steps).len() * PAGE + self.add_buckets(buckets, to, steps)
    }

    /// The number of pages that are allocated.
    pub(crate) fn pages(&self) -> usize {
        self.pages.iter().filter(|rows| !rows.is_empty()).count()
    }

    /// Adds the sums of some of all `steps`, of which the first is `at`.
    pub(crate) fn add(&mut self, other: StepSums, at: usize, steps: usize) {
        for (page, theirs) in
            other.pages.into_iter().enumerate().filter(|(_, rows)| !rows.is_empty())
        {
            self.pages.resize(self.pages.len().max(page + 1), Vec::new());
            if self.pages[page].is_empty() && theirs.len() == steps + 1 {
                self.pages[page] = theirs;
            } else {
                let rows = self.page(page, steps)[at..].iter_mut().zip(&theirs);
                rows.for_each(|(mine, theirs)| combine(mine, theirs, u64::wrapping_add));
            }
        }
    }

    /// Passes the buckets of each step to `take`, with the index of the first one.
    pub(super) fn each_step(&self, steps: usize, mut take: impl FnMut(usize, &[u64])) {
        let first = self.pages.iter().take_while(|rows| rows.is_empty()).count();
        let mut running = vec![[0; PAGE]; self.pages.len() - first];
        for step in 0..steps {
            for (running, rows) in running.iter_mut().zip(&self.pages[first..]) {
                rows.get(step).inspect(|row| combine(running, row, u64::wrapping_add));
            }
            take(first * PAGE, running.as_flattened());
        }
    }

    /// Encodes the sums as `query.proto` describes.
    pub(crate) fn encode(&self, w: &mut Writer) {
        w.varint_u64(self.pages.len() as u64);
        for values in self.pages.iter().map(|rows| rows.as_flattened()) {
            let shift =
                values.iter().fold(0, |all, value| all | value).trailing_zeros() % u64::BITS;
            w.varint_u64(values.iter().filter(|value| **value != 0).count() as u64);
            w.u8(shift as u8);
            let mut next = 0;
            for (at, value) in values.iter().enumerate().filter(|(_, value)| **value != 0) {
                w.varint_u64((at - std::mem::replace(&mut next, at + 1)) as u64);
                w.signed(*value as i64 >> shift);
            }
        }
    }

    pub(crate) fn decode(r: &mut Reader<'_>, steps: usize) -> Result<Self, DecodeError> {
        const INVALID: DecodeError = DecodeError::Bad("fine buckets");
        let mut sums = StepSums::default();
        let pages = r.varint()? as usize;
        for page in 0..Some(pages).filter(|pages| *pages <= MAX_PAGES).ok_or(INVALID)? {
            let values = r.varint()?;
            let shift = u32::from(r.u8()?);
            let mut next = 0usize;
            for _ in 0..values {
                let at = next.saturating_add(r.varint()? as usize);
                *sums.page(page, steps).as_flattened_mut().get_mut(at).ok_or(INVALID)? =
                    r.signed()?.wrapping_shl(shift) as u64;
                next = at + 1;
            }
        }
        Ok(sums)
    }

    /// The rows of a page, which are allocated if there are none.
    fn page(&mut self, page: usize, steps: usize) -> &mut Vec<[u64; PAGE]> {
        self.pages.resize(self.pages.len().max(page + 1), Vec::new());
        if self.pages[page].is_empty() {
            self.pages[page] = vec![[0; PAGE]; steps + 1];
        }
        &mut self.pages[page]
    }
}

#[inline(always)]
fn combine(mine: &mut [u64; PAGE], theirs: &[u64; PAGE], operation: impl Fn(u64, u64) -> u64) {
    mine.iter_mut().zip(theirs).for_each(|(mine, theirs)| *mine = operation(*mine, *theirs));
}
