//! Reads the body of a request in place: labels go from its bytes straight into the journal's
//! encoding.

use std::collections::BTreeMap;

use http::HeaderMap;
use http::header::{CONTENT_ENCODING, CONTENT_TYPE};
use prost::Message;
use tributary_model::{
    HaLabels, Labels, Limit, LimitExceeded, Point, RequestSamples, RequestSamplesBuilder,
    SampleExemplar, SampleValue, day_of, points_bytes,
};
use tributary_otlp::wire::{BrokenWire, Cursor, FIXED64, Key, LENGTH, VARINT, each_message};
use tributary_prometheus::Histogram;
use tributary_proto::off_runtime_if_large;

use super::checks::{Rejected, SeriesChecks};

/// The memory of a series without its labels and points.
const SERIES_OVERHEAD_BYTES: usize = 48;

/// Why the message in a body is rejected.
#[derive(Debug, thiserror::Error)]
enum BadMessage {
    #[error("the body is no valid protobuf message of remote write: {0}")]
    Wire(#[from] BrokenWire),
    #[error("the body has an invalid native histogram: {0}")]
    Histogram(#[from] prost::DecodeError),
    #[error("{0}: lower max_samples_per_send")]
    TooMuch(#[from] LimitExceeded),
    #[error("{0}")]
    Labels(&'static str),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Format {
    pub is_version_2: bool,
    /// vmagent prefers zstd to snappy.
    pub is_zstd: bool,
}

impl Format {
    /// The error says what is not supported.
    pub fn of(headers: &HeaderMap) -> Result<Self, String> {
        let header =
            |name| headers.get(name).and_then(|value| value.to_str().ok()).unwrap_or_default();
        let message = header(CONTENT_TYPE)
            .split(';')
            .find_map(|parameter| parameter.trim().strip_prefix("proto="));
        let is_version_2 = match message {
            None | Some("prometheus.WriteRequest") => false,
            Some("io.prometheus.write.v2.Request") => true,
            Some(other) => {
                return Err(format!(
                    "the message {other} is not supported: send remote write 1.0 or 2.0"
                ));
            }
        };
        match header(CONTENT_ENCODING) {
            encoding @ ("" | "snappy" | "zstd") => {
                Ok(Format { is_version_2, is_zstd: encoding == "zstd" })
            }
            other => Err(format!("the encoding {other} is not supported: send snappy or zstd")),
        }
    }

    /// The length of the decompressed body. If it states none, the largest that is allowed.
    fn stated_bytes(self, body: &[u8]) -> usize {
        let stated = if self.is_zstd {
            let stated = zstd::zstd_safe::get_frame_content_size(body).ok().flatten();
            stated.and_then(|length| length.try_into().ok())
        } else {
            snap::raw::decompress_len(body).ok()
        };
        stated.unwrap_or(Limit::WRITE_BYTES.allowed)
    }

    fn decompress(self, body: &[u8]) -> Result<Vec<u8>, String> {
        let bytes = self.stated_bytes(body);
        Limit::WRITE_BYTES.check(bytes).map_err(|over| BadMessage::from(over).to_string())?;
        if self.is_zstd {
            zstd::bulk::decompress(body, bytes).map_err(|error| {
                format!("the body is no zstd frame of at most {bytes} bytes: {error}")
            })
        } else {
            snap::raw::Decoder::new()
                .decompress_vec(body)
                .map_err(|error| format!("the body is no snappy block: {error}"))
        }
    }
}

/// A decoded request: the samples to store, and the rejected ones.
pub struct Decoded {
    pub samples: RequestSamples,
    pub rejected: Rejected,
    /// The sender, if the first series has both labels of an HA pair. The label of the replica was
    /// then removed from all series.
    pub sender: Option<HaReplica>,
}

/// One of several Prometheus servers that write the same series.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HaReplica {
    pub cluster: String,
    pub replica: String,
}

/// Returns the samples and exemplars that pass the checks, and what does not. Metadata is left out.
pub fn decode(
    checks: SeriesChecks<'_>,
    format: Format,
    ha_labels: &HaLabels,
    body: &[u8],
) -> Result<Decoded, String> {
    // References to symbols make the labels of version 2.0 many times as large as the message.
    let work = format.stated_bytes(body).saturating_mul(if format.is_version_2 { 16 } else { 1 });
    off_runtime_if_large(work, || {
        let message = format.decompress(body)?;
        read_message(checks, format, ha_labels, &message).map_err(|error| error.to_string())
    })
}

fn read_message(
    mut checks: SeriesChecks<'_>,
    format: Format,
    ha_labels: &HaLabels,
    message: &[u8],
) -> Result<Decoded, BadMessage> {
    let mut reader = SeriesReader {
        symbols: format.is_version_2.then(|| symbols(message)).transpose()?,
        ..SeriesReader::default()
    };
    let mut samples = RequestSamplesBuilder::new(checks.tenant());
    let mut decoded_bytes = 0;
    let mut sender = None;
    each_message(message, if format.is_version_2 { 5 } else { 1 }, |series| {
        reader.read(series, &mut checks.rejected)?;
        let SeriesReader { labels, points, exemplars, .. } = &mut reader;
        // Labels that are dropped count too, since they take time.
        let label_bytes =
            labels.iter().map(|(name, value)| 2 + name.len() + value.len()).sum::<usize>();
        let point_bytes = points_bytes(points)
            + exemplars
                .iter()
                .map(|(_, exemplar)| size_of::<Point>() + exemplar.labels.bytes())
                .sum::<usize>();
        Limit::WRITE_SERIES_BYTES.check(label_bytes + point_bytes)?;
        checks.keep_storable(points);
        // The index has the labels once for each day.
        decoded_bytes +=
            (SERIES_OVERHEAD_BYTES + label_bytes) * (days(points) + exemplars.len()) + point_bytes;
        Limit::WRITE_DECODED_BYTES.check(decoded_bytes)?;
        if sender.get_or_insert_with(|| replica_of(labels, ha_labels)).is_some() {
            labels.retain(|(name, _)| *name != ha_labels.replica_label);
        }
        if checks.add(&mut samples, labels, points) {
            checks.add_exemplars(&mut samples, labels, exemplars);
        }
        if labels.is_empty() && !(points.is_empty() && exemplars.is_empty()) {
            return Err(BadMessage::Labels("a series has no labels"));
        }
        Ok(())
    })?;
    Ok(Decoded { samples: samples.finish(), rejected: checks.finish(), sender: sender.flatten() })
}

fn replica_of(labels: &[(&str, &str)], names: &HaLabels) -> Option<HaReplica> {
    let value = |wanted: &str| {
        Some(labels.iter().find(|(name, value)| *name == wanted && !value.is_empty())?.1.to_owned())
    };
    Some(HaReplica { replica: value(&names.replica_label)?, cluster: value(&names.cluster_label)? })
}

/// The number of days that have points, if they are in order. Otherwise it is higher.
fn days(points: &[Point]) -> usize {
    let day = |(time_ms, _): &Point| day_of(*time_ms);
    1 + points.windows(2).filter(|pair| day(&pair[0]) != day(&pair[1])).count()
}

/// The texts to which the labels of version 2.0 refer.
fn symbols(message: &[u8]) -> Result<Vec<&str>, BadMessage> {
    let mut symbols = Vec::new();
    each_message(message, 4, |symbol| {
        symbols.push(text(symbol)?);
        Ok::<_, BadMessage>(Limit::WRITE_SYMBOLS.check(symbols.len())?)
    })?;
    Ok(symbols)
}

/// Reads one series after the other into the same memory.
#[derive(Default)]
struct SeriesReader<'a> {
    /// `None` in version 1.0.
    symbols: Option<Vec<&'a str>>,
    labels: Vec<(&'a str, &'a str)>,
    points: Vec<Point>,
    exemplars: Vec<(i64, SampleExemplar)>,
}

impl<'a> SeriesReader<'a> {
    fn read(&mut self, series: &'a [u8], rejected: &mut Rejected) -> Result<(), BadMessage> {
        const SAMPLE: Key = Key::of(2, LENGTH);
        Limit::WRITE_SERIES_BYTES.check(series.len())?;
        let SeriesReader { symbols, labels, points, exemplars } = self;
        let symbols = symbols.as_deref();
        points.clear();
        exemplars.clear();
        let [histogram, exemplar] =
            if symbols.is_some() { [3, 4] } else { [4, 3] }.map(|field| Key::of(field, LENGTH));
        let mut exemplar_bytes = 0;
        read_labelled(series, symbols, labels, |key, fields| {
            match key {
                SAMPLE => points.push(point(fields.bytes()?)?),
                _ if key == histogram => match Histogram::decode(fields.bytes()?)?.into_point() {
                    Ok(point) => points.push(point),
                    Err(error) => rejected.add("invalid_histogram", 1, || error.to_string()),
                },
                _ if key == exemplar => {
                    exemplars.push(read_exemplar(fields.bytes()?, symbols, &mut exemplar_bytes)?);
                }
                other => fields.skip(other)?,
            }
            Ok(())
        })
    }
}

/// Reads a series or an exemplar, whose first field has its labels. `other` reads or skips each
/// other field.
#[inline]
fn read_labelled<'a>(
    message: &'a [u8],
    symbols: Option<&[&'a str]>,
    labels: &mut Vec<(&'a str, &'a str)>,
    mut other: impl FnMut(Key, &mut Cursor<'a>) -> Result<(), BadMessage>,
) -> Result<(), BadMessage> {
    const LABELS: Key = Key::of(1, LENGTH);
    const REFERENCE: Key = Key::of(1, VARINT);
    labels.clear();
    // In version 2.0, references to names and values alternate.
    let mut name = None;
    let mut refer = |symbols: &[&'a str], reference: u64| {
        let missing = "a label refers to a symbol that the request does not have";
        let symbol = *symbols.get(reference as usize).ok_or(BadMessage::Labels(missing))?;
        let pair = name.map(|name| (name, symbol));
        name = pair.is_none().then_some(symbol);
        Ok::<_, BadMessage>(pair)
    };
    let mut fields = Cursor::new(message);
    while !fields.is_empty() {
        match (fields.key()?, symbols) {
            (LABELS, None) => labels.push(label(fields.bytes()?)?),
            (REFERENCE, Some(symbols)) => labels.extend(refer(symbols, fields.varint()?)?),
            (LABELS, Some(symbols)) => {
                let mut packed = Cursor::new(fields.bytes()?);
                while !packed.is_empty() {
                    labels.extend(refer(symbols, packed.varint()?)?);
                }
            }
            (key, _) => other(key, &mut fields)?,
        }
    }
    name.map_or(Ok(()), |_| Err(BadMessage::Labels("a label has a name and no value")))
}

/// `series_bytes` is the size of the series' exemplars so far, which references to symbols can make
/// far larger than the message.
fn read_exemplar<'a>(
    message: &'a [u8],
    symbols: Option<&[&'a str]>,
    series_bytes: &mut usize,
) -> Result<(i64, SampleExemplar), BadMessage> {
    const VALUE: Key = Key::of(2, FIXED64);
    const TIME: Key = Key::of(3, VARINT);
    let mut labels = Vec::new();
    let mut value = 0.0;
    let mut time_ms = 0;
    read_labelled(message, symbols, &mut labels, |key, fields| {
        match key {
            VALUE => value = f64::from_bits(fields.fixed64()?),
            TIME => time_ms = fields.varint()? as i64,
            other => fields.skip(other)?,
        }
        Ok(())
    })?;
    *series_bytes += size_of::<(i64, SampleExemplar)>()
        + labels.iter().map(|(name, value)| 2 + name.len() + value.len()).sum::<usize>();
    Limit::WRITE_SERIES_BYTES.check(*series_bytes)?;
    Ok((time_ms, SampleExemplar { value, labels: Labels::from_pairs(BTreeMap::from_iter(labels)) }))
}

fn label(message: &[u8]) -> Result<(&str, &str), BadMessage> {
    const NAME: Key = Key::of(1, LENGTH);
    const VALUE: Key = Key::of(2, LENGTH);
    let mut label = ("", "");
    let mut fields = Cursor::new(message);
    while !fields.is_empty() {
        match fields.key()? {
            NAME => label.0 = text(fields.bytes()?)?,
            VALUE => label.1 = text(fields.bytes()?)?,
            other => fields.skip(other)?,
        }
    }
    Ok(label)
}

fn point(message: &[u8]) -> Result<Point, BrokenWire> {
    const VALUE: Key = Key::of(1, FIXED64);
    const TIME: Key = Key::of(2, VARINT);
    let mut point = (0, SampleValue::Float(0));
    let mut fields = Cursor::new(message);
    while !fields.is_empty() {
        match fields.key()? {
            VALUE => point.1 = SampleValue::Float(fields.fixed64()?),
            TIME => point.0 = fields.varint()? as i64,
            other => fields.skip(other)?,
        }
    }
    Ok(point)
}

fn text(bytes: &[u8]) -> Result<&str, BadMessage> {
    str::from_utf8(bytes).map_err(|_| BadMessage::Labels("a label is not valid UTF-8"))
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use http::HeaderValue;
    use prost::encoding::{bytes, double, int64, uint32};
    use tributary_access::{Access, Limits};
    use tributary_model::{NativeHistogram, Tenant};
    use tributary_proto::DAY_MS;

    use super::*;

    const VERSION_1: Format = Format { is_version_2: false, is_zstd: false };
    const VERSION_2: Format = Format { is_version_2: true, is_zstd: false };

    fn field(tag: u32, content: impl AsRef<[u8]>) -> Vec<u8> {
        let mut field = Vec::new();
        bytes::encode(tag, &content.as_ref().to_vec(), &mut field);
        field
    }

    const NOW_MS: i64 = 1000 * DAY_MS;

    fn sample() -> Vec<u8> {
        sample_at(NOW_MS)
    }

    fn sample_at(time_ms: i64) -> Vec<u8> {
        let mut sample = Vec::new();
        double::encode(1, &1.5, &mut sample);
        int64::encode(2, &time_ms, &mut sample);
        field(2, sample)
    }

    /// Decodes the body of a tenant that may have two active series. Returns the reasons of
    /// rejected samples too.
    fn decoded(format: Format, body: &[u8]) -> Result<(RequestSamples, Vec<String>), String> {
        let account = Access::default().account(&Tenant::default());
        let limits = Limits { active_series: Some(2), ..Limits::default() };
        let checks =
            SeriesChecks::new(&account, &limits, NOW_MS, Duration::from_secs(400 * 86_400));
        let Decoded { samples, rejected, .. } = decode(checks, format, &HaLabels::default(), body)?;
        Ok((
            samples,
            rejected.iter().map(|(reason, count, _)| format!("{count} {reason}")).collect(),
        ))
    }

    fn read(format: Format, message: &[u8]) -> Result<(RequestSamples, Vec<String>), String> {
        let body = if format.is_zstd {
            zstd::bulk::compress(message, 1).unwrap()
        } else {
            snap::raw::Encoder::new().compress_vec(message).unwrap()
        };
        decoded(format, &body)
    }

    fn version_1(labels: &[(&str, &str)], samples: &[u8]) -> Vec<u8> {
        let label =
            |(name, value): &(&str, &str)| field(1, [field(1, name), field(2, value)].concat());
        field(1, Vec::from_iter(labels.iter().flat_map(label).chain(samples.iter().copied())))
    }

    fn version_2(symbols: &[&str], references: &[u32], rest: &[u8]) -> Vec<u8> {
        let mut series = rest.to_vec();
        uint32::encode_packed(1, references, &mut series);
        [field(5, series), symbols.iter().flat_map(|symbol| field(4, symbol)).collect()].concat()
    }

    #[test]
    fn all_formats_give_the_same_floats_histograms_and_exemplars() {
        let mut histogram = Vec::new();
        let mut observed = Vec::new();
        int64::encode(15, &(NOW_MS + 1), &mut histogram);
        double::encode(2, &0.5, &mut observed);
        int64::encode(3, &NOW_MS, &mut observed);
        let exemplar = SampleExemplar { value: 0.5, labels: Labels::from_pairs([("id", "up")]) };
        let mut expected = RequestSamplesBuilder::new(&Tenant::default());
        expected.add(
            &mut vec![("__name__", "up")],
            &[(NOW_MS, 1.5.into()), (NOW_MS + 1, (&NativeHistogram::default()).into())],
        );
        expected.add(
            &mut vec![("__name__", "up"), SampleExemplar::LABEL],
            &[(NOW_MS, (&exemplar).into())],
        );
        let expected = Ok((expected.finish(), Vec::new()));
        let exemplar =
            [field(1, [field(1, "id"), field(2, "up")].concat()), observed.clone()].concat();
        let first = version_1(
            &[("__name__", "up")],
            &[sample(), field(4, &histogram), field(3, exemplar)].concat(),
        );
        assert_eq!(read(VERSION_1, &first), expected);
        assert_eq!(read(Format { is_zstd: true, ..VERSION_1 }, &first), expected);
        let rest = [sample(), field(3, histogram), field(4, [field(1, [3, 1]), observed].concat())]
            .concat();
        assert_eq!(
            read(VERSION_2, &version_2(&["", "up", "__name__", "id"], &[2, 1], &rest)),
            expected
        );
        assert!((1..first.len()).all(|length| read(VERSION_1, &first[..length]).is_err()));
    }

    #[test]
    fn wrong_references_and_bombs_are_refused() {
        let refusal = |symbols: &[&str], references: &[u32]| {
            read(VERSION_2, &version_2(symbols, references, &sample())).unwrap_err()
        };
        assert!(refusal(&["", "a"], &[1, 2]).contains("refers to"));
        let exemplars = version_2(
            &["", &"x".repeat(100_000)],
            &[1, 1],
            &field(4, field(1, [1, 1])).repeat(100_000),
        );
        assert!(read(VERSION_2, &exemplars).unwrap_err().contains("write_series_bytes"));
        assert!(refusal(&["", "a"], &[1]).contains("no value"));
        assert!(refusal(&["", "a"], &[1, 0]).contains("no labels"));
        assert!(refusal(&["", &"x".repeat(1 << 20)], &[1; 4]).contains("write_series_bytes"));
        let without_samples = version_2(&[], &[1, 1], &[]).repeat(1000);
        let symbols = version_2(&["", &"x".repeat(1 << 19)], &[], &[]);
        let refusal = read(VERSION_2, &[without_samples, symbols].concat()).unwrap_err();
        assert!(refusal.contains("write_decoded_bytes"), "{refusal}");
        let zeros = vec![0; Limit::WRITE_BYTES.allowed + 1];
        assert!(
            read(Format { is_zstd: true, ..VERSION_1 }, &zeros)
                .unwrap_err()
                .contains("write_bytes")
        );
        assert!(decoded(VERSION_1, b"\xff\xff\xff\xff\x7f").is_err());
    }

    #[test]
    fn series_above_a_limit_are_rejected_and_the_others_are_kept() {
        let long = "x".repeat(2049);
        let names = Vec::from_iter((0..31).map(|n| format!("l{n}")));
        let times =
            [-1, NOW_MS - 400 * DAY_MS - 1, NOW_MS + 600_001, NOW_MS].map(sample_at).concat();
        let series = [
            version_1(&[("a", &long[1..])], &sample()),
            version_1(&[("a", &long)], &sample()),
            version_1(&[(&long[..1025], "a")], &sample()),
            version_1(&Vec::from_iter(names.iter().map(|name| (&name[..], "a"))), &sample()),
            version_1(&[("a", "second")], &times),
            version_1(&[("a", "third")], &sample()),
            version_1(&[("a", "second")], &sample()),
        ];
        let (samples, rejected) = read(VERSION_1, &series.concat()).unwrap();
        assert_eq!(samples.len(), 3);
        let expected = "1 active_series, 1 label_name_length, 1 label_value_length, 1 labels_per_series, 1 too_far_ahead, 2 too_old";
        assert_eq!(rejected.join(", "), expected);
    }

    #[test]
    fn labels_count_once_for_each_day() {
        let year = Vec::from_iter((0..360).flat_map(|day| sample_at(NOW_MS - day * DAY_MS)));
        let series = version_1(&[("a", &"x".repeat(2000))], &year);
        assert!(read(VERSION_1, &series.repeat(10)).is_ok());
        assert!(read(VERSION_1, &series.repeat(100)).unwrap_err().contains("write_decoded_bytes"));
    }

    #[test]
    fn format_follows_the_headers() {
        let format = |name, value| {
            Format::of(&HeaderMap::from_iter([(name, HeaderValue::from_static(value))]))
        };
        assert_eq!(format(CONTENT_TYPE, "application/x-protobuf"), Ok(VERSION_1));
        assert_eq!(
            format(CONTENT_TYPE, "application/x-protobuf; proto=io.prometheus.write.v2.Request"),
            Ok(VERSION_2)
        );
        assert_eq!(format(CONTENT_ENCODING, "zstd"), Ok(Format { is_zstd: true, ..VERSION_1 }));
        assert!(
            format(CONTENT_TYPE, "application/x-protobuf;proto=other").is_err()
                && format(CONTENT_ENCODING, "gzip").is_err()
        );
    }

    #[test]
    fn a_refused_request_leaves_no_active_series() {
        let account = Access::default().account(&Tenant::new("shop").unwrap());
        let checks = SeriesChecks::new(&account, &Limits::default(), NOW_MS, Duration::MAX);
        let message = [version_1(&[("a", "b")], &sample()), version_1(&[], &sample())].concat();
        assert!(read_message(checks, VERSION_1, &HaLabels::default(), &message).is_err());
        assert_eq!(account.count_active_series(), 0);
    }
}
