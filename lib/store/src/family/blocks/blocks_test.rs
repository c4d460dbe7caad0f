use proptest::collection::btree_map;
use proptest::prelude::*;
use tributary_model::codec::hex;

use super::*;

const WIDTH_MS: i64 = 10_000;

fn windows(deltas: impl IntoIterator<Item = (i64, Delta)>) -> Windows {
    deltas.into_iter().map(|(end, delta)| (WindowEnd(end), delta)).collect()
}

fn decode(value: &[u8], layout: &Layout, width_ms: i64) -> Result<Windows, Damaged> {
    Block::decode(value, layout, width_ms).map(|block| block.visible)
}

fn spans(layout: &Layout, durations_ns: &[u64]) -> Delta {
    let mut delta = Delta::default();
    durations_ns.iter().for_each(|ns| delta.observe(layout, *ns));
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
    let windows = windows(rows);
    let value = encode(&windows, &layout, WIDTH_MS);
    let hex = hex(&value);
    assert_eq!(hex, PINNED);
    assert_eq!(decode(&value, &layout, WIDTH_MS), Ok(windows));
}

#[test]
fn key_round_trips_and_sorts_by_partition_before_layout() {
    let key = |partition_ms, layout| BlockKey {
        tenant: Tenant::default(),
        tier: Tier::Raw,
        group: GroupId(7),
        partition_ms,
        layout: LayoutId(layout),
    };
    assert_eq!(BlockKey::decode(&key(-5, 9).row(3)), Some((key(-5, 9), 3)));
    assert!(key(0, 9).row(9) < key(1, 1).row(1));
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
        [(1, 1024, 2.5), (20, 1024, 8.0), (20, 10_239, 8.0), (2000, 1024, 42.0)]
    {
        let mut delta = || {
            let mut delta = Delta::default();
            (0..each).for_each(|_| delta.observe_weighted(&layout, duration_ns(), weight));
            delta
        };
        let rows = if each > 100 { 30 } else { 1000 };
        let windows = windows((1..=rows).map(|row| (row * WIDTH_MS, delta())));
        let value = encode(&windows, &layout, WIDTH_MS);
        assert_eq!(decode(&value, &layout, WIDTH_MS), Ok(windows));
        assert!(
            value.len() as f64 <= max_bytes * rows as f64,
            "{each} spans of {weight}: {} bytes",
            value.len()
        );
    }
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
            let spans = buckets.values().fold(0, |all: u64, spans| all.wrapping_add(*spans));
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

proptest! {
    #[test]
    fn blocks_round_trip(rows in btree_map(-40..40i64, delta(), 1..30)) {
        let layout = Layout::default();
        let windows = windows(rows.into_iter().map(|(end, delta)| (end * WIDTH_MS, delta)));
        let value = encode(&windows, &layout, WIDTH_MS);
        prop_assert_eq!(decode(&value, &layout, WIDTH_MS), Ok(windows));
    }

    #[test]
    fn a_part_of_a_block_can_be_read(deltas in proptest::collection::vec(delta(), 3), after in 0..300i64, until in 0..300i64) {
        let layout = Layout::default();
        let windows = windows((1..=2 * CHUNK_WINDOWS as i64 + 1).map(|row| row * WIDTH_MS).zip(deltas.into_iter().cycle()));
        let wanted = Wanted { after_ms: i64::MIN, until_ms: until * WIDTH_MS, buckets_after_ms: after * WIDTH_MS, sums: false };
        let needed = |end: WindowEnd, delta: &Delta| {
            (end, delta.count, delta.spans, (end.0 > wanted.buckets_after_ms).then(|| delta.buckets.clone()))
        };
        let value = encode(&windows, &layout, WIDTH_MS);
        let mut read = Vec::new();
        each_window(&value, (&layout, WIDTH_MS), wanted, &mut Delta::default(), |end, delta| read.push(needed(end, delta))).expect("its own");
        prop_assert_eq!(read, Vec::from_iter(windows.iter().take(until as usize).map(|(end, delta)| needed(end, delta))));
    }

    #[test]
    fn only_windows_before_the_wanted_ones_are_skipped(deltas in proptest::collection::vec(delta(), 3), after in 0..300i64) {
        let layout = Layout::default();
        let windows = windows((1..=2 * CHUNK_WINDOWS as i64 + 1).map(|row| row * WIDTH_MS).zip(deltas.into_iter().cycle()));
        let wanted = Wanted { after_ms: after * WIDTH_MS, until_ms: i64::MAX, buckets_after_ms: i64::MIN, sums: true };
        let value = encode(&windows, &layout, WIDTH_MS);
        let mut read = Vec::new();
        each_window(&value, (&layout, WIDTH_MS), wanted, &mut Delta::default(), |end, delta| read.push((end, delta.clone()))).expect("its own");
        let skipped = windows.iter().count() - read.len();
        prop_assert!(skipped <= after as usize && after as usize - skipped < CHUNK_WINDOWS);
        prop_assert_eq!(read, Vec::from_iter(windows.iter().skip(skipped).map(|(end, delta)| (end, delta.clone()))));
    }

    #[test]
    fn changed_bytes_are_rejected_or_decoded(deltas in proptest::collection::vec(delta(), 1..4), changes: [(usize, u8); 2]) {
        let layout = Layout::default();
        let mut w = Writer::new();
        write(&windows((1..).map(|row| row * WIDTH_MS).zip(deltas)), &layout, WIDTH_MS, &mut w);
        let mut bytes = w.into_bytes();
        let len = bytes.len();
        changes.into_iter().for_each(|(at, byte)| bytes[at % len] = byte);
        let _ = decode(&super::super::seal(BLOCK_V4, |w| w.raw(&bytes)), &layout, WIDTH_MS);
    }
}

const PINNED: &str = "04039f9c01020002020200021802000b0000200001001b804000020034000000000000d0508d8e3112830f00000000000000055e901b386bc555bf07";
