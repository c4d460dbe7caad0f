use std::collections::BTreeMap;

use proptest::collection::btree_map;
use proptest::prelude::*;
use tributary_model::SampleValue;
use tributary_model::codec::hex;
use tributary_time::Millis;

use super::*;

const STALE: f64 = f64::from_bits(SampleValue::STALE_BITS);

type Points = BTreeMap<Timestamp, SampleValue>;

/// Encodes points as a part in columns, however few they are.
fn encode(points: &Points) -> Vec<u8> {
    let points: Vec<_> = points.clone().into_iter().collect();
    let mut w = Writer::new();
    if points.is_empty() {
        return vec![PLAIN, 0];
    }
    if points.iter().any(|(_, value)| value.heap_bytes() > 0) {
        super::encode(&points, SampleKind::Original, &mut w);
        return Reader::new(&w.into_bytes()).bytes().unwrap().to_vec();
    }
    w.u8(COLUMNS);
    columns::write(&points, false, &mut w);
    w.into_bytes()
}

fn decode(part: &[u8]) -> Result<Points, DecodeError> {
    let mut points = Vec::new();
    Part(part).decode_into(&(Timestamp::MIN..=Timestamp::MAX), &mut points, |_| Ok(()))?;
    Ok(points.into_iter().collect())
}

fn every(interval_ms: i64, values: impl IntoIterator<Item = f64>) -> Points {
    let times =
        (1..).map(|at| Timestamp::from_secs(1_765_000_000) + Millis::from_ms(at * interval_ms));
    times.zip(values.into_iter().map(SampleValue::from)).collect()
}

/// Pseudorandom numbers below `most`, from a fixed sequence.
fn draws(most: u64) -> impl Iterator<Item = u64> {
    let states = std::iter::successors(Some(1u64), |state| {
        Some(state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407))
    });
    states.skip(1).map(move |state| (state >> 33) % most)
}

fn sums(draws: impl Iterator<Item = u64>) -> impl Iterator<Item = u64> {
    draws.scan(0, |sum, draw| {
        *sum += draw;
        Some(*sum)
    })
}

#[test]
fn the_bytes_are_pinned() {
    let values = [
        vec![],
        vec![f64::NAN],
        vec![1.0; 3],
        vec![12.25, 12.5, STALE, 13.0],
        vec![0.1, 0.1 + 0.2, 0.5],
        vec![1.0 / 3.0, 1.0 / 7.0, -1.0 / 3.0],
    ];
    let hex = |values: Vec<f64>| -> String {
        let points = every(10_000, values);
        let value = encode(&points);
        let hex = hex(&value);
        assert_eq!(decode(&value), Ok(points));
        hex
    };
    assert_eq!(values.map(hex), PINNED);
}

#[test]
fn a_typical_series_takes_few_bytes_a_sample() {
    let requests: Vec<f64> = sums(draws(60)).map(|sum| sum as f64).take(2880).collect();
    let mut stale = requests.clone();
    stale[4] = STALE;
    let rare_draws = draws(60).map(|draw| if draw < 3 { draw + 1 } else { 0 });
    let errors = sums(rare_draws).map(|sum| sum as f64);
    let cpu_seconds = sums(draws(90)).map(|sum| (512_345 + sum) as f64 / 100.0);
    let resident = draws(2000).map(|pages| ((50_000 + pages) * 4096) as f64);
    // Maximum size of a row with 8, 60 and 2,880 samples, in bytes.
    for (name, values, most) in [
        ("up", vec![1.0; 2880], [24, 24, 28]),
        ("requests", requests, [40, 80, 2600]),
        ("requests, with a stale marker", stale, [44, 84, 2600]),
        ("errors", errors.take(2880).collect(), [28, 42, 250]),
        ("cpu seconds", cpu_seconds.take(2880).collect(), [40, 90, 2900]),
        ("resident memory", resident.take(2880).collect(), [48, 120, 4400]),
    ] {
        for (rows, most) in [8, 60, 2880].into_iter().zip(most) {
            let bytes = encode(&every(10_000, values[..rows].iter().copied())).len();
            assert!(bytes <= most, "{name}: {bytes} bytes for {rows} samples");
        }
    }
}

