use proptest::collection::{btree_map, vec};
use proptest::prelude::*;

use super::*;
use crate::codec::Writer;

fn histogram(text: &str) -> NativeHistogram {
    text.parse().unwrap()
}

fn any_histogram() -> impl Strategy<Value = NativeHistogram> {
    let side = || {
        btree_map(-40..40i32, (1..1000u32).prop_map(f64::from), 0..12)
            .prop_map(|buckets| buckets.into_iter().collect::<Vec<_>>())
    };
    (-4..=8, 0.0..3.0, 0..9u32, side(), side()).prop_map(
        |(schema, zero_threshold, zeros, positive, negative)| {
            let mut histogram = NativeHistogram {
                schema,
                zero_threshold,
                zero_count: zeros.into(),
                positive,
                negative,
                ..Default::default()
            };
            histogram.count = histogram.buckets().map(|bucket| bucket.count).sum();
            histogram
        },
    )
}

#[test]
fn a_sum_has_the_buckets_into_which_all_terms_fit() {
    let fine = histogram("{{schema:1 count:10 offset:-1 buckets:[1 2 3 4]}}");
    let wide_zero =
        histogram("{{schema:0 count:6 z_bucket:1 z_bucket_w:0.6 offset:1 buckets:[5]}}");
    let sum = NativeHistogram::weighted_sum(&[(&fine, 1.0), (&wide_zero, 1.0)]).unwrap();
    // The zero bucket grows to the end of the bucket (0.5, 0.707], which it would cover in part.
    assert_eq!(
        (sum.schema, sum.zero_count, &sum.positive[..]),
        (0, 2.0, &[(0, 2.0), (1, 12.0)][..])
    );
    assert!((sum.zero_threshold - 0.5f64.sqrt()).abs() < 1e-15);
    let custom = histogram("{{schema:-53 custom_values:[1]}}");
    assert_eq!(NativeHistogram::weighted_sum(&[(&fine, 1.0), (&custom, 1.0)]), Err(MixedSchemas));
}

#[test]
fn too_many_buckets_lower_the_resolution_and_keep_all_observations() {
    let positive: Vec<_> = (1..=100_000).map(|index| (index, 1.0)).collect();
    let stored =
        NativeHistogram { schema: 20, positive, ..Default::default() }.normalized().unwrap();
    assert_eq!((stored.schema, stored.positive.len()), (8, 25));
    let positive: Vec<_> = (1..=100_000).map(|index| (index, 1.0)).collect();
    let stored =
        NativeHistogram { schema: 8, positive, ..Default::default() }.normalized().unwrap();
    assert_eq!(
        (stored.schema, stored.buckets().map(|bucket| bucket.count).sum::<f64>()),
        (1, 100_000.0)
    );
}

#[test]
fn parts_give_the_histogram_again_in_at_most_schema_3() {
    let parts = histogram(
        "{{schema:4 count:10 sum:2.5 z_bucket:1 offset:1 buckets:[1 2 3] n_buckets:[3]}}",
    )
    .parts();
    let again = NativeHistogram::from_parts(
        parts.iter().rev().map(|(name, value)| (name.as_str(), value.clone())),
    );
    assert_eq!(
        again,
        histogram(
            "{{schema:3 count:10 sum:2.5 z_bucket:1 z_bucket_w:1e-128 offset:1 buckets:[3 3] n_buckets:[3]}}"
        )
    );
}

#[test]
fn buckets_on_both_sides_of_the_end_of_a_page_keep_their_indexes() {
    let positive = Vec::from([-129, -128, 127, 128, 8000].map(|index| (index, 2.0)));
    let zero_threshold = NativeHistogram::OTLP_ZERO_THRESHOLD;
    let sent =
        NativeHistogram { schema: 3, count: 10.0, zero_threshold, positive, ..Default::default() };
    let parts = sent.parts();
    let names: Vec<_> = parts.iter().map(|(name, _)| name.as_str()).collect();
    assert_eq!(names, ["count", "sum", "+3/-1", "+3/0", "+3/1", "+3/31"]);
    let values = parts.iter().map(|(_, part)| part.clone());
    assert_eq!(NativeHistogram::from_parts(names.into_iter().zip(values)), sent);
}

