//! The requests of a history by their latency, step by step.

use std::ops::Range;

/// The requests by the lowest level that they do not exceed. Most calls have requests in few steps
/// and levels, so only these are listed.
#[derive(Clone, Debug, Default)]
pub(crate) struct LevelCounts(Vec<LevelCount>);

/// A step and a level may occur several times.
#[derive(Clone, Copy, Debug)]
struct LevelCount {
    step: u16,
    level: u16,
    /// Seven digits are enough for the tests, and a large tenant's overview has a million counts.
    requests: f32,
}

/// The requests that took longer than each level. The detector looks at every level of thousands of
/// histories, so the sums of all levels are made together, from the highest one down.
pub(crate) struct TailCounts {
    steps: usize,
    /// The lowest and the highest level that have requests.
    lowest: usize,
    highest: usize,
    /// A row for each level from `lowest` on, with the requests of that level and all higher ones.
    /// The last row is empty.
    rows: Vec<f64>,
}

impl LevelCounts {
    pub(crate) fn add(&mut self, step: usize, level: usize, requests: f64) {
        self.0.push(LevelCount {
            step: step as u16,
            level: level as u16,
            requests: requests as f32,
        });
    }

    /// Moves the counts out, in as little memory as they need. The rest is kept for the next ones.
    pub(crate) fn take(&mut self) -> LevelCounts {
        LevelCounts(self.0.drain(..).collect())
    }

    pub(crate) fn clear(&mut self, steps: &Range<usize>) {
        self.0.retain(|count| !steps.contains(&(count.step as usize)));
    }

    /// The levels of some steps, each with requests that it has.
    pub(crate) fn in_steps(&self, steps: Range<usize>) -> impl Iterator<Item = (usize, f64)> {
        let counts = self.0.iter().filter(move |count| steps.contains(&(count.step as usize)));
        counts.map(|count| (count.level as usize, count.requests.into()))
    }

    /// `steps` is the number of all steps.
    pub(crate) fn tails(&self, steps: usize) -> TailCounts {
        let levels = self.0.iter().map(|count| count.level as usize);
        let lowest = levels.clone().min().unwrap_or(0);
        let highest = levels.max().unwrap_or(0);
        let mut rows = vec![0.0; (highest - lowest + 2) * steps];
        for LevelCount { step, level, requests } in &self.0 {
            rows[(*level as usize - lowest) * steps + *step as usize] += f64::from(*requests);
        }
        for row in (0..highest - lowest).rev() {
            let (row, higher) = rows[row * steps..].split_at_mut(steps);
            row.iter_mut().zip(higher).for_each(|(sum, more)| *sum += *more);
        }
        TailCounts { steps, lowest, highest, rows }
    }
}

impl TailCounts {
    /// The requests of each step that took longer than a level.
    pub(crate) fn above(&self, level: usize) -> &[f64] {
        let row = (level + 1).clamp(self.lowest, self.highest + 1) - self.lowest;
        &self.rows[row * self.steps..][..self.steps]
    }

    /// The levels that some requests exceed, from that below the fastest on.
    pub(crate) fn exceeded_levels(&self) -> Range<usize> {
        self.lowest.saturating_sub(1)..self.highest
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_level_has_the_requests_of_all_higher_ones() {
        let mut counts = LevelCounts::default();
        assert_eq!(counts.tails(2).above(0), [0.0, 0.0]);
        for (step, level, requests) in [(0, 5, 4.0), (0, 3, 1.0), (1, 3, 2.0), (0, 5, 6.0)] {
            counts.add(step, level, requests);
        }
        let tails = counts.tails(2);
        assert_eq!(
            [0, 2, 3, 4, 5, 60].map(|level| tails.above(level)),
            [[11.0, 2.0], [11.0, 2.0], [10.0, 0.0], [10.0, 0.0], [0.0, 0.0], [0.0, 0.0]]
        );
        assert_eq!(tails.exceeded_levels(), 2..5);
    }
}
