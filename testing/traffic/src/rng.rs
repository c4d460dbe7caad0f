//! SplitMix64, a small generator whose numbers do not change with the version of a library.

use std::ops::Range;

/// A seeded random number generator, with the distributions that traffic needs.
pub struct Rng(u64);

const STEP: u64 = 0x9e37_79b9_7f4a_7c15;

impl Rng {
    pub fn new(seed: u64) -> Self {
        Rng(seed)
    }

    /// Returns a generator that is seeded with a hash of `number`, so that consecutive numbers give
    /// unrelated sequences.
    pub fn scattered(number: u64) -> Self {
        Rng(mix(number ^ STEP))
    }

    pub fn next_u64(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(STEP);
        mix(self.0)
    }

    /// Draws a number below `end`, which must not be 0.
    pub fn below(&mut self, end: usize) -> usize {
        ((u128::from(self.next_u64()) * end as u128) >> 64) as usize
    }

    /// Draws a number of a range, which must not be empty.
    pub fn between(&mut self, range: Range<u64>) -> u64 {
        range.start + self.below((range.end - range.start) as usize) as u64
    }

    /// Draws one of the choices, of which there must be at least one.
    pub fn one_of<T: Copy>(&mut self, choices: &[T]) -> T {
        choices[self.below(choices.len())]
    }

    /// Shuffles the items, by the Fisher-Yates method.
    pub fn shuffle<T>(&mut self, items: &mut [T]) {
        for last in (1..items.len()).rev() {
            items.swap(last, self.below(last + 1));
        }
    }

    pub fn one_in(&mut self, n: usize) -> bool {
        self.below(n) == 0
    }

    /// Draws a number in (0, 1].
    pub fn unit(&mut self) -> f64 {
        ((self.next_u64() >> 11) + 1) as f64 / (1u64 << 53) as f64
    }

    /// Draws from the standard normal distribution, by the Box-Muller method.
    pub fn normal(&mut self) -> f64 {
        (-2.0 * self.unit().ln()).sqrt() * (std::f64::consts::TAU * self.unit()).cos()
    }

    /// Draws from a Poisson distribution, by Knuth's method.
    pub fn poisson(&mut self, mean: f64) -> u64 {
        // The sum of two Poisson draws is a Poisson draw. Splitting keeps `exp(-mean)` far from 0.
        if mean > 64.0 {
            return self.poisson(mean / 2.0) + self.poisson(mean / 2.0);
        }
        let least = (-mean).exp();
        let mut happened = 0;
        let mut left = self.unit();
        while left > least {
            happened += 1;
            left *= self.unit();
        }
        happened
    }
}

fn mix(mut z: u64) -> u64 {
    z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    z ^ (z >> 31)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn poisson_has_its_mean_and_a_variance_that_is_the_same() {
        let mut rng = Rng::new(3);
        for mean in [0.0, 0.1, 4.0, 30.0, 1000.0] {
            let drawn: Vec<f64> = (0..20_000).map(|_| rng.poisson(mean) as f64).collect();
            let found = drawn.iter().sum::<f64>() / 20_000.0;
            let spread = drawn.iter().map(|n| (n - found).powi(2)).sum::<f64>() / 20_000.0;
            assert!((found - mean).abs() <= 0.05 * mean, "{found} for {mean}");
            assert!((spread - mean).abs() <= 0.1 * mean, "{spread} for {mean}");
        }
    }
}