#[test]
fn pages_without_observations_do_not_lower_the_schema() {
    let parts = [
        ("+3/0", HistogramPart::Page(vec![(-24, 100.0), (-23, 0.0)])),
        ("+1/0", HistogramPart::Page(vec![(-113, 0.0), (-7, 0.0)])),
        ("-0/0", HistogramPart::Page(Vec::new())),
        ("zero", HistogramPart::Total(0.0)),
    ];
    let found = NativeHistogram::from_parts(parts.into_iter());
    assert_eq!((found.schema, found.count, found.positive), (3, 100.0, vec![(-24, 100.0)]));
}

#[test]
fn the_smallest_and_the_largest_floats_lie_in_named_parts() {
    let names = NativeHistogram::part_names();
    assert!(names.len() < 300, "{}", names.len());
    for schema in -4..=8 {
        let index = |power: f64| (power * 2f64.powi(schema)).ceil() as i32;
        let buckets = vec![(index(-1074.0), 1.0), (index(1024.0), 1.0)];
        let extreme = NativeHistogram {
            schema,
            zero_count: 1.0,
            positive: buckets.clone(),
            negative: buckets,
            ..Default::default()
        };
        assert!(extreme.parts().iter().all(|(name, _)| names.contains(name)), "{schema}");
    }
}

#[test]
fn any_missing_part_is_noticed() {
    let sent = histogram("{{schema:3 count:7 sum:2 z_bucket:1 buckets:[1 2] n_buckets:[3]}}");
    let named = sent.parts();
    let mut parts: Vec<_> =
        named.iter().map(|(name, part)| (name.as_str(), part.clone())).collect();
    parts.push(("-sum", HistogramPart::Total(1.0)));
    assert!(NativeHistogram::are_all_parts(&parts));
    for missing in 0..parts.len() {
        let mut others = parts.clone();
        others.remove(missing);
        assert!(!NativeHistogram::are_all_parts(&others), "{}", parts[missing].0);
    }
}

#[test]
fn invalid_histograms_are_refused() {
    let valid = NativeHistogram::default;
    let custom = |custom_bounds| NativeHistogram {
        schema: NativeHistogram::CUSTOM_SCHEMA,
        custom_bounds,
        ..valid()
    };
    for invalid in [
        NativeHistogram { schema: -5, ..valid() },
        NativeHistogram { zero_threshold: f64::NAN, ..valid() },
        NativeHistogram { positive: vec![(1, -1.0)], ..valid() },
        NativeHistogram { negative: vec![(i32::MIN, 1.0)], ..valid() },
        NativeHistogram { positive: vec![(2, 1.0)], ..custom(vec![1.0]) },
        custom(vec![2.0, 1.0]),
        custom((0..2000).map(f64::from).collect()),
    ] {
        assert!(invalid.clone().normalized().is_err(), "{invalid:?}");
    }
}

proptest! {
    #[test]
    fn histograms_survive_their_encoding(histogram in any_histogram(), sum in any::<f64>()) {
        let histogram = NativeHistogram { sum, ..histogram };
        let mut w = Writer::new();
        histogram.encode(&mut w);
        prop_assert_eq!(NativeHistogram::decode(&w.into_bytes()), Ok(histogram));
    }

    #[test]
    fn any_bytes_that_decode_can_be_computed_with(bytes in vec(any::<u8>(), 0..24), other in any_histogram()) {
        if let Ok(histogram) = NativeHistogram::decode(&bytes) {
            let _ = (histogram.to_string(), histogram.is_reset_after(&other), other.is_reset_after(&histogram));
        }
    }

    #[test]
    fn a_sum_keeps_all_observations_and_is_no_reset(a in any_histogram(), b in any_histogram()) {
        let sum = NativeHistogram::weighted_sum(&[(&a, 1.0), (&b, 1.0)]).unwrap();
        prop_assert_eq!(sum.buckets().map(|bucket| bucket.count).sum::<f64>(), a.count + b.count);
        prop_assert!(!sum.is_reset_after(&a) && !sum.is_reset_after(&b));
        prop_assert!(b.count == 0.0 || a.is_reset_after(&sum));
    }
}