#[test]
fn an_entry_has_few_floats_plainly_and_many_in_columns() {
    let few = every(10_000, [1.0, 1.0, 2.5, STALE]);
    let many = every(10_000, [1.0; MIN_COLUMN_POINTS]);
    let mut w = Writer::new();
    for points in [&few, &Points::new(), &many] {
        super::encode(
            &points.clone().into_iter().collect::<Vec<_>>(),
            SampleKind::Original,
            &mut w,
        );
    }
    let entry = w.into_bytes();
    assert_eq!(hex(&entry), PINNED_ENTRY);
    let decoded: Vec<_> = parts(&entry).map(|part| decode(part?.0)).collect();
    assert_eq!(decoded, [Ok(few), Ok(many)]);
}

const PINNED_ENTRY: &str = "1f010490b2cb91af3334ff07904e40904e32fd3f904e0181808080808080fd1f110240a0e496a3de66904e00000000010200";

fn value() -> impl Strategy<Value = f64> {
    let any_bits = any::<u64>().prop_map(f64::from_bits);
    let nan = any::<u64>().prop_map(|payload| f64::from_bits(payload | 0x7ff0_0000_0000_0000));
    let marks = [STALE, f64::NAN, f64::INFINITY, f64::NEG_INFINITY, -0.0];
    let edges = [0.0, f64::MIN, f64::MAX, f64::MIN_POSITIVE, f64::from_bits(1), 9.3e18, 1e-9];
    let decimal =
        (any::<i32>(), 0..12).prop_map(|(whole, places)| f64::from(whole) / 10f64.powi(places));
    let near = (any::<i32>(), -2000..2000i64).prop_map(|(whole, floats)| {
        f64::from_bits((f64::from(whole) / 100.0).to_bits().wrapping_add_signed(floats))
    });
    prop_oneof![
        any_bits,
        nan,
        proptest::sample::select(marks.to_vec()),
        proptest::sample::select(edges.to_vec()),
        any::<i64>().prop_map(|whole| whole as f64),
        decimal,
        near,
    ]
}

/// Values of one kind, or of all kinds mixed.
fn values() -> impl Strategy<Value = Vec<f64>> {
    use proptest::collection::vec;
    let one_kind =
        (any::<i32>(), 0..12, vec(0..999i32, 1..70)).prop_map(|(first, places, steps)| {
            steps
                .into_iter()
                .map(|step| (f64::from(first) + f64::from(step)) / 10f64.powi(places))
                .collect()
        });
    prop_oneof![one_kind, vec(value(), 0..20)]
}

proptest! {
    #[test]
    fn samples_round_trip(values in values(), interval_ms in 1..99_999i64) {
        let points = every(interval_ms, values);
        prop_assert_eq!(decode(&encode(&points)), Ok(points));
    }

    #[test]
    fn long_rows_round_trip(values in proptest::collection::vec(value(), 1..9), rows in 512..900usize) {
        let points = every(10_000, values.into_iter().cycle().take(rows));
        prop_assert_eq!(decode(&encode(&points)), Ok(points));
    }

    #[test]
    fn samples_at_any_times_round_trip(points in btree_map(any::<i64>(), value(), 0..20)) {
        let points = points.into_iter().map(|(time_ms, value)| (Timestamp::from_ms(time_ms), SampleValue::from(value))).collect();
        prop_assert_eq!(decode(&encode(&points)), Ok(points));
    }

    #[test]
    fn plain_floats_round_trip(values in btree_map(any::<i64>(), value(), 1..20)) {
        let points: Points = values.into_iter().map(|(time_ms, value)| (Timestamp::from_ms(time_ms), value.into())).collect();
        let mut w = Writer::new();
        super::encode(&points.clone().into_iter().collect::<Vec<_>>(), SampleKind::Original, &mut w);
        let entry = w.into_bytes();
        prop_assert_eq!(parts(&entry).map(|part| decode(part?.0)).collect::<Vec<_>>(), [Ok(points)]);
    }

    #[test]
    fn any_bytes_are_rejected_or_decoded(
        form in 1..3u8,
        rows in 0..99u8,
        bytes in proptest::collection::vec(any::<u8>(), 0..80),
    ) {
        if let Ok(points) = decode(&[&[form, rows], &bytes[..]].concat()) {
            prop_assert!(points.len() <= usize::from(rows));
        }
    }
}

