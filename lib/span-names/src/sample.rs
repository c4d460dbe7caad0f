//! Samples of span names, with a limit in bytes.
//!
//! A sample has each name once, with its number of spans. So a few frequent names take no capacity
//! from the rare ones. When it is too large, it keeps each span with the probability of one half.

use std::collections::BTreeMap;

use rand::Rng;

/// The memory of a sampled name in bytes, without its text.
const ENTRY_BYTES: usize = 64;

/// The sampled span names of one service. Names with and without a template are sampled separately,
/// so the more templates there are, the more closely the remaining names are seen.
#[derive(Clone, Debug, Default)]
pub struct ServiceNameSample {
    pub with_template: NameSample,
    pub without_template: NameSample,
}

#[derive(Clone, Debug, Default)]
pub struct NameSample {
    spans: BTreeMap<String, u32>,
    bytes: usize,
    halvings: u32,
}

impl ServiceNameSample {
    /// A service's names count as growing if at least one in this many is new.
    const NAMES_PER_NEW_NAME: usize = 10;

    pub fn is_growing(&self, is_new: impl Fn(&str) -> bool) -> bool {
        let names = self.without_template.spans();
        Self::NAMES_PER_NEW_NAME * names.keys().filter(|name| is_new(name)).count() >= names.len()
    }

    pub fn shrink_to(&mut self, max_bytes: usize, rng: &mut impl Rng) {
        self.with_template.shrink_to(max_bytes / 2, rng);
        self.without_template.shrink_to(max_bytes / 2, rng);
    }
}

impl NameSample {
    /// Offers spans of a name to the sample. Each is kept with the same probability as all earlier
    /// ones, so that the sample is uniform. The sample then shrinks to `max_bytes`.
    pub fn offer(&mut self, name: &str, spans: u32, max_bytes: usize, rng: &mut impl Rng) {
        self.add(name, halved(spans, self.halvings, rng));
        self.shrink_to(max_bytes, rng);
    }

    /// Adds all `spans` of a name, whatever the current sampling probability is. Earlier spans
    /// therefore fade out as the sample shrinks.
    pub fn add(&mut self, name: &str, spans: u32) {
        if spans == 0 {
            return;
        }
        if let Some(known) = self.spans.get_mut(name) {
            *known = known.saturating_add(spans);
        } else {
            self.bytes += name.len() + ENTRY_BYTES;
            self.spans.insert(name.into(), spans);
        }
    }

    fn shrink_to(&mut self, max_bytes: usize, rng: &mut impl Rng) {
        while self.bytes > max_bytes {
            self.halvings = u32::BITS.min(self.halvings + 1);
            self.spans.retain(|_, spans| {
                *spans = halved(*spans, 1, rng);
                *spans > 0
            });
            self.bytes = self.spans.keys().map(|name| name.len() + ENTRY_BYTES).sum();
        }
    }

    /// The number of spans of each name.
    pub fn spans(&self) -> &BTreeMap<String, u32> {
        &self.spans
    }
}

/// Halves a number of spans `times` times. It rounds at random, so that the result is right on
/// average.
fn halved(spans: u32, times: u32, rng: &mut impl Rng) -> u32 {
    ((u64::from(spans) + rng.gen_range(0..1 << times)) >> times) as u32
}

#[cfg(test)]
mod tests {
    use rand::SeedableRng;
    use rand::rngs::StdRng;

    use super::*;

    #[test]
    fn early_and_late_spans_have_their_true_shares_within_the_limit() {
        let rng = &mut StdRng::seed_from_u64(1);
        let mut sample = NameSample::default();
        for number in 0..100_000 {
            sample.offer(if number < 50_000 { "early" } else { "late" }, 2, 64 << 10, rng);
            sample.offer(&number.to_string(), 1, 64 << 10, rng);
        }
        assert!((32 << 10..=64 << 10).contains(&sample.bytes));
        for frequent in ["early", "late"] {
            let ratio = f64::from(sample.spans[frequent]) / sample.spans.len() as f64;
            assert!((0.8..1.2).contains(&ratio), "{ratio}");
        }
    }
}
