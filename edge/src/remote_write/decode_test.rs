use std::time::Duration;

use prost::encoding::{double, int64, uint32};
use tributary_access::{Access, Account, Limits};
use tributary_model::{Labels, NativeHistogram, SampleExemplar, Tenant};
use tributary_receivers::WriteFormat;
use tributary_time::{Millis, Timestamp};
use tributary_traffic::protobuf::{self, field, label};

use super::*;
use crate::remote_write::decompress;

const VERSION_1: WriteFormat = WriteFormat { is_version_2: false, is_zstd: false };
const VERSION_2: WriteFormat = WriteFormat { is_version_2: true, is_zstd: false };
const NOW: Timestamp = Timestamp::from_secs(1000 * Millis::DAY.as_secs());
const UP: (&str, &str) = ("__name__", "up");

/// A reservation that remembers its size.
struct Reserved(usize);

impl Reservation for Reserved {
    fn raise_to(&mut self, total_bytes: usize) -> Result<(), IngestError> {
        self.0 = self.0.max(total_bytes);
        Ok(())
    }
}

fn sample() -> Vec<u8> {
    sample_at(NOW)
}

fn sample_at(time: Timestamp) -> Vec<u8> {
    protobuf::sample(1.5, time.as_ms())
}

fn version_1(labels: &[(&str, &str)], rest: &[u8]) -> Vec<u8> {
    let labels = labels.iter().flat_map(|(name, value)| label(name, value));
    field(1, labels.chain(rest.iter().copied()).collect::<Vec<_>>())
}

fn version_2(symbols: &[&str], references: &[u32], rest: &[u8]) -> Vec<u8> {
    let mut series = rest.to_vec();
    uint32::encode_packed(1, references, &mut series);
    [field(5, series), symbols.iter().flat_map(|symbol| field(4, symbol)).collect()].concat()
}

/// Decodes a message for a tenant that may have `active_series`. The HA replicas `a` are elected.
fn decode_for(
    account: &Account,
    active_series: u64,
    format: WriteFormat,
    message: &[u8],
    memory: &mut dyn Reservation,
) -> Result<Decoded, IngestError> {
    let body = if format.is_zstd {
        zstd::bulk::compress(message, 1).unwrap()
    } else {
        snap::raw::Encoder::new().compress_vec(message).unwrap()
    };
    let bytes = decompress(format, &body, memory)?;
    let message = WriteMessage::new(format, &bytes, memory)?;
    let ha_labels = HaLabels::default();
    let mut verdicts = Verdicts::default();
    for replica in message.ha_replicas(&ha_labels, memory)? {
        let verdict = if replica.name == "a" { Verdict::Store } else { Verdict::Deduplicate };
        verdicts.0.insert(replica, verdict);
    }
    let no_labels = Labels::default();
    let external = ExternalLabels::new(&no_labels);
    let limits = Limits { active_series: Some(active_series), ..Limits::default() };
    let checks = SeriesChecks::new(account, &limits, NOW, Duration::from_secs(400 * 86_400));
    let decoder =
        Decoder { checks, ha_labels: &ha_labels, verdicts: &verdicts, external: &external };
    decoder.decode(&message, memory)
}

fn account() -> std::sync::Arc<Account> {
    Access::default().account(&Tenant::default())
}

/// Returns the samples of a tenant that may have two active series, and the rejections.
fn read(format: WriteFormat, message: &[u8]) -> Result<(RequestSamples, String), IngestError> {
    let Decoded { samples, rejected, .. } = decode_for(&account(), 2, format, message, &mut ())?;
    Ok((samples, reasons(&rejected)))
}

fn reasons(rejected: &Rejected) -> String {
    rejected
        .iter()
        .map(|(reason, count, _)| format!("{count} {reason}"))
        .collect::<Vec<_>>()
        .join(", ")
}

fn exceeded_limit(format: WriteFormat, message: &[u8]) -> String {
    match read(format, message) {
        Err(IngestError::TooLarge(message)) => message,
        other => panic!("{other:?}"),
    }
}

