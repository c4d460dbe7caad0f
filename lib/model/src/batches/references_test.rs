use proptest::collection::vec;
use proptest::prelude::*;
use tributary_time::{Millis, Timestamp};

use super::*;
use crate::codec::hex;
use crate::{
    BATCH_TARGET_BYTES, BatchDecoder, BatchWriter, DeltaSet, NativeHistogram, RequestSamples,
    RequestSamplesBuilder, SampleRow, Tenant, is_mostly_references, sections,
};

fn at(ms: i64) -> Timestamp {
    Timestamp::from_ms(ms)
}

/// A request with a series of the metric `up` for each list of points.
fn request(tenant: &str, series: &[Vec<Point>]) -> RequestSamples {
    let mut request = RequestSamplesBuilder::new(&Tenant::new(tenant).unwrap());
    for (number, points) in series.iter().enumerate() {
        let instance = format!("machine-{number}.eu-west-1.example.com:9100");
        request.add(&mut vec![("__name__", "up"), ("instance", &instance)], points);
    }
    request.finish()
}

/// The batches of requests whose tenants ascend. `is_known` gets the number of each series.
fn batches(requests: &[RequestSamples], is_known: impl Fn(usize) -> bool) -> Vec<Vec<u8>> {
    let mut writer = BatchWriter::new(usize::MAX);
    for request in requests {
        let rows: Vec<_> = request
            .rows()
            .enumerate()
            .map(|(number, row)| SampleRow { is_known: is_known(number), ..row })
            .collect();
        let mut rows: Vec<_> = rows.iter().collect();
        rows.sort_by_key(|row| row.id);
        writer.begin_tenant(request.tenant());
        writer.add_series(&rows);
    }
    writer.finish()
}

fn decoded(decoder: &mut BatchDecoder, batches: &[Vec<u8>]) -> DeltaSet {
    let mut content = DeltaSet::default();
    for batch in batches {
        content.merge(decoder.decode(batch).unwrap());
    }
    content
}

fn series() -> impl Strategy<Value = Vec<Vec<Point>>> {
    let histogram: NativeHistogram = "{{count:3 sum:1.5 buckets:[1 2]}}".parse().unwrap();
    let value = prop_oneof![
        any::<u64>().prop_map(SampleValue::Float),
        (0..4u64).prop_map(|low| SampleValue::Float(f64::INFINITY.to_bits() + low)),
        Just(SampleValue::from(&histogram)),
    ];
    vec(vec((prop_oneof![0..4i64, any::<i64>()].prop_map(at), value), 1..4), 1..8)
}

proptest! {
    #[test]
    fn references_stand_for_the_same_samples_as_labels(first in series(), second in series(), known: u8) {
        let requests = [request("a", &first), request("b", &second)];
        let mut decoder = BatchDecoder::default();
        let expected = decoded(&mut decoder, &batches(&requests, |_| false));
        let mixed = batches(&requests, |number| known >> number & 1 == 1);
        prop_assert_eq!(decoded(&mut decoder, &mixed), expected);
    }

    #[test]
    fn damaged_references_never_panic(points in series(), at: prop::sample::Index, byte: u8, cut: bool) {
        let mut batch = batches(&[request("a", &points)], |_| true).remove(0);
        let at = at.index(batch.len());
        batch[at] = byte;
        if cut {
            batch.truncate(at);
        }
        let _ = sections(&batch, |_| Ok(()));
        is_mostly_references(&batch);
    }
}

#[test]
fn a_reference_needs_the_labels_for_its_tenant_and_its_day() {
    let sample = |tenant, time| [request(tenant, &[vec![(time, 1.0.into())]])];
    let mut decoder = BatchDecoder::default();
    decoded(&mut decoder, &batches(&sample("a", at(1)), |_| false));
    let mut resolves =
        |tenant, time| decoder.decode(&batches(&sample(tenant, time), |_| true)[0]).is_ok();
    let midnight = Timestamp::EPOCH + Millis::DAY;
    assert!(
        resolves("a", midnight) && !resolves("a", midnight + Millis::ONE) && !resolves("b", at(1))
    );
}

#[test]
fn a_scrape_takes_at_most_twenty_bytes_for_each_sample() {
    let series: Vec<Vec<Point>> = (0..1000)
        .map(|number: i32| {
            vec![(at(1_700_000_000_000 + i64::from(number)), f64::from(number).into())]
        })
        .collect();
    let requests = [request("a", &series)];
    let [with_labels, with_ids] =
        [false, true].map(|is_known| batches(&requests, |_| is_known).concat());
    assert!(with_ids.len() <= 20_000 && with_labels.len() > 70_000, "{}", with_ids.len());
    assert!(is_mostly_references(&with_ids) && !is_mostly_references(&with_labels));
    assert!(!is_mostly_references(&batches(&requests, |number| number % 2 == 0).concat()));
}

#[test]
fn the_samples_of_one_reference_are_cut_into_batches() {
    let points: Vec<_> = (1..100_000).map(|ms| (at(ms), SampleValue::Float(u64::MAX))).collect();
    let requests = [request("a", &[points])];
    let mut decoder = BatchDecoder::default();
    let expected = decoded(&mut decoder, &batches(&requests, |_| false));
    let cut = batches(&requests, |_| true);
    assert!(cut.len() > 1 && cut.iter().all(|batch| batch.len() < BATCH_TARGET_BYTES));
    assert!(decoded(&mut decoder, &cut) == expected);
}

#[test]
fn a_short_batch_cannot_stand_for_too_many_samples() {
    let read_with_count = |count: usize| {
        let mut w = Writer::new();
        w.u8(16);
        w.varint_u64(count as u64);
        w.raw(&[2, 0].repeat(10));
        let bytes = w.into_bytes();
        let mut decoded_bytes = Limit::BATCH_BYTES.allowed - 100;
        ReferenceCoder::default().read(
            &mut Reader::new(&bytes),
            &mut Vec::new(),
            &mut decoded_bytes,
        )
    };
    let accepted = [0, 5, 6, usize::MAX].map(|count| read_with_count(count).is_ok());
    assert_eq!(accepted, [false, true, false, false]);
}

#[test]
fn the_encoding_is_pinned() {
    let mut w = Writer::new();
    let mut coder = ReferenceCoder::default();
    coder.write(SeriesId(0xaabb), &[(at(100), 0.0.into()), (at(101), 2.0.into())], &mut w);
    coder.write(SeriesId(0xaacc), &[(at(99), 2.0.into())], &mut w);
    assert_eq!(hex(&w.into_bytes()), "0eaabb02c8010002400fcc010340");
}