const PINNED: [&str; 6] = [
    "0100",
    "0201a0e496a3de660000000100018280808080808004000000",
    "0203a0e496a3de66904e00000000010200",
    "0204a0e496a3de66904e00000101020002029213190200023400",
    "0203a0e496a3de66904e000000010202020200022402000102000102",
    "0203a0e496a3de66904e0000000a03aad5aad5aad5aad57fcfe7f3f9bc9ecf97ff01a592c9a492c9a4c27f02000101",
];

#[test]
fn a_row_keeps_floats_histograms_and_exemplars_and_a_bucket_takes_few_bits() {
    let mut counts = [0.0; 40];
    let mut draws = draws(8);
    let mut points = every(15_000, [0.5; 1920]);
    for value in points.values_mut().skip(3) {
        for (count, draw) in counts.iter_mut().zip(&mut draws) {
            *count += draw as f64 + 1.0;
        }
        let positive = (-20..).zip(counts).collect();
        let count = counts.iter().sum();
        *value = (&tributary_model::NativeHistogram {
            schema: 3,
            count,
            positive,
            ..Default::default()
        })
            .into();
    }
    let labels = tributary_model::Labels::from_pairs([("trace_id", "ab")]);
    points.insert(
        Timestamp::from_ms(1_765_000_100_001),
        (&tributary_model::SampleExemplar { value: 1.5, labels }).into(),
    );
    points.insert(Timestamp::from_ms(1_765_000_200_001), SampleValue::STALE);
    let value = encode(&points);
    assert!(value.len() * 8 < 1920 * 40 * 4, "{} bytes", value.len());
    assert_eq!(
        Part(&value).composite_bytes(),
        points.values().map(|value| value.heap_bytes() as u64).sum::<u64>()
    );
    assert_eq!(decode(&value), Ok(points));
}

#[test]
fn wide_histograms_are_charged_one_by_one_as_their_segments_are_read() {
    let wide = |time_ms: i64| {
        let positive = (0..1024).map(|index| (index, (1 + time_ms % 2) as f64)).collect();
        let histogram = tributary_model::NativeHistogram { positive, ..Default::default() };
        (Timestamp::from_ms(time_ms), SampleValue::from(&histogram))
    };
    let points: Points = (0..300).map(wide).collect();
    let value = encode(&points);
    let read = |first_ms, last_ms, limit_bytes| {
        let wanted = Timestamp::from_ms(first_ms)..=Timestamp::from_ms(last_ms);
        let mut found = Vec::new();
        let mut bytes = 0;
        let outcome = Part(&value).decode_into(&wanted, &mut found, |more| {
            bytes += more;
            if bytes > limit_bytes { Err(DecodeError::Bad("too much")) } else { Ok(()) }
        });
        (outcome.map(|()| found), bytes)
    };
    let size = wide(0).1.heap_bytes();
    // The first segment ends after 128 histograms.
    assert_eq!(read(127, 128, usize::MAX), (Ok(vec![wide(127), wide(128)]), 2 * size));
    let (refused, bytes) = read(0, 299, 10 * size);
    assert!(refused.is_err() && bytes == 11 * size);
    assert_eq!(decode(&value), Ok(points));
}
