//! Counter resets, and the values that were lost by them.

/// The number of consecutive counter resets whose lost values are summed in advance, as one block.
/// With these sums, a window over a series that resets at every other sample costs at most about
/// two blocks of additions.
const BLOCK: usize = 64;

/// The counter resets of one series.
///
/// The lost values in a window are added one by one, as in Prometheus, instead of subtracting two
/// running sums: an infinite or huge value would make all later differences wrong.
#[derive(Debug, Default)]
pub(crate) struct Resets {
    /// The indexes of the samples that are less than the one before.
    at: Vec<usize>,
    /// The counter's value before each reset, which the reset has lost.
    lost: Vec<f64>,
    blocks: Vec<f64>,
}

impl Resets {
    /// Finds the resets of a series. Reuses the memory of the previous one.
    pub(crate) fn read(&mut self, values: &[f64]) {
        self.at.clear();
        self.lost.clear();
        self.blocks.clear();
        for (at, pair) in values.windows(2).enumerate() {
            if pair[1] < pair[0] {
                self.at.push(at + 1);
                self.lost.push(pair[0]);
            }
        }
        let (blocks, _) = self.lost.as_chunks::<BLOCK>();
        self.blocks.extend(blocks.iter().map(|block| block.iter().sum::<f64>()));
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.at.is_empty()
    }

    /// The number of resets up to and including this sample. `known` is the result for an earlier
    /// sample.
    pub(crate) fn count_to(&self, sample: usize, known: usize) -> usize {
        known + self.at[known..].iter().take_while(|&&at| at <= sample).count()
    }

    /// Returns `increase` plus the values that the counter had before each of the resets
    /// `from..until`.
    pub(crate) fn add_lost(&self, mut increase: f64, from: usize, until: usize) -> f64 {
        let first_block = from.div_ceil(BLOCK);
        let last_block = until / BLOCK;
        if first_block >= last_block {
            return self.lost[from..until].iter().fold(increase, |sum, lost| sum + lost);
        }
        for lost in &self.lost[from..first_block * BLOCK] {
            increase += lost;
        }
        for block in &self.blocks[first_block..last_block] {
            increase += block;
        }
        for lost in &self.lost[last_block * BLOCK..until] {
            increase += lost;
        }
        increase
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn blocks_give_the_same_sum_as_single_values() {
        let values: Vec<f64> =
            (0..2_000).map(|i| f64::from(if i % 2 == 0 { i } else { 0 })).collect();
        let mut resets = Resets::default();
        resets.read(&values);
        for (first, last) in [(0, 1_999), (3, 4), (7, 300), (64, 640), (1, 129), (1_000, 1_000)] {
            let from = resets.count_to(first, 0);
            let until = resets.count_to(last, from);
            let falls = first + 1..=last;
            let direct: f64 =
                falls.filter(|&i| values[i] < values[i - 1]).map(|i| values[i - 1]).sum();
            assert_eq!(resets.add_lost(0.0, from, until), direct, "{first}..={last}");
        }
    }

    #[test]
    fn infinite_value_only_affects_windows_that_contain_it() {
        let mut resets = Resets::default();
        resets.read(&[f64::INFINITY, 1.0, 5.0, 2.0]);
        let from = resets.count_to(1, 0);
        assert_eq!(resets.add_lost(0.0, from, resets.count_to(3, from)), 5.0);
    }
}
