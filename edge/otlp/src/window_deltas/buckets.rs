//! The buckets of one group in one open window.
//!
//! Most groups have only one or two spans in a window. Their buckets need no allocation. A busy
//! group has a number for each bucket from its lowest to its highest, so that adding a span needs
//! no search.

/// The maximum number of buckets that are stored inline. They fit into the memory of the pointer in
/// [`Buckets::Many`].
const FEW: usize = 3;
/// The array of [`Buckets::Many`] starts at, and grows by, a multiple of this many buckets.
const GROWTH: u16 = 8;

#[derive(Clone, Debug)]
pub(super) enum Buckets {
    /// Up to [`FEW`] buckets, stored inline in ascending order. The first `len` elements of both
    /// arrays are used.
    Few { len: u8, buckets: [u16; FEW], units: [u32; FEW] },
    /// A weight for each bucket of a range, which starts at the bucket `first`.
    Many { first: u16, units: Box<[u64]> },
}

impl Default for Buckets {
    fn default() -> Self {
        Buckets::Few { len: 0, buckets: [0; FEW], units: [0; FEW] }
    }
}

impl Buckets {
    /// Adds weight to a bucket, and the memory that this allocates to `heap_bytes`.
    #[inline(always)]
    pub(super) fn add(&mut self, bucket: u16, more: u64, heap_bytes: &mut usize) {
        if let Buckets::Many { first, units } = self
            && let Some(sum) = units.get_mut(usize::from(bucket.wrapping_sub(*first)))
        {
            *sum = sum.wrapping_add(more);
        } else if !self.add_to_few(bucket, more) {
            *heap_bytes -= self.heap_bytes();
            *self = self.grown(bucket, more);
            *heap_bytes += self.heap_bytes();
        }
    }

    /// The buckets that are not empty, in ascending order, with their weights.
    pub(super) fn iter(&self) -> impl Iterator<Item = (u16, u64)> {
        let (few, few_units, first, many) = match self {
            Buckets::Few { len, buckets, units } => {
                (&buckets[..usize::from(*len)], &units[..], 0, &[][..])
            }
            Buckets::Many { first, units } => (&[][..], &[][..], *first, &units[..]),
        };
        let few = few.iter().zip(few_units).map(|(bucket, units)| (*bucket, u64::from(*units)));
        few.chain((first..).zip(many.iter().copied())).filter(|(_, units)| *units > 0)
    }

    pub(super) fn heap_bytes(&self) -> usize {
        match self {
            Buckets::Few { .. } => 0,
            Buckets::Many { units, .. } => size_of_val(&units[..]),
        }
    }

    /// Adds weight to an inline bucket. Returns false, and changes nothing, if the result would not
    /// fit into [`Buckets::Few`].
    #[inline(never)]
    fn add_to_few(&mut self, bucket: u16, more: u64) -> bool {
        let Buckets::Few { len, buckets, units } = self else { return false };
        let Ok(more) = u32::try_from(more) else { return false };
        let used = usize::from(*len);
        let at = buckets[..used].iter().take_while(|other| **other < bucket).count();
        if at < used && buckets[at] == bucket {
            let Some(sum) = units[at].checked_add(more) else { return false };
            units[at] = sum;
        } else if used < FEW {
            buckets.copy_within(at..used, at + 1);
            units.copy_within(at..used, at + 1);
            buckets[at] = bucket;
            units[at] = more;
            *len += 1;
        } else {
            return false;
        }
        true
    }

    /// Returns a copy as [`Buckets::Many`], wide enough for `bucket` and with `more` added to it.
    #[inline(never)]
    #[expect(clippy::disallowed_methods, reason = "`for_each` is faster than `for` over a `chain`")]
    fn grown(&self, bucket: u16, more: u64) -> Self {
        let mut first = bucket;
        let mut last = bucket;
        let mut include = |other: u16| {
            first = first.min(other);
            last = last.max(other);
        };
        match self {
            Buckets::Few { .. } => self.iter().for_each(|(other, _)| include(other)),
            Buckets::Many { first, units } => {
                include(*first);
                include(first + (units.len() - 1) as u16);
            }
        }
        first -= first % GROWTH;
        let mut units = vec![0u64; (usize::from(last - first) + 1).next_multiple_of(GROWTH.into())];
        self.iter().chain([(bucket, more)]).for_each(|(bucket, more)| {
            let sum = &mut units[usize::from(bucket - first)];
            *sum = sum.wrapping_add(more);
        });
        Buckets::Many { first, units: units.into() }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::*;

    fn additions() -> impl Strategy<Value = Vec<(u16, u64)>> {
        let units = prop_oneof![4 => 0..3u64, 1 => Just(u32::MAX.into()), 1 => Just(u64::MAX)];
        vec((prop_oneof![6..10u16, 0..400u16], units), 0..10)
    }

    proptest! {
        #[test]
        fn buckets_add_up_like_a_map(additions in additions()) {
            let mut buckets = Buckets::default();
            let mut heap_bytes = 0;
            let mut expected = BTreeMap::<u16, u64>::new();
            for (bucket, more) in additions {
                buckets.add(bucket, more, &mut heap_bytes);
                let sum = expected.entry(bucket).or_default();
                *sum = sum.wrapping_add(more);
                expected.retain(|_, units| *units > 0);
                prop_assert_eq!(buckets.iter().collect::<Vec<_>>(), expected.clone().into_iter().collect::<Vec<_>>());
                prop_assert_eq!(heap_bytes, buckets.heap_bytes());
            }
        }
    }

    #[test]
    fn few_buckets_take_no_more_memory_than_many() {
        assert_eq!(size_of::<Buckets>(), 24);
    }
}
