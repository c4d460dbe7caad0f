//! The fine buckets of one output series at each step.
//!
//! As all sums of a query, they are kept as their differences from step to step: a window is added
//! at its first step and subtracted after its last one.
//!
//! Most calls between services have a few spans in each step. As long as a series has that few, and
//! the ranges of its steps do not overlap, its buckets are only listed.

use std::borrow::Cow;
use std::collections::BTreeSet;
use std::ops::Range;

use tributary_model::Layout;
use tributary_model::codec::{DecodeError, Reader, Writer};

use super::FineHistogram;
use super::packed_steps::{PackedSteps, PackedStepsWriter};

/// The number of neighbouring buckets in one page. The dense form of the sums allocates its memory
/// page by page.
const PAGE: usize = 16;
/// The most pages that encoded sums may have. It is more than any layout needs.
const MAX_PAGES: usize = 2 * Layout::MAX_BOUNDS / PAGE;
/// The average number of entries per step above which the sums change from the sparse list to dense
/// pages. Sorting that many takes as long as adding up the pages of one step.
const LISTED_PER_STEP: usize = 6;
/// The initial capacity of the sparse list of sums, unless the query has fewer steps than this.
const FIRST_LISTED: usize = 64;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StepSums {
    /// The sparse form of the sums: additions as (step, bucket, units), in any order. It is empty
    /// once there are pages.
    listed: Vec<(u32, u16, u64)>,
    /// The dense form of the sums, in pages of neighbouring buckets. A page has a row for each
    /// step, with the differences from the previous step, and one row after the last. It has no
    /// rows if its buckets are empty.
    pages: Vec<Vec<[u64; PAGE]>>,
}

impl StepSums {
    /// Adds `buckets`, each an index with its weighted span count, to each step in `to`. `steps` is
    /// the total number of steps.
    #[inline(never)]
    pub fn add_buckets(&mut self, buckets: &[(u16, u64)], to: Range<usize>, steps: usize) {
        let is_few = self.listed.len() + buckets.len() <= LISTED_PER_STEP * steps;
        if self.pages.is_empty() && to.len() == 1 && is_few {
            let step = to.start as u32;
            if self.listed.is_empty() {
                self.listed.reserve(steps.min(FIRST_LISTED));
            }
            self.listed.extend(buckets.iter().map(|(bucket, units)| (step, *bucket, *units)));
            return;
        }
        if !self.listed.is_empty() {
            self.move_to_pages(steps);
        }
        self.add_to_pages(buckets, to, steps);
    }

    /// The number of bytes of the pages that would have to be allocated to add these buckets.
    pub fn missing_bytes(&self, buckets: &[(u16, u64)], steps: usize) -> usize {
        let pages = buckets.iter().map(|(bucket, _)| usize::from(*bucket) / PAGE);
        let missing = pages.filter(|page| self.pages.get(*page).is_none_or(Vec::is_empty));
        missing.collect::<BTreeSet<_>>().len() * (steps + 1) * size_of::<[u64; PAGE]>()
    }

    #[cold]
    fn move_to_pages(&mut self, steps: usize) {
        for (step, bucket, units) in std::mem::take(&mut self.listed) {
            self.add_to_pages(&[(bucket, units)], step as usize..step as usize + 1, steps);
        }
    }