#[test]
fn all_formats_give_the_same_floats_histograms_and_exemplars() {
    let mut histogram = Vec::new();
    let mut observed = Vec::new();
    int64::encode(15, &(NOW + Millis::ONE).as_ms(), &mut histogram);
    double::encode(2, &0.5, &mut observed);
    int64::encode(3, &NOW.as_ms(), &mut observed);
    let exemplar = SampleExemplar { value: 0.5, labels: Labels::from_pairs([("id", "up")]) };
    let mut expected = RequestSamplesBuilder::new(&Tenant::default());
    expected.add(
        &mut vec![UP],
        &[(NOW, 1.5.into()), (NOW + Millis::ONE, (&NativeHistogram::default()).into())],
    );
    expected.add(&mut vec![UP, SampleExemplar::LABEL], &[(NOW, (&exemplar).into())]);
    let expected = Ok((expected.finish(), String::new()));
    let exemplar = [label("id", "up"), observed.clone()].concat();
    let first = version_1(&[UP], &[sample(), field(4, &histogram), field(3, exemplar)].concat());
    assert_eq!(read(VERSION_1, &first), expected);
    assert_eq!(read(WriteFormat { is_zstd: true, ..VERSION_1 }, &first), expected);
    let exemplar = [field(1, [3, 1]), observed].concat();
    let rest = [sample(), field(3, histogram), field(4, exemplar)].concat();
    assert_eq!(
        read(VERSION_2, &version_2(&["", "up", "__name__", "id"], &[2, 1], &rest)),
        expected
    );
    assert!((1..first.len()).all(|length| read(VERSION_1, &first[..length]).is_err()));
}

#[test]
fn an_invalid_series_costs_only_itself() {
    let long = "x".repeat(3 << 20);
    for (bad, rejected) in [
        (version_1(&[], &sample()), "1 invalid_series"),
        (version_1(&[("job", "shop")], &sample().repeat(2)), "2 invalid_series"),
        (version_1(&[UP], &[label("a", [0xff]), sample()].concat()), "1 invalid_series"),
        (version_1(&[UP], &sample()[..5]), "1 invalid_series"),
        (version_1(&[UP, ("a", &long)], &sample()), "1 write_series_bytes"),
        (version_1(&[UP], &field(4, [0xff])), "1 invalid_histogram"),
        (version_1(&[UP], &field(4, [8, 99])), "1 invalid_histogram"),
        (version_1(&[UP], &field(3, label("id", [0xff]))), "1 invalid_exemplar"),
    ] {
        let (samples, reasons) =
            read(VERSION_1, &[bad, version_1(&[UP], &sample())].concat()).unwrap();
        assert_eq!((samples.len(), reasons.as_str()), (1, rejected));
    }
}

#[test]
fn a_series_with_wrong_or_too_many_references_costs_only_itself() {
    let long = "x".repeat(1 << 20);
    let good = version_2(&["", "__name__", "up", &long], &[1, 2], &sample());
    let exemplars = field(4, field(1, [2, 3])).repeat(1000);
    for (references, rest, rejected) in [
        (vec![1, 9], sample(), "1 invalid_series"),
        (vec![1], sample(), "1 invalid_series"),
        (vec![1, 0], sample(), "1 invalid_series"),
        (vec![1, 2, 2, 4], sample(), "1 invalid_series"),
        (vec![1, 2, 3, 3], sample(), "1 write_series_bytes"),
        (vec![1, 2], exemplars, "1000 write_series_bytes"),
    ] {
        let not_utf_8 = field(4, [0xff]);
        let message = [version_2(&[], &references, &rest), good.clone(), not_utf_8].concat();
        let (samples, reasons) = read(VERSION_2, &message).unwrap();
        assert_eq!((samples.len(), reasons.as_str()), (1, rejected), "{references:?}");
    }
}

#[test]
fn bombs_are_refused() {
    let symbols = version_2(&["", "__name__", &"x".repeat(1 << 19)], &[], &[]);
    for series in [
        version_2(&[], &[1, 2], &[]),
        version_2(&[], &[2, 2], &[]),
        version_2(&[], &[1, 1], &field(4, field(1, [2, 0]))),
    ] {
        let message = [series.repeat(1000), symbols.clone()].concat();
        assert!(exceeded_limit(VERSION_2, &message).contains("write_decoded_bytes"));
    }
    let zeros = vec![0; Limit::WRITE_BYTES.allowed + 1];
    let zstd = WriteFormat { is_zstd: true, ..VERSION_1 };
    assert!(exceeded_limit(zstd, &zeros).contains("write_bytes"));
    assert!(decompress(VERSION_1, b"\xff\xff\xff\xff\x7f", &mut ()).is_err());
}

