//! Any bytes as the message of a remote write request. Each sample that prost finds is stored,
//! deduplicated or rejected, and the journal reads the stored ones back.

use std::time::Duration;

use prost::Message;
use tributary_access::{Access, Limits};
use tributary_edge::remote_write::{
    Decoded, Decoder, SeriesChecks, Verdict, Verdicts, WriteMessage, decompress,
};
use tributary_model::codec::{Reader, Writer};
use tributary_model::{HaLabels, Labels, RequestSamples, Tenant};
use tributary_otlp::ExternalLabels;
use tributary_receivers::{IngestError, WriteFormat};
use tributary_time::Timestamp;

pub(crate) const NOW: Timestamp = Timestamp::from_ms(1_700_000_000_000);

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

fn check(is_version_2: bool, data: &[u8], prost_series: Option<Vec<Series>>) {
    let read = |body: &[u8], is_zstd| decode(WriteFormat { is_version_2, is_zstd }, body);
    // The bytes are also tried as a compressed body, if they begin like one.
    if let Some(body) = data.strip_prefix(b"z") {
        drop((read(body, true), read(body, false)));
    }
    let body = snap::raw::Encoder::new().compress_vec(data).expect("it is short");
    let Ok(Decoded { samples, deduplicated, rejected, .. }) = read(&body, false) else { return };
    if let Some(series) = prost_series {
        let seen = samples.len()
            + deduplicated.total() as usize
            + rejected.iter().map(|(_, count, _)| count as usize).sum::<usize>();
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

/// Decodes a body as an edge with an external label does. The label `job` names the HA replica, and
/// its length decides the election.
fn decode(format: WriteFormat, body: &[u8]) -> Result<Decoded, IngestError> {
    let bytes = decompress(format, body, &mut ())?;
    let message = WriteMessage::new(format, &bytes, &mut ())?;
    let ha_labels = HaLabels { cluster_label: "__name__".into(), replica_label: "job".into() };
    let mut verdicts = Verdicts::default();
    for replica in message.ha_replicas(&ha_labels, &mut ())? {
        let choices = [Verdict::Deduplicate, Verdict::Store, Verdict::TooManyPairs];
        verdicts.0.insert(replica, choices[replica.name.len() % choices.len()]);
    }
    let labels = Labels::from_pairs([("jo", "b")]);
    let external = ExternalLabels::new(&labels);
    let account = Access::default().account(&Tenant::default());
    let limits =
        Limits { active_series: Some(8), label_value_length: Some(64), ..Limits::default() };
    let checks = SeriesChecks::new(&account, &limits, NOW, Duration::from_secs(366 * 86_400));
    let decoder =
        Decoder { checks, ha_labels: &ha_labels, verdicts: &verdicts, external: &external };
    decoder.decode(&message, &mut ())
}