    /// Returns these sums in their dense form (pages), converting a copy if they are still a sparse
    /// list.
    fn paged(&self, steps: usize) -> Cow<'_, Self> {
        let mut paged = Cow::Borrowed(self);
        if !self.listed.is_empty() {
            paged.to_mut().move_to_pages(steps);
        }
        paged
    }

    #[inline(always)]
    fn add_to_pages(&mut self, buckets: &[(u16, u64)], to: Range<usize>, steps: usize) {
        for &(bucket, units) in buckets {
            let page = usize::from(bucket) / PAGE;
            let at = usize::from(bucket) % PAGE;
            if self.pages.get(page).is_none_or(Vec::is_empty) {
                self.allocate(page, steps);
            }
            let rows = &mut self.pages[page];
            rows[to.start][at] = rows[to.start][at].wrapping_add(units);
            rows[to.end][at] = rows[to.end][at].wrapping_sub(units);
        }
    }

    /// Applies `function` to the histogram of each step, and returns the results. `bounds` are the
    /// upper bounds of the buckets.
    pub fn map_steps<T>(
        &self,
        bounds: &[f64],
        steps: usize,
        mut function: impl FnMut(FineHistogram<'_>) -> T,
    ) -> Vec<T> {
        let mut results = Vec::with_capacity(steps);
        self.paged(steps).each_step(steps, |first, units| {
            results.push(function(FineHistogram { bounds, first, units }));
        });
        results
    }

    pub fn packed(&self, steps: usize) -> PackedSteps {
        let mut packed = PackedStepsWriter::new(steps, self.max_filled(steps));
        if !self.pages.is_empty() {
            self.each_step(steps, |first, units| packed.add_step(first, units));
            return packed.finish();
        }
        let mut listed = self.listed.clone();
        listed
            .sort_unstable_by_key(|(step, bucket, _)| u64::from(*step) << 16 | u64::from(*bucket));
        let mut same_buckets = listed.chunk_by(|a, b| (a.0, a.1) == (b.0, b.1)).peekable();
        for step in 0..steps {
            while let Some(parts) = same_buckets.next_if(|parts| parts[0].0 as usize == step) {
                let units = parts.iter().map(|(.., units)| *units).fold(0, u64::wrapping_add);
                packed.add_bucket(parts[0].1.into(), units);
            }
            packed.end_step();
        }
        packed.finish()
    }

    /// An upper bound for the number of non-empty buckets in all steps together.
    fn max_filled(&self, steps: usize) -> usize {
        let pages = self.pages.iter().filter(|rows| !rows.is_empty()).count();
        self.listed.len() + pages * PAGE * steps
    }

    /// Estimates how many bytes the result of [`packed`](Self::packed) takes. It usually takes no
    /// more.
    pub fn packed_bytes(&self, steps: usize) -> usize {
        PackedStepsWriter::usual_bytes(steps, self.max_filled(steps))
    }

    /// Adds up the buckets of all steps, and encodes the total as the first step. The other steps
    /// are empty.
    pub fn packed_total(&self, steps: usize) -> PackedSteps {
        let listed_end = self.listed.iter().map(|(_, bucket, _)| usize::from(*bucket) + 1).max();
        let mut total = vec![0u64; listed_end.unwrap_or(self.pages.len() * PAGE)];
        for (_, bucket, units) in &self.listed {
            let sum = &mut total[usize::from(*bucket)];
            *sum = sum.wrapping_add(*units);
        }
        for (total, rows) in total.as_chunks_mut::<PAGE>().0.iter_mut().zip(&self.pages) {
            let mut running = [0u64; PAGE];
            for row in rows.iter().take(steps) {
                for at in 0..PAGE {
                    running[at] = running[at].wrapping_add(row[at]);
                    total[at] = total[at].wrapping_add(running[at]);
                }
            }
        }
        let mut packed = PackedStepsWriter::new(steps, total.len());
        packed.add_step(0, &total);
        for _ in 1..steps {
            packed.end_step();
        }
        packed.finish()
    }

    /// Calls `take` for each step with the index of the first allocated bucket, and the weighted
    /// span counts of the buckets from there on. It reads only the dense form.
    fn each_step(&self, steps: usize, mut take: impl FnMut(usize, &[u64])) {
        let first = self.pages.iter().take_while(|rows| rows.is_empty()).count();
        let mut running = vec![[0u64; PAGE]; self.pages.len() - first];
        for step in 0..steps {
            for (running, rows) in running.iter_mut().zip(&self.pages[first..]) {
                if let Some(row) = rows.get(step) {
                    for (sum, more) in running.iter_mut().zip(row) {
                        *sum = sum.wrapping_add(*more);
                    }
                }
            }
            take(first * PAGE, running.as_flattened());
        }
    }

    /// Encodes the sums as `query.proto` describes.
    pub fn encode(&self, steps: usize, w: &mut Writer) {
        let pages = &self.paged(steps).pages;
        w.varint_u64(pages.len() as u64);
        for values in pages.iter().map(|rows| rows.as_flattened()) {
            let shift =
                values.iter().fold(0, |bits, value| bits | value).trailing_zeros() % u64::BITS;
            w.varint_u64(values.iter().filter(|value| **value != 0).count() as u64);
            w.u8(shift as u8);
            let mut next = 0;
            for (at, value) in values.iter().enumerate().filter(|(_, value)| **value != 0) {
                w.varint_u64((at - std::mem::replace(&mut next, at + 1)) as u64);
                w.signed(*value as i64 >> shift);
            }
        }
    }

    /// Decodes sums that have the same number of steps, and adds them to these.
    pub fn add_encoded(&mut self, r: &mut Reader<'_>, steps: usize) -> Result<(), DecodeError> {
        const INVALID: DecodeError = DecodeError::Bad("fine buckets");
        self.move_to_pages(steps);
        let pages = r.varint()? as usize;
        if pages > MAX_PAGES {
            return Err(INVALID);
        }
        for page in 0..pages {
            let values = r.varint()?;
            let shift = u32::from(r.u8()?);
            if values == 0 {
                continue;
            }
            self.allocate(page, steps);
            let sums = self.pages[page].as_flattened_mut();
            let mut next = 0usize;
            for _ in 0..values {
                let at = next.saturating_add(r.varint()? as usize);
                let sum = sums.get_mut(at).ok_or(INVALID)?;
                *sum = sum.wrapping_add(r.signed()?.wrapping_shl(shift) as u64);
                next = at + 1;
            }
        }
        Ok(())
    }

    /// Adds other sums of the same steps.
    pub fn add(&mut self, other: &StepSums, steps: usize) {
        if other.listed.is_empty() && other.pages.is_empty() {
            return;
        }
        self.move_to_pages(steps);
        let other = other.paged(steps);
        for (page, rows) in other.pages.iter().enumerate().filter(|(_, rows)| !rows.is_empty()) {
            self.allocate(page, steps);
            for (sum, more) in
                self.pages[page].as_flattened_mut().iter_mut().zip(rows.as_flattened())
            {
                *sum = sum.wrapping_add(*more);
            }
        }
    }

    /// Allocates the rows of a page, unless it has them.
    #[cold]
    fn allocate(&mut self, page: usize, steps: usize) {
        self.pages.resize(self.pages.len().max(page + 1), Vec::new());
        if self.pages[page].is_empty() {
            self.pages[page] = vec![[0; PAGE]; steps + 1];
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn listed_buckets_give_the_same_histograms_as_pages() {
        const STEPS: usize = 5;
        let mut sums = StepSums::default();
        let mut in_pages = StepSums::default();
        let histograms = |sums: &StepSums| {
            let mut steps = Vec::new();
            sums.packed(STEPS).each_step(|buckets| steps.push(buckets.to_vec()));
            steps
        };
        let encoded = |sums: &StepSums| {
            let mut w = Writer::new();
            sums.encode(STEPS, &mut w);
            w.into_bytes()
        };
        for window in 0..40 {
            let step = window * 3 % (STEPS - 1);
            let buckets = [(window as u16 % 3, 1024), (70 - window as u16, window as u64 + 1)];
            sums.add_buckets(&buckets, step..step + 1, STEPS);
            in_pages.add_to_pages(&buckets, step..step + 1, STEPS);
            assert_eq!(sums.pages.is_empty(), window < 15);
            assert_eq!(histograms(&sums), histograms(&in_pages));
            assert_eq!(encoded(&sums), encoded(&in_pages));
            let mut total = std::collections::BTreeMap::new();
            for (bucket, units) in histograms(&sums).concat() {
                *total.entry(bucket).or_default() += units;
            }
            let mut packed = Vec::new();
            sums.packed_total(STEPS).each_step(|buckets| packed.push(buckets.to_vec()));
            assert_eq!((packed.len(), packed.concat()), (STEPS, total.into_iter().collect()));
        }
    }
}
