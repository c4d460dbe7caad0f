//! Any bytes as the message of a remote write request. What is accepted has the samples that prost
//! finds, and the journal reads it back.

use std::time::Duration;

use prost::Message;
use tributary_access::{Access, Limits};
use tributary_edge::remote_write::{Decoded, Format, SeriesChecks, decode};
use tributary_model::codec::{Reader, Writer};
use tributary_model::{HaLabels, RequestSamples, Tenant};

pub(crate) const NOW_MS: i64 = 1_700_000_000_000;

/// The fields of both versions that hold samples.
#[derive(Message)]
struct Version1 {
    #[prost(message, repeated, tag = "1")]
    series: Vec<Series>,
}

#[derive(Message)]
struct Version2 {
    #[prost(message, repeated, tag = "5")]
    series: Vec<Series>,
}

#[derive(Message)]
struct Series {
    #[prost(bytes = "vec", repeated, tag = "2")]
    samples: Vec<Vec<u8>>,
    /// Histograms and exemplars, whose fields the versions have swapped.
    #[prost(bytes = "vec", repeated, tag = "3")]
    third: Vec<Vec<u8>>,
    #[prost(bytes = "vec", repeated, tag = "4")]
    fourth: Vec<Vec<u8>>,
}

pub fn check_version_1(data: &[u8]) {
    check(false, data, Version1::decode(data).ok().map(|request| request.series));
}

pub fn check_version_2(data: &[u8]) {
    check(true, data, Version2::decode(data).ok().map(|request| request.series));
}

fn check(is_version_2: bool, data: &[u8], of_prost: Option<Vec<Series>>) {
    let read = |body: &[u8], is_zstd| {
        let account = Access::default().account(&Tenant::default());
        let limits =
            Limits { active_series: Some(8), label_value_length: Some(64), ..Limits::default() };
        let checks =
            SeriesChecks::new(&account, &limits, NOW_MS, Duration::from_secs(366 * 86_400));
        decode(checks, Format { is_version_2, is_zstd }, &HaLabels::default(), body)
    };
    // The bytes are also tried as a compressed body, if they begin like one.
    if let Some(body) = data.strip_prefix(b"z") {
        drop((read(body, true), read(body, false)));
    }
    let body = snap::raw::Encoder::new().compress_vec(data).expect("it is short");
    let Ok(Decoded { samples, rejected, .. }) = read(&body, false) else { return };
    if let Some(series) = of_prost {
        let seen =
            samples.len() + rejected.iter().map(|(_, count, _)| count as usize).sum::<usize>();
        assert_eq!(
            seen,
            series
                .iter()
                .map(|series| series.samples.len() + series.third.len() + series.fourth.len())
                .sum::<usize>()
        );
    }
    let mut record = Writer::new();
    samples.encode(&mut record);
    assert_eq!(RequestSamples::decode(&mut Reader::new(&record.into_bytes())), Ok(samples));
}
