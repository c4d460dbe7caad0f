use proptest::collection::btree_map;
use proptest::prelude::*;
use tributary_model::Delta;
use tributary_model::codec::hex;

use super::*;

const WIDTH_MS: i64 = 10_000;

fn windows(layout: &Layout, deltas: impl IntoIterator<Item = (i64, Delta)>) -> DeltaColumns {
    let mut windows = DeltaColumns::new(layout.buckets());
    for (end, delta) in deltas {
        windows.push(WindowEnd(end), &delta);
    }
    windows
}

fn spans(layout: &Layout, durations_ns: &[u64]) -> Delta {
    let mut delta = Delta::empty(layout);
    durations_ns.iter().for_each(|ns| delta.observe(layout, *ns));
    delta
}

#[test]
fn the_bytes_are_pinned() {
    let layout = Layout::default();
    let rows = [
        (-10_000, Delta::empty(&layout)),
        (20_000, spans(&layout, &[3_000_000, u64::MAX])),
        (30_000, spans(&layout, &[3_000_000])),
    ];
    let windows = windows(&layout, rows);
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
    // About ten spans in each window, most of them short, from a fixed pseudorandom sequence.
    let mut state = 1u64;
    let mut draw = || {
        state =
            state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        state >> 33
    };
    let mut delta = || {
        let durations: Vec<u64> =
            (0..5 + draw() % 11).map(|_| 1_000_000 << (draw() % 4 + draw() % 4)).collect();
        spans(&layout, &durations)
    };
    let rows: Vec<_> = (1..=2880).map(|row| (row * 10_000, delta())).collect();
    let windows = windows(&layout, rows);
    let value = encode(&windows, &layout, WIDTH_MS);
    assert_eq!(decode(&value, &layout, WIDTH_MS), Ok(windows.clone()));
    let row_by_row: usize = windows
        .deltas()
        .map(|(_, delta)| {
            let mut w = Writer::new();
            delta.encode(&mut w);
            w.into_bytes().len()
        })
        .sum();
    assert!(value.len() * 2 < row_by_row, "{} of {row_by_row}", value.len());
}

fn delta() -> impl Strategy<Value = Delta> {
    let units = prop_oneof![Just(0), 0..9u64, Just(u64::MAX), any::<u64>()];
    let weighed = prop_oneof![Just(0u64), Just(1024), Just(3072), units];
    let sums = prop_oneof![any::<u32>().prop_map(u128::from), any::<u128>()];
    let buckets = proptest::array::uniform3(weighed);
    (buckets, sums, any::<bool>(), any::<u64>()).prop_map(|(buckets, sum_us, adds_up, other)| {
        let all = buckets.iter().fold(0, |all: u64, units| all.wrapping_add(*units));
        Delta { count: if adds_up { all } else { other }, sum_us, buckets: buckets.to_vec() }
    })
}

proptest! {
    #[test]
    fn blocks_round_trip(rows in btree_map(-40..40i64, delta(), 1..30)) {
        let layout = Layout::explicit(10_000, vec![5_000, 6_000_000]).expect("ascends");
        let rows = rows.into_iter().map(|(end, delta)| (end * WIDTH_MS, delta));
        let windows = windows(&layout, rows);
        let value = encode(&windows, &layout, WIDTH_MS);
        prop_assert_eq!(decode(&value, &layout, WIDTH_MS), Ok(windows));
    }

    #[test]
    fn blocks_with_different_projections_can_be_appended(
        rows in proptest::collection::vec((delta(), 0..3usize), 1..12),
    ) {
        let layout = Layout::explicit(10_000, vec![5_000, 6_000_000]).expect("ascends");
        let (mut all, mut whole) = (DeltaColumns::new(3), DeltaColumns::new(3));
        for (number, (delta, projection)) in (1..).zip(rows) {
            let one = windows(&layout, [(number * WIDTH_MS, delta)]);
            let value = encode(&one, &layout, WIDTH_MS);
            prop_assert!(is_lagging(&value, &all) && !is_lagging(&value, &one));
            let projection =
                [Projection::Counts, Projection::Buckets, Projection::Sums][projection];
            read_behind(&value, &layout, WIDTH_MS, projection, &mut all).expect("its own");
            whole.add(one);
        }
        let total = |windows: &DeltaColumns| {
            let mut total = crate::CounterSum::default();
            windows.add_to(0..windows.len(), &mut total);
            total.count
        };
        prop_assert_eq!(total(&all), total(&whole));
    }

    #[test]
    fn any_bytes_are_rejected_or_decoded(bytes in proptest::collection::vec(any::<u8>(), 0..80)) {
        let value = super::super::seal(BLOCK_V2, |w| w.raw(&bytes));
        let _ = decode(&value, &Layout::default(), WIDTH_MS);
    }
}

const PINNED: &str = "02039f9c01020002020a0200021802000102020001020002003700000000000000cebd4aa59bc4202b00000000000000a7a2e20f";
