//! Dynamic threshold: keeps one tenant from filling a queue that all tenants share.

use std::collections::VecDeque;

use tributary_runtime::fits_share;

/// The part that one tenant has of a queue that loses its oldest items first, such as a journal.
///
/// Positions count all that was ever added to the queue, by any tenant. Neighbouring additions are
/// merged, so the part is overestimated by at most the capacity divided by `SEGMENTS`.
#[derive(Debug, Default)]
pub struct QueueShare {
    segments: VecDeque<Segment>,
    held: u64,
}

/// The amount that one tenant has added to the queue between the positions `from` and `to`.
#[derive(Debug)]
struct Segment {
    from: u64,
    to: u64,
    amount: u64,
}

impl QueueShare {
    const SEGMENTS: u64 = 64;

    /// Records that the tenant has added `amount`, after which the queue ends at the position
    /// `end`.
    pub fn add(&mut self, amount: u64, end: u64, capacity: u64) {
        self.held += amount;
        match self.segments.back_mut() {
            Some(segment) if end.saturating_sub(segment.from) <= capacity / Self::SEGMENTS => {
                segment.to = end.max(segment.to);
                segment.amount += amount;
            }
            Some(_) | None => {
                self.segments.push_back(Segment { from: end - amount, to: end, amount });
            }
        }
        self.forget_before(end.saturating_sub(capacity));
    }

    /// Whether the tenant may add more to a queue that ends at `end` and has `length` of its
    /// `capacity` in use.
    pub fn has_capacity(&mut self, end: u64, length: u64, capacity: u64) -> bool {
        self.forget_before(end.saturating_sub(length));
        fits_share(self.held, capacity.saturating_sub(length))
    }

    fn forget_before(&mut self, position: u64) {
        while let Some(segment) = self.segments.front().filter(|segment| segment.to <= position) {
            self.held -= segment.amount;
            self.segments.pop_front();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_tenant_fills_half_of_a_queue_and_regains_capacity_as_the_queue_empties() {
        let mut noisy = QueueShare::default();
        let mut quiet = QueueShare::default();
        let mut end = 0;
        let capacity = 6400;
        while noisy.has_capacity(end, end, capacity) {
            end += 10;
            noisy.add(10, end, capacity);
        }
        assert_eq!(end, 3210);
        assert!(quiet.has_capacity(end, end, capacity));
        assert!(noisy.has_capacity(end, end - 200, capacity));
        assert!(noisy.segments.len() <= 33);
    }
}
