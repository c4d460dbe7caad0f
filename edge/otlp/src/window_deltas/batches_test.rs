//! Tests of the batches that a flush writes.

use proptest::collection::vec;
use proptest::prelude::*;
use tributary_model::codec::{Reader, Writer};
use tributary_model::{
    BATCH_TARGET_BYTES, DeltaSet, Labels, RequestSamples, RequestSamplesBuilder, SeriesContent,
    SeriesId, Tenant,
};
use tributary_time::{Millis, Timestamp};

use crate::{GroupTable, WindowDeltas};

/// The batches of one series with a label of this length. They are checked to add up to the series.
fn batches(label_bytes: usize, times: &[i64], max_batches: usize) -> Vec<Vec<u8>> {
    let tenant = Tenant::default();
    let value = "x".repeat(label_bytes);
    let mut request = RequestSamplesBuilder::new(&tenant);
    let mut expected = DeltaSet::default();
    let points: Vec<_> = times.iter().map(|ms| (Timestamp::from_ms(*ms), 1.0.into())).collect();
    request.add(&mut vec![("a", &value)], &points);
    let labels = Labels::from_pairs([("a", &value)]);
    let id = SeriesId::from_labels(&tenant, &labels);
    let series = SeriesContent { labels, points: points.into_iter().collect() };
    expected.tenant(&tenant).samples.insert(id, series);
    let request = request.finish();
    let samples: Vec<_> = request.rows().collect();
    let groups = GroupTable::new(1);
    let mut by_shard = WindowDeltas::default().batches(&samples, 1, |_| max_batches, &groups);
    let batches = by_shard.remove(&0).unwrap();
    let counts = WindowDeltas::default().batch_counts(|_| true, &samples, 1, &groups);
    assert!(counts[&0] as usize >= batches.len());
    let mut sum = DeltaSet::default();
    for batch in &batches {
        sum.merge(DeltaSet::decode(batch).unwrap());
    }
    assert!(sum == expected);
    batches
}

#[test]
fn labels_that_each_batch_repeats_are_part_of_the_expected_number_of_batches() {
    let times: Vec<_> = (1..=400_000).collect();
    assert!(batches(400 << 10, &times, usize::MAX).len() > 30);
}

#[test]
fn a_batch_ends_with_the_sample_that_reaches_the_target() {
    // The labels take 6 bytes beside their value, and each of these samples takes 9.
    let cut_after_one = BATCH_TARGET_BYTES - 6 - 9;
    assert_eq!(batches(cut_after_one - 1, &[1, 2], usize::MAX).len(), 1);
    assert_eq!(batches(cut_after_one, &[1, 2], usize::MAX).len(), 2);
    assert_eq!(batches(cut_after_one, &[1], usize::MAX).len(), 1);
    assert_eq!(batches(cut_after_one, &[1, 2, 3], 2).len(), 2);
}

#[test]
fn labels_count_once_for_each_day() {
    let times = |step| (1..=360).map(|number| number * step).collect::<Vec<_>>();
    assert_eq!(batches(64 << 10, &times(1), usize::MAX).len(), 1);
    assert_eq!(batches(64 << 10, &times(Millis::DAY.as_ms()), usize::MAX).len(), 360 / 8);
}

proptest! {
    #[test]
    fn requests_give_the_batches_that_a_set_gives_after_the_journal_too(
        requests in vec(("[ab]", vec((vec(("[xy]", "[12]?"), 0..4), vec(((0..4i64).prop_map(Timestamp::from_ms), 0..3u8), 0..3)), 0..6)), 0..4),
    ) {
        let mut expected = DeltaSet::default();
        let mut built = Vec::new();
        for (tenant, series) in &requests {
            let tenant = Tenant::new(tenant).expect("valid");
            let mut builder = RequestSamplesBuilder::new(&tenant);
            for (labels, points) in series {
                for (time, value) in points {
                    expected.tenant(&tenant).sample(&tenant, Labels::from_pairs(labels.clone()), *time, f64::from(*value));
                }
                let points: Vec<_> = points.iter().map(|(time, value)| (*time, f64::from(*value).into())).collect();
                builder.add(&mut labels.iter().map(|(name, value)| (&**name, &**value)).collect(), &points);
            }
            let samples = builder.finish();
            let mut w = Writer::new();
            samples.encode(&mut w);
            let decoded = RequestSamples::decode(&mut Reader::new(&w.into_bytes()));
            prop_assert_eq!(decoded.as_ref(), Ok(&samples));
            built.push(samples);
        }
        let expected: std::collections::BTreeMap<_, _> = expected.by_shard(3).into_iter().map(|(shard, part)| (shard, vec![part.encode()])).collect();
        prop_assert_eq!(&RequestSamples::batches(&built, 3), &expected);
        let rows: Vec<_> = built.iter().flat_map(RequestSamples::rows).collect();
        prop_assert_eq!(WindowDeltas::default().batches(&rows, 3, |_| usize::MAX, &GroupTable::new(1)), expected);
    }
}