#[test]
fn series_above_a_limit_are_rejected_and_the_others_are_kept() {
    let long = "x".repeat(2049);
    let names: Vec<_> = (0..30).map(|n| format!("l{n}")).collect();
    let many: Vec<_> = names.iter().map(|name| (&name[..], "a")).chain([UP]).collect();
    let too_old = NOW - Millis::from_days(400) - Millis::ONE;
    let too_new = NOW + Millis::from_mins(10) + Millis::ONE;
    let times = [Timestamp::from_ms(-1), too_old, too_new, NOW].map(sample_at).concat();
    let series = [
        version_1(&[UP, ("a", &long[1..])], &sample()),
        version_1(&[UP, ("a", &long)], &sample()),
        version_1(&[UP, (&long[..1025], "a")], &sample()),
        version_1(&many, &sample()),
        version_1(&[UP, ("a", "second")], &times),
        version_1(&[UP, ("a", "third")], &sample()),
        version_1(&[UP, ("a", "second")], &sample()),
    ];
    let (samples, rejected) = read(VERSION_1, &series.concat()).unwrap();
    assert_eq!(samples.len(), 3);
    let expected = "1 active_series, 1 label_name_length, 1 label_value_length, 1 labels_per_series, 1 too_far_ahead, 2 too_old";
    assert_eq!(rejected, expected);
}

#[test]
fn labels_count_once_for_each_day() {
    let year: Vec<_> = (0..360).flat_map(|day| sample_at(NOW - Millis::from_days(day))).collect();
    let series = version_1(&[UP, ("a", &"x".repeat(2000))], &year);
    assert!(read(VERSION_1, &series.repeat(10)).is_ok());
    assert!(exceeded_limit(VERSION_1, &series.repeat(100)).contains("write_decoded_bytes"));
}

#[test]
fn each_series_follows_the_election_of_its_own_pair() {
    let paired =
        |pair, replica| version_1(&[UP, ("__replica__", replica), ("cluster", pair)], &sample());
    let unpaired = [UP, ("__replica__", "b")];
    let message =
        [paired("logs", "b"), paired("prod", "a"), version_1(&unpaired, &sample())].concat();
    let decoded = decode_for(&account(), 9, VERSION_1, &message, &mut ()).unwrap();
    let mut expected = RequestSamplesBuilder::new(&Tenant::default());
    expected.add(&mut vec![UP, ("cluster", "prod")], &[(NOW, 1.5.into())]);
    expected.add(&mut unpaired.to_vec(), &[(NOW, 1.5.into())]);
    assert_eq!(decoded.samples, expected.finish());
    assert_eq!(decoded.deduplicated, SampleCounts { floats: 1, ..SampleCounts::default() });
}

#[test]
fn only_the_series_of_replicas_beyond_the_limit_of_a_request_are_rejected() {
    let allowed = Limit::WRITE_HA_REPLICAS.allowed;
    let message: Vec<_> = (0..allowed + 3)
        .chain([0])
        .flat_map(|pair| {
            version_1(&[UP, ("__replica__", "a"), ("cluster", &pair.to_string())], &sample())
        })
        .collect();
    let decoded = decode_for(&account(), 1000, VERSION_1, &message, &mut ()).unwrap();
    assert_eq!(decoded.samples.len(), allowed + 1);
    assert_eq!(reasons(&decoded.rejected), "3 write_ha_replicas");
}

#[test]
fn memory_is_reserved_for_what_the_references_of_a_small_message_become() {
    let symbols = version_2(&["", "__name__", &"x".repeat(2000)], &[], &[]);
    let message = [version_2(&[], &[1, 2], &sample()).repeat(1000), symbols].concat();
    let mut reserved = Reserved(0);
    let decoded = decode_for(&account(), 9, VERSION_2, &message, &mut reserved).unwrap();
    assert!(decoded.samples.bytes() > 50 * message.len());
    assert!(reserved.0 >= message.len() + decoded.samples.bytes());
}

#[test]
fn an_oversized_histogram_is_rejected_before_memory_is_reserved_for_it() {
    let histogram = field(4, field(12, vec![0; 2_000_000]));
    let message = version_1(&[UP], &[histogram, sample()].concat());
    let mut reserved = Reserved(0);
    let decoded = decode_for(&account(), 9, VERSION_1, &message, &mut reserved).unwrap();
    assert_eq!(reasons(&decoded.rejected), "1 invalid_histogram");
    assert_eq!(decoded.samples.len(), 1);
    assert!(reserved.0 < 2 * message.len(), "{}", reserved.0);
}

#[test]
fn a_refused_request_leaves_no_active_series() {
    let account = account();
    let message = [version_1(&[UP], &sample()), vec![0x0a, 9]].concat();
    assert!(decode_for(&account, 9, VERSION_1, &message, &mut ()).is_err());
    assert_eq!(account.count_active_series(), 0);
}
