//! Reads the body of a request in place: labels go from its bytes straight into the journal's encoding.

use axum::http::HeaderMap;
use axum::http::header::{CONTENT_ENCODING, CONTENT_TYPE};
use tributary_spanmetrics::wire::{BrokenWire, Cursor, FIXED64, Key, LENGTH, VARINT, each_message};
use tributary_spanmetrics::{Point, RequestSamples, RequestSamplesBuilder, SampleValue, Tenant};

/// The maximum size of a request, both compressed and decompressed. Prometheus sends some hundred kilobytes.
pub(super) const MAX_BYTES: usize = 32 << 20;
/// The maximum size of one series in a request, the memory of all samples with their labels, and the number of symbols. They keep a
/// small request from using much memory.
const MAX_SERIES_BYTES: usize = 2 << 20;
const MAX_DECODED_BYTES: usize = 64 << 20;
const MAX_SYMBOLS: usize = 1 << 20;
/// The memory of a series without its labels and points.
const SERIES_OVERHEAD_BYTES: usize = 48;

/// Why the message in a body is refused.
#[derive(Debug, thiserror::Error)]
enum BadMessage {
    #[error("the body is no valid protobuf message of remote write: {0}")]
    Wire(#[from] BrokenWire),
    #[error("the request has too many samples and labels: lower max_samples_per_send")]
    TooMuch,
    #[error("{0}")]
    Labels(&'static str),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Format {
    is_version_2: bool,
    /// vmagent prefers zstd to snappy.
    is_zstd: bool,
}

impl Format {
    /// The error says what is not supported.
    pub(super) fn of(headers: &HeaderMap) -> Result<Self, String> {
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

    fn decompress(self, body: &[u8]) -> Result<Vec<u8>, String> {
        let stated = if self.is_zstd {
            zstd::zstd_safe::get_frame_content_size(body)
                .ok()
                .flatten()
                .and_then(|length| length.try_into().ok())
        } else {
            snap::raw::decompress_len(body).ok()
        };
        if let Some(length) = stated.filter(|length| *length > MAX_BYTES) {
            return Err(format!("the request has {length} bytes, and {MAX_BYTES} are allowed"));
        }
        if self.is_zstd {
            zstd::bulk::decompress(body, stated.unwrap_or(MAX_BYTES)).map_err(|error| {
                format!("the body is no zstd frame of at most {MAX_BYTES} bytes: {error}")
            })
        } else {
            snap::raw::Decoder::new()
                .decompress_vec(body)
                .map_err(|error| format!("the body is no snappy block: {error}"))
        }
    }
}

/// Returns the samples, and the number of native histograms. Exemplars and metadata are left out.
pub(super) fn decode(
    tenant: &Tenant,
    format: Format,
    body: &[u8],
) -> Result<(RequestSamples, usize), String> {
    let message = format.decompress(body)?;
    read_message(tenant, format, &message).map_err(|error| error.to_string())
}

fn read_message(
    tenant: &Tenant,
    format: Format,
    message: &[u8],
) -> Result<(RequestSamples, usize), BadMessage> {
    let mut reader = SeriesReader {
        symbols: format.is_version_2.then(|| symbols(message)).transpose()?,
        ..SeriesReader::default()
    };
    let (mut samples, mut decoded_bytes) = (RequestSamplesBuilder::new(tenant), 0);
    each_message(message, if format.is_version_2 { 5 } else { 1 }, |series| {
        reader.read(series)?;
        // Labels that are dropped count too, since they take time.
        let label_bytes = reader.labels.iter().map(|(name, value)| 2 + name.len() + value.len());
        let series_bytes = label_bytes.sum::<usize>() + size_of_val(&reader.points[..]);
        decoded_bytes += SERIES_OVERHEAD_BYTES + series_bytes;
        if series_bytes > MAX_SERIES_BYTES || decoded_bytes > MAX_DECODED_BYTES {
            return Err(BadMessage::TooMuch);
        }
        samples.add(&mut reader.labels, &reader.points);
        if reader.labels.is_empty() && !reader.points.is_empty() {
            return Err(BadMessage::Labels("a series has no labels"));
        }
        Ok(())
    })?;
    Ok((samples.finish(), reader.histograms))
}

/// The texts to which the labels of version 2.0 refer.
fn symbols(message: &[u8]) -> Result<Vec<&str>, BadMessage> {
    let mut symbols = Vec::new();
    each_message(message, 4, |symbol| {
        symbols.push(text(symbol)?);
        if symbols.len() > MAX_SYMBOLS { Err(BadMessage::TooMuch) } else { Ok(()) }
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
    /// The native histograms of all series so far.
    histograms: usize,
}

impl<'a> SeriesReader<'a> {
    fn read(&mut self, series: &'a [u8]) -> Result<(), BadMessage> {
        const LABELS: Key = Key::of(1, LENGTH);
        const REFERENCE: Key = Key::of(1, VARINT);
        const SAMPLE: Key = Key::of(2, LENGTH);
        if series.len() > MAX_SERIES_BYTES {
            return Err(BadMessage::TooMuch);
        }
        let SeriesReader { symbols, labels, points, histograms } = self;
        labels.clear();
        points.clear();
        // In version 2.0, references to names and values alternate.
        let mut name = None;
        let mut refer = |symbols: &[&'a str], reference: u64| {
            let missing = "a label refers to a symbol that the request does not have";
            let symbol = *symbols.get(reference as usize).ok_or(BadMessage::Labels(missing))?;
            let pair = name.map(|name| (name, symbol));
            name = pair.is_none().then_some(symbol);
            Ok::<_, BadMessage>(pair)
        };
        let histogram = Key::of(if symbols.is_some() { 3 } else { 4 }, LENGTH);
        let mut fields = Cursor::new(series);
        while !fields.is_empty() {
            match (fields.key()?, symbols.as_deref()) {
                (LABELS, None) => labels.push(label(fields.bytes()?)?),
                (REFERENCE, Some(symbols)) => labels.extend(refer(symbols, fields.varint()?)?),
                (LABELS, Some(symbols)) => {
                    let mut packed = Cursor::new(fields.bytes()?);
                    while !packed.is_empty() {
                        labels.extend(refer(symbols, packed.varint()?)?);
                    }
                }
                (SAMPLE, _) => points.push(point(fields.bytes()?)?),
                (other, _) => {
                    *histograms += usize::from(other == histogram);
                    fields.skip(other)?;
                }
            }
        }
        name.map_or(Ok(()), |_| Err(BadMessage::Labels("a label has a name and no value")))
    }
}

fn label(message: &[u8]) -> Result<(&str, &str), BadMessage> {
    const NAME: Key = Key::of(1, LENGTH);
    const VALUE: Key = Key::of(2, LENGTH);
    let (mut label, mut fields) = (("", ""), Cursor::new(message));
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
    let (mut point, mut fields) = ((0, SampleValue(0)), Cursor::new(message));
    while !fields.is_empty() {
        match fields.key()? {
            VALUE => point.1 = SampleValue(fields.fixed64()?),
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
    use axum::http::HeaderValue;
    use prost::encoding::{bytes, double, int64, uint32};

    use super::*;

    const VERSION_1: Format = Format { is_version_2: false, is_zstd: false };
    const VERSION_2: Format = Format { is_version_2: true, is_zstd: false };

    fn field(tag: u32, content: impl AsRef<[u8]>) -> Vec<u8> {
        let mut field = Vec::new();
        bytes::encode(tag, &content.as_ref().to_vec(), &mut field);
        field
    }

    fn sample() -> Vec<u8> {
        let mut sample = Vec::new();
        double::encode(1, &1.5, &mut sample);
        int64::encode(2, &-7, &mut sample);
        field(2, sample)
    }

    fn read(format: Format, message: &[u8]) -> Result<(RequestSamples, usize), String> {
        let body = if format.is_zstd {
            zstd::bulk::compress(message, 1).unwrap()
        } else {
            snap::raw::Encoder::new().compress_vec(message).unwrap()
        };
        decode(&Tenant::default(), format, &body)
    }

    fn version_2(symbols: &[&str], references: &[u32], rest: &[u8]) -> Vec<u8> {
        let mut series = rest.to_vec();
        uint32::encode_packed(1, references, &mut series);
        [field(5, series), symbols.iter().flat_map(|symbol| field(4, symbol)).collect()].concat()
    }

    #[test]
    fn all_formats_give_the_same_samples_and_count_histograms() {
        let mut expected = RequestSamplesBuilder::new(&Tenant::default());
        expected.add(&mut vec![("__name__", "up")], &[(-7, 1.5.into())]);
        let expected = Ok((expected.finish(), 1));
        let first = field(
            1,
            [field(1, [field(1, "__name__"), field(2, "up")].concat()), sample(), field(4, "")]
                .concat(),
        );
        assert_eq!(read(VERSION_1, &first), expected);
        assert_eq!(read(Format { is_zstd: true, ..VERSION_1 }, &first), expected);
        assert_eq!(
            read(
                VERSION_2,
                &version_2(&["", "up", "__name__"], &[2, 1], &[sample(), field(3, "")].concat())
            ),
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
        assert!(refusal(&["", "a"], &[1]).contains("no value"));
        assert!(refusal(&["", "a"], &[1, 0]).contains("no labels"));
        assert!(refusal(&["", &"x".repeat(1 << 20)], &[1; 4]).contains("too many"));
        let without_samples = version_2(&[], &[1, 1], &[]).repeat(1000);
        let symbols = version_2(&["", &"x".repeat(1 << 19)], &[], &[]);
        assert_eq!(
            read(VERSION_2, &[without_samples, symbols].concat()),
            Err(BadMessage::TooMuch.to_string())
        );
        assert!(
            read(Format { is_zstd: true, ..VERSION_1 }, &vec![0; MAX_BYTES + 1])
                .is_err_and(|reason| reason.contains("allowed"))
        );
        assert!(decode(&Tenant::default(), VERSION_1, b"\xff\xff\xff\xff\x7f").is_err());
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
}
