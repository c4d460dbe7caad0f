use proptest::collection::{btree_map, btree_set};
use proptest::prelude::*;
use tributary_model::codec::hex;

use tributary_model::WindowEnd;
use tributary_model::codec::DecodeError;
use tributary_time::Timestamp;

use super::*;
use crate::delete::TimeRange;

const WIDTH_MS: i64 = 10_000;

fn windows(deltas: impl IntoIterator<Item = (i64, Delta)>) -> Vec<Window> {
    deltas
        .into_iter()
        .map(|(end, delta)| Window { first: WindowEnd(end), end: WindowEnd(end), delta })
        .collect()
}

fn encoded(visible: &[Window], hidden: &[Window]) -> Vec<u8> {
    let mut w = Writer::new();
    encode(visible, hidden, &Layout::default(), Encoding::Small, &mut w);
    w.into_bytes()
}

/// The visible and the hidden windows of an entry.
fn decode(entry: &[u8]) -> Result<[Vec<Window>; 2], DecodeError> {
    let mut block = Block::default();
    block.add_entry(entry, &Layout::default(), &mut BlockReader::default())?;
    Ok([block.visible, block.hidden].map(|windows| windows.as_slice().to_vec()))
}

fn spans(layout: &Layout, durations_ns: &[u64]) -> Delta {
    let mut delta = Delta::default();
    for ns in durations_ns {
        delta.observe(layout, *ns);
    }
    delta
}

#[test]
fn the_bytes_are_pinned() {
    let layout = Layout::default();
    let rows = [
        (-10_000, Delta::default()),
        (20_000, spans(&layout, &[3_000_000, u64::MAX])),
        (30_000, spans(&layout, &[3_000_000])),
    ];
    let visible = windows(rows);
    let hidden = windows([(1, spans(&layout, &[5]))]);
    let entry = encoded(&visible, &hidden);
    assert_eq!(hex(&entry), PINNED);
    assert_eq!(decode(&entry), Ok([visible, hidden]));
}

#[test]
fn the_bytes_of_sums_by_offsets_are_pinned() {
    let layout = Layout::default();
    let deltas = [3_001_000, 70_003_000, 900_000].map(|ns| spans(&layout, &[ns]));
    assert_eq!(hex(&encode_sums(&deltas.each_ref(), &layout)), "00800804ef37a700");
}

#[test]
fn a_whole_partition_takes_few_bytes_a_window() {
    let layout = Layout::default();
    let mut state = 1u64;
    let mut draw = || {
        state =
            state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (state >> 33) as f64 / f64::from(1u32 << 31)
    };
    // The sum of three even numbers is nearly normal, with a deviation of 0.5.
    let mut duration_ns = || (30e6 * (draw() + draw() + draw() - 1.5).exp()) as u64;
    for (each, weight, max_bytes) in
        [(1, 1024, 2.4), (20, 1024, 8.0), (20, 10_239, 8.0), (2000, 1024, 42.0)]
    {
        let mut delta = || {
            let mut delta = Delta::default();
            for _ in 0..each {
                delta.observe_weighted(&layout, duration_ns(), weight);
            }
            delta
        };
        let rows = if each > 100 { 30 } else { 1000 };
        let windows = windows((1..=rows).map(|row| (row * WIDTH_MS, delta())));
        let value = encoded(&windows, &[]);
        assert_eq!(decode(&value), Ok([windows, Vec::new()]));
        assert!(
            value.len() as f64 <= max_bytes * rows as f64,
            "{each} spans of {weight}: {} bytes",
            value.len()
        );
    }
}

#[test]
fn a_long_block_has_the_same_windows_in_both_encodings() {
    let layout = Layout::default();
    // One long gap and one busy window make the packed columns wide.
    let end_ms = |row: i64| (row + row / 500 * 1000) * WIDTH_MS;
    let delta = |row: i64| spans(&layout, &vec![3_000_000; if row == 7 { 200 } else { 1 }]);
    let windows = windows((1..=1000).map(|row| (end_ms(row), delta(row))));
    let [fast, small] = [Encoding::Fast, Encoding::Small].map(|encoding| {
        let mut w = Writer::new();
        encode(&windows, &[], &layout, encoding, &mut w);
        w.into_bytes()
    });
    assert!(is_long(&fast) && small.len() < fast.len());
    assert_eq!(decode(&small), decode(&fast));
    assert_eq!(decode(&fast), Ok([windows, Vec::new()]));
}

/// Deltas as an edge makes them, and any others: a shard does not rely on their numbers adding up.
fn delta() -> impl Strategy<Value = Delta> {
    let last = Layout::default().buckets() as u16 - 1;
    let bucket = prop_oneof![8 => 100..130u16, 1 => 0..=last, 1 => Just(last)];
    let number = || prop_oneof![9 => 1..3u64, 1 => 1..400u64, 1 => (0..64u32).prop_map(|shift| u64::MAX >> shift)];
    let weight = prop_oneof![Just(1), Just(1024), Just(10_239)];
    let sum = prop_oneof![any::<u32>().prop_map(u128::from), any::<u128>()];
    let wrong = proptest::option::weighted(0.15, (0..2u8, 0..9u64));
    (btree_map(bucket, number(), 0..12), weight, sum, wrong).prop_map(
        |(buckets, weight, sum, wrong)| {
            let spans = buckets.values().fold(0, |total: u64, spans| total.wrapping_add(*spans));
            let buckets = buckets
                .into_iter()
                .map(|(bucket, spans)| (bucket, spans.wrapping_mul(weight).max(1)))
                .collect();
            let delta = Delta {
                count: spans.wrapping_mul(weight),
                spans,
                sum: sum.wrapping_mul(weight.into()),
                buckets,
            };
            match wrong {
                None => delta,
                Some((0, spans)) => Delta { spans, ..delta },
                Some((_, spans)) => Delta { spans, count: spans * weight, ..delta },
            }
        },
    )
}

