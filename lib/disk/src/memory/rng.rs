//! A random number generator with a seed, so that a crash can be repeated.

/// The splitmix64 generator. It is good enough to choose what a crash loses, and needs no library.
pub(super) struct SeededRng(u64);

impl SeededRng {
    pub(super) fn new(seed: u64) -> Self {
        SeededRng(seed)
    }

    pub(super) fn next(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut z = self.0;
        z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        z ^ (z >> 31)
    }

    pub(super) fn coin(&mut self) -> bool {
        self.next() & 1 == 1
    }

    /// Returns a number from zero to `max`, both included. At least half of the results are one of
    /// these two, because they find the most bugs.
    pub(super) fn up_to(&mut self, max: usize) -> usize {
        match self.next() % 4 {
            0 => 0,
            1 => max,
            _ => (self.next() % (max as u64 + 1)) as usize,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_same_seed_gives_the_same_numbers() {
        let numbers = |seed| {
            let mut rng = SeededRng::new(seed);
            (0..20).map(|_| rng.up_to(9)).collect::<Vec<_>>()
        };
        assert_eq!(numbers(7), numbers(7));
        assert_ne!(numbers(7), numbers(8));
        assert!(numbers(7).iter().all(|n| *n <= 9));
    }
}
