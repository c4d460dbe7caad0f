//! Generates the deltas of one group, window by window.

use tributary_oracle::Delta;

use super::law::Law;
use super::shape::{Shape, WINDOW_MS};
use crate::Rng;

/// An iterator over the windows of one group. It yields the end of each window with its delta.
pub struct History {
    law: Law,
    rng: Rng,
    bounds_ns: Vec<u64>,
    next_end_ms: i64,
    last_end_ms: i64,
}

impl History {
    pub fn new(shape: &Shape, group: usize) -> Self {
        let mut rng = Rng::scattered(Rng::scattered(shape.seed).next_u64() ^ group as u64);
        History {
            law: Law::draw(shape.variant, &mut rng),
            rng,
            bounds_ns: shape.bounds_ns(),
            next_end_ms: shape.start_ms() + WINDOW_MS,
            last_end_ms: shape.end_ms(),
        }
    }

    fn window(&mut self, end_ms: i64) -> Delta {
        let mut delta = Delta::empty(self.bounds_ns.len() + 1);
        for _ in 0..self.law.calls(end_ms, &mut self.rng) {
            delta.observe(self.law.duration_ns(&mut self.rng), &self.bounds_ns);
        }
        delta
    }
}

impl Iterator for History {
    type Item = (i64, Delta);

    fn next(&mut self) -> Option<Self::Item> {
        let end_ms = self.next_end_ms;
        if end_ms > self.last_end_ms {
            return None;
        }
        self.next_end_ms += WINDOW_MS;
        Some((end_ms, self.window(end_ms)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::series::Variant;

    #[test]
    fn the_same_seed_gives_the_same_values_and_another_gives_others() {
        let shape = Shape { groups: 2, hours: 1, seed: 7, variant: Variant::Full, bounds_ns: None };
        let values = |shape: &Shape, group| History::new(shape, group).collect::<Vec<_>>();
        assert_eq!(values(&shape, 1), values(&shape, 1));
        assert_ne!(values(&shape, 0), values(&shape, 1));
        assert_ne!(values(&shape, 1), values(&Shape { seed: 8, ..shape.clone() }, 1));
        assert_eq!(values(&shape, 1).len(), 240);
    }
}