/// Deltas whose sums fit their buckets, unless a span takes longer than the last bound.
fn observed_delta() -> impl Strategy<Value = Delta> {
    let bounds_ns = Layout::default().fine_bounds_ns().to_vec();
    let at_bound = (proptest::sample::select(bounds_ns), 0..2u64).prop_map(|(ns, more)| ns + more);
    let duration_ns = prop_oneof![0..2000u64, 0..10_000_000_000u64, at_bound];
    let weight = prop_oneof![4 => Just(1024), 1 => Just(1), 1 => Just(10_239)];
    (proptest::collection::vec(duration_ns, 0..4), weight).prop_map(|(durations_ns, weight)| {
        let layout = Layout::default();
        let mut delta = Delta::default();
        for ns in &durations_ns {
            delta.observe_weighted(&layout, *ns, weight);
        }
        delta
    })
}

fn deltas(len: std::ops::Range<usize>) -> impl Strategy<Value = Vec<Delta>> {
    use proptest::collection::vec;
    prop_oneof![vec(delta(), len.clone()), vec(observed_delta(), len)]
}

#[test]
fn one_slow_span_does_not_widen_the_sums_of_other_windows() {
    let layout = Layout::default();
    let bytes = |slowest_ns| {
        let duration_ns = |row: u64| if row == 7 { slowest_ns } else { 3_000_000 + row * 7919 };
        let window = |row| (row as i64 * WIDTH_MS, spans(&layout, &[duration_ns(row)]));
        let windows = windows((1..=300).map(window));
        let deltas: Vec<_> = windows.iter().map(|window| &window.delta).collect();
        encode_sums(&deltas, &layout).len()
    };
    assert!(bytes(60_123_456_789) <= bytes(3_000_000) + 2);
}

proptest! {
    #[test]
    fn blocks_round_trip(
        rows in proptest::collection::vec((-40..40i64, 0..3i64, delta()), 0..30),
        hidden in btree_map(any::<i64>(), delta(), 0..3),
    ) {
        let sum = |(end, length, delta): (i64, i64, Delta)| Window {
            first: WindowEnd((end - length) * WIDTH_MS),
            end: WindowEnd(end * WIDTH_MS),
            delta,
        };
        let mut sums: Vec<_> = rows.into_iter().map(sum).collect();
        sums.sort_by_key(|sum| sum.end);
        let hidden = windows(hidden);
        prop_assert_eq!(decode(&encoded(&sums, &hidden)), Ok([sums, hidden]));
    }

    #[test]
    fn parts_of_a_block_can_be_read(
        deltas in deltas(3..4),
        bounds in btree_set(-2..140i64, 0..8),
        values_after in -2..140i64,
        sums: bool,
    ) {
        let ends = (1..=4 * CHUNK_WINDOWS as i64 + 1).map(|row| row * WIDTH_MS);
        let windows = windows(ends.zip(deltas.into_iter().cycle()));
        let time = |row| Timestamp::from_ms(row * WIDTH_MS);
        let bounds: Vec<_> = bounds.into_iter().map(time).collect();
        let pairs = bounds.iter().step_by(2).zip(bounds.iter().skip(1).step_by(2));
        let ranges: Vec<_> = pairs.map(|(&from, &to)| TimeRange { from, to }).collect();
        let wanted = Wanted { ranges: &ranges, values_after: time(values_after), sums };
        let mut expected = Vec::new();
        for Window { end, delta, .. } in &windows {
            if ranges.iter().any(|range| range.contains(end.timestamp())) {
                let has_values = end.timestamp() > wanted.values_after;
                let sum = if has_values && sums { delta.sum } else { 0 };
                let buckets = if has_values { delta.buckets.clone() } else { Vec::new() };
                expected.push((*end, Delta { sum, buckets, ..*delta }));
            }
        }
        let value = encoded(&windows, &[]);
        let mut read = Vec::new();
        let take = |_, end, delta: &Delta| read.push((end, delta.clone()));
        let visible = EncodedBlock::from_entry(&value).unwrap().visible;
        let passed = BlockReader::default().read(visible, &Layout::default(), wanted, take);
        prop_assert_eq!(passed, Ok(expected.len()));
        prop_assert_eq!(read, expected);
    }

    #[test]
    fn changed_bytes_are_rejected_or_decoded(deltas in deltas(1..4), changes: [(usize, u8); 2]) {
        let mut bytes = encoded(&windows((1..).map(|row| row * WIDTH_MS).zip(deltas)), &[]);
        let len = bytes.len();
        for (at, byte) in changes {
            bytes[at % len] = byte;
        }
        let _ = decode(&bytes);
    }
}

const PINNED: &str = "140102010000010101800800040100000003000001039f9c01904e02000202000200021802000b0000200001001b804000020034000000000000d0508d8e3112830f00000000000000055e901b386b";
