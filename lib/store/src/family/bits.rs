//! Bit packing: integers with a fixed number of bits each, the lowest bits first.

pub(super) fn bytes(values: usize, width: u32) -> usize {
    (values * width as usize).div_ceil(8)
}

/// Packs the differences between `values` and `least`, their minimum. Each fits in `width` bits.
pub(super) fn pack(values: &[u64], least: u64, width: u32) -> Vec<u8> {
    let mut out = Vec::with_capacity(bytes(values.len(), width) + 8);
    let mut held = 0u128;
    let mut bits = 0;
    for value in values {
        held |= u128::from(value - least) << bits;
        bits += width;
        if bits >= u64::BITS {
            out.extend_from_slice(&(held as u64).to_le_bytes());
            held >>= u64::BITS;
            bits -= u64::BITS;
        }
    }
    out.extend_from_slice(&(held as u64).to_le_bytes()[..bits.div_ceil(8) as usize]);
    out
}

/// Unpacks the integers at `indexes` from `packed`, and adds `least` to each. It is fastest if 16
/// more bytes follow them in `packed`.
pub(super) fn unpack(
    packed: &[u8],
    indexes: std::ops::Range<usize>,
    least: u64,
    width: u32,
) -> impl Iterator<Item = u64> {
    let mask = u64::MAX.checked_shr(u64::BITS - width).unwrap_or(0);
    indexes.map(move |index| {
        let bit = index * width as usize;
        let rest = &packed[bit / 8..];
        let word = rest.first_chunk().copied().unwrap_or_else(|| padded(rest));
        least.wrapping_add((u128::from_le_bytes(word) >> (bit % 8)) as u64 & mask)
    })
}

/// Appends the integers that [`unpack`] returns to `out`. It is faster for small ones, of which eight
/// fit in one word.
pub(super) fn unpack_into(
    packed: &[u8],
    mut indexes: std::ops::Range<usize>,
    least: u64,
    width: u32,
    out: &mut Vec<u64>,
) {
    let unpack_eights = match width {
        1 => unpack_eights::<1>,
        2 => unpack_eights::<2>,
        3 => unpack_eights::<3>,
        4 => unpack_eights::<4>,
        5 => unpack_eights::<5>,
        6 => unpack_eights::<6>,
        7 => unpack_eights::<7>,
        8 => unpack_eights::<8>,
        _ => return out.extend(unpack(packed, indexes, least, width)),
    };
    if indexes.start.is_multiple_of(8) {
        let eights = indexes.start / 8..indexes.end / 8;
        indexes.start = 8 * eights.end;
        unpack_eights(packed, eights, least, out);
    }
    out.extend(unpack(packed, indexes, least, width));
}

/// Appends sequences of eight integers, each of which takes `WIDTH` bytes. With a constant width,
/// this is twice as fast.
fn unpack_eights<const WIDTH: usize>(
    packed: &[u8],
    eights: std::ops::Range<usize>,
    least: u64,
    out: &mut Vec<u64>,
) {
    let mask = (1 << WIDTH) - 1;
    out.extend(packed.as_chunks::<WIDTH>().0[eights].iter().flat_map(|bytes| {
        let mut word = [0; 8];
        word[..WIDTH].copy_from_slice(bytes);
        let word = u64::from_le_bytes(word);
        std::array::from_fn::<_, 8, _>(|at| least.wrapping_add(word >> (at * WIDTH) & mask))
    }));
}

#[cold]
fn padded(bytes: &[u8]) -> [u8; 16] {
    let mut word = [0; 16];
    word[..bytes.len()].copy_from_slice(bytes);
    word
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn values_of_any_width_round_trip(
            values in vec(any::<u64>(), 0..70),
            width in prop_oneof![1..=8u32, 1..=64u32],
            least in any::<u64>(),
        ) {
            let least = least >> 1 >> (width - 1);
            let values: Vec<u64> = values
                .iter()
                .map(|value| (value >> (64 - width)).saturating_add(least))
                .map(|value| value.min(least.saturating_add(u64::MAX >> (64 - width))))
                .collect();
            let packed = pack(&values, least, width);
            prop_assert_eq!(packed.len(), bytes(values.len(), width));
            for first in [0, 3, 8].map(|first| values.len().min(first)) {
                let mut found = Vec::new();
                unpack_into(&packed, first..values.len(), least, width, &mut found);
                prop_assert_eq!(&found, &values[first..]);
            }
        }
    }
}
