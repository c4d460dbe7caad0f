//! The requests that took longer than each level, step by step.

use std::collections::BTreeMap;

/// The detector looks at every level of thousands of histories, so the sums of all levels are made
/// together, from the highest one down.
pub(crate) struct TailCounts {
    steps: usize,
    /// The lowest and the highest level that have requests.
    lowest: usize,
    highest: usize,
    /// A row for each level from `lowest` on, with the requests of that level and all higher ones.
    /// The last row is empty.
    rows: Vec<f64>,
}

impl TailCounts {
    /// `by_level` has the requests by the lowest level that they do not exceed.
    pub(crate) fn new(by_level: &BTreeMap<usize, Vec<f64>>, steps: usize) -> Self {
        let lowest = by_level.keys().next().copied().unwrap_or(0);
        let highest = by_level.keys().next_back().copied().unwrap_or(0);
        let mut rows = vec![0.0; (highest - lowest + 2) * steps];
        for level in (lowest..=highest).rev() {
            let (row, higher) = rows[(level - lowest) * steps..].split_at_mut(steps);
            row.copy_from_slice(&higher[..steps]);
            if let Some(counts) = by_level.get(&level) {
                row.iter_mut().zip(counts).for_each(|(sum, count)| *sum += count);
            }
        }
        TailCounts { steps, lowest, highest, rows }
    }

    /// The requests of each step that took longer than a level.
    pub(crate) fn above(&self, level: usize) -> &[f64] {
        let row = (level + 1).clamp(self.lowest, self.highest + 1) - self.lowest;
        &self.rows[row * self.steps..][..self.steps]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_level_has_the_requests_of_all_higher_ones() {
        let by_level = BTreeMap::from([(3, vec![1.0, 2.0]), (5, vec![10.0, 0.0])]);
        let tails = TailCounts::new(&by_level, 2);
        assert_eq!(
            [0, 2, 3, 4, 5, 60].map(|level| tails.above(level)),
            [[11.0, 2.0], [11.0, 2.0], [10.0, 0.0], [10.0, 0.0], [0.0, 0.0], [0.0, 0.0]]
        );
        assert_eq!(TailCounts::new(&BTreeMap::new(), 2).above(0), [0.0, 0.0]);
    }
}
