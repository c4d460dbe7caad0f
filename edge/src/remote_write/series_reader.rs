//! Reads one series of a message in place: its labels are slices of the message.

use std::collections::BTreeMap;

use prost::Message;
use tributary_model::{
    HaLabels, Labels, Limit, LimitExceeded, METRIC_NAME, Point, SampleExemplar, SampleValue,
    points_bytes,
};
use tributary_otlp::TooManyRenames;
use tributary_otlp::wire::{BrokenWire, Cursor, FIXED64, Key, LENGTH, VARINT};
use tributary_prometheus::Histogram;
use tributary_receivers::SampleCounts;
use tributary_time::Timestamp;

use super::checks::Rejected;

const FLOAT: Key = Key::new(2, LENGTH);
/// The bytes of memory that a reader needs for each decoded byte of a series. Its vectors grow by
/// doubling, and exemplars are copied once more.
const MEMORY_PER_BYTE: usize = 6;
/// The bytes of memory that converting a native histogram needs for each of its encoded bytes. One
/// byte can encode a bucket, which is then in three growing vectors.
const HISTOGRAM_MEMORY_PER_BYTE: usize = 48;
/// The maximum encoded size of a native histogram, in bytes. That is enough for 16 times as many
/// buckets as are stored, as floats.
const MAX_HISTOGRAM_BYTES: usize = 128 << 10;

/// One of several Prometheus servers that write the same series.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Replica<'a> {
    /// The value of the label that all servers of the pair share.
    pub pair: &'a str,
    pub name: &'a str,
}

/// Why a series is rejected. The other series of its request are not affected.
#[derive(Debug, thiserror::Error)]
pub(super) enum BadSeries {
    #[error("it is no valid protobuf message: {0}")]
    Wire(#[from] BrokenWire),
    #[error("{0}")]
    Labels(&'static str),
    #[error(transparent)]
    External(#[from] TooManyRenames),
    #[error(transparent)]
    Limit(#[from] LimitExceeded),
}

/// Reads the series of a remote write message one after the other, and reuses its buffers for each.
#[derive(Default)]
pub(super) struct SeriesReader<'s, 'a> {
    /// The message's symbol table, or `None` in version 1.0, which has none.
    symbols: Option<&'s [Option<&'a str>]>,
    pub(super) labels: Vec<(&'a str, &'a str)>,
    pub(super) points: Vec<Point>,
    pub(super) exemplars: Vec<(Timestamp, SampleExemplar)>,
    /// The size of the exemplars as they were read, in bytes.
    pub(super) exemplar_bytes: usize,
    /// The decoded size of the current series so far.
    bytes: usize,
    /// The decoded size of the largest earlier series.
    largest_bytes: usize,
}

impl<'s, 'a> SeriesReader<'s, 'a> {
    pub(super) fn new(symbols: Option<&'s [Option<&'a str>]>) -> Self {
        SeriesReader { symbols, ..SeriesReader::default() }
    }

    /// Begins a new series, and reads its labels. Returns the encoded size of its largest
    /// histogram, ignoring those that are too large to be read.
    pub(super) fn read_labels(&mut self, series: &'a [u8]) -> Result<usize, BadSeries> {
        self.labels.clear();
        self.points.clear();
        self.exemplars.clear();
        self.exemplar_bytes = 0;
        self.largest_bytes = self.largest_bytes.max(self.bytes());
        self.bytes = 0;
        Limit::WRITE_SERIES_BYTES.check(series.len())?;
        let [histogram, _] = self.histogram_and_exemplar_keys();
        let mut histogram_bytes = 0;
        read_labelled(series, self.symbols, &mut self.labels, &mut self.bytes, |key, fields| {
            if key != histogram {
                return fields.skip(key);
            }
            let bytes = fields.bytes()?.len();
            if bytes <= MAX_HISTOGRAM_BYTES {
                histogram_bytes = histogram_bytes.max(bytes);
            }
            Ok(())
        })?;
        if self.label(METRIC_NAME).is_none() {
            return Err(BadSeries::Labels("it has no label __name__"));
        }
        Ok(histogram_bytes)
    }

    /// Reads the floats, histograms and exemplars of the series. Invalid ones are left out, and
    /// added to `rejected`.
    pub(super) fn read_samples(
        &mut self,
        series: &'a [u8],
        rejected: &mut Rejected,
    ) -> Result<(), BadSeries> {
        let [histogram, exemplar] = self.histogram_and_exemplar_keys();
        let mut fields = Cursor::new(series);
        while !fields.is_empty() {
            let key = fields.key()?;
            if key == FLOAT {
                self.push(float(fields.bytes()?)?)?;
            } else if key == histogram {
                match read_histogram(fields.bytes()?) {
                    Ok(point) => self.push(point)?,
                    Err(problem) => rejected.add("invalid_histogram", 1, || problem),
                }
            } else if key == exemplar {
                let bytes_before = self.bytes;
                let read = self.read_exemplar(fields.bytes()?);
                self.exemplar_bytes += self.bytes - bytes_before;
                match read {
                    Ok(exemplar) => self.exemplars.push(exemplar),
                    Err(over @ BadSeries::Limit(_)) => return Err(over),
                    Err(problem) => rejected.add("invalid_exemplar", 1, || {
                        format!("an exemplar is invalid: {problem}")
                    }),
                }
            } else {
                fields.skip(key)?;
            }
        }
        Ok(())
    }

    /// Counts the samples of a series without decoding them. If the encoding is malformed, the rest
    /// counts as one float.
    pub(super) fn count_samples(&self, series: &[u8]) -> SampleCounts {
        let [histogram, exemplar] = self.histogram_and_exemplar_keys();
        let mut counts = SampleCounts::default();
        let mut fields = Cursor::new(series);
        while !fields.is_empty() {
            let Ok(key) = fields.key().and_then(|key| fields.skip(key).map(|()| key)) else {
                counts.floats += 1;
                break;
            };
            counts.floats += u64::from(key == FLOAT);
            counts.histograms += u64::from(key == histogram);
            counts.exemplars += u64::from(key == exemplar);
        }
        counts
    }

    /// The HA replica that has sent the current series, or `None` unless the series has both HA
    /// labels.
    pub(super) fn ha_replica(&self, names: &HaLabels) -> Result<Option<Replica<'a>>, BadSeries> {
        if names.replica_label.is_empty() {
            return Ok(None);
        }
        let Some(name) = self.label(&names.replica_label) else { return Ok(None) };
        let Some(pair) = self.label(&names.cluster_label) else { return Ok(None) };
        Limit::LABEL_VALUE_LENGTH.check(pair.len().max(name.len()))?;
        Ok(Some(Replica { pair, name }))
    }

    /// The value of a label of the current series, or `None` if it is missing or empty. If a name
    /// is repeated, the last value counts, as in the stored series.
    pub(super) fn label(&self, name: &str) -> Option<&'a str> {
        let (_, value) = *self.labels.iter().rfind(|(other, _)| *other == name)?;
        (!value.is_empty()).then_some(value)
    }

    /// The size of the series' labels when they are encoded, in bytes.
    pub(super) fn label_bytes(&self) -> usize {
        self.labels.iter().map(|(name, value)| 2 + name.len() + value.len()).sum()
    }

    /// The decoded size of what was read of the series, in bytes.
    pub(super) fn bytes(&self) -> usize {
        self.bytes.min(Limit::WRITE_SERIES_BYTES.allowed)
    }

    pub(super) fn memory_bytes(&self) -> usize {
        MEMORY_PER_BYTE * self.largest_bytes.max(self.bytes())
    }

    /// The memory that the conversion of a histogram of this size needs for a moment, in bytes.
    pub(super) fn histogram_memory_bytes(sent_bytes: usize) -> usize {
        HISTOGRAM_MEMORY_PER_BYTE * sent_bytes
    }

    fn histogram_and_exemplar_keys(&self) -> [Key; 2] {
        let fields = if self.symbols.is_some() { [3, 4] } else { [4, 3] };
        fields.map(|field| Key::new(field, LENGTH))
    }

    fn push(&mut self, point: Point) -> Result<(), LimitExceeded> {
        self.bytes += points_bytes(std::slice::from_ref(&point));
        self.points.push(point);
        Limit::WRITE_SERIES_BYTES.check(self.bytes)
    }

    fn read_exemplar(
        &mut self,
        message: &'a [u8],
    ) -> Result<(Timestamp, SampleExemplar), BadSeries> {
        const VALUE: Key = Key::new(2, FIXED64);
        const TIME: Key = Key::new(3, VARINT);
        self.bytes += size_of::<(Timestamp, SampleExemplar)>();
        Limit::WRITE_SERIES_BYTES.check(self.bytes)?;
        let mut labels = Vec::new();
        let mut value = 0.0;
        let mut time = Timestamp::EPOCH;
        read_labelled(message, self.symbols, &mut labels, &mut self.bytes, |key, fields| {
            match key {
                VALUE => value = f64::from_bits(fields.fixed64()?),
                TIME => time = Timestamp::from_ms(fields.varint()? as i64),
                other => fields.skip(other)?,
            }
            Ok(())
        })?;
        let labels = Labels::from_pairs(labels.into_iter().collect::<BTreeMap<_, _>>());
        Ok((time, SampleExemplar { value, labels }))
    }
}

/// Reads a series or an exemplar, whose first field has its labels. `other` reads or skips each
/// other field. The labels add to `series_bytes`, since references to symbols can make them far
/// larger than the message.
#[inline]
fn read_labelled<'a>(
    message: &'a [u8],
    symbols: Option<&[Option<&'a str>]>,
    labels: &mut Vec<(&'a str, &'a str)>,
    series_bytes: &mut usize,
    mut other: impl FnMut(Key, &mut Cursor<'a>) -> Result<(), BrokenWire>,
) -> Result<(), BadSeries> {
    const LABELS: Key = Key::new(1, LENGTH);
    const REFERENCE: Key = Key::new(1, VARINT);
    let mut add = |label: Option<(&'a str, &'a str)>| {
        let Some((name, value)) = label else { return Ok(()) };
        *series_bytes += size_of::<(&str, &str)>() + name.len() + value.len();
        Limit::WRITE_SERIES_BYTES.check(*series_bytes)?;
        labels.push((name, value));
        Ok::<_, LimitExceeded>(())
    };
    // In version 2.0, references to names and values alternate.
    let mut name = None;
    let mut refer = |symbols: &[Option<&'a str>], reference: u64| {
        let missing = "a label refers to a symbol that the request does not have";
        let symbol = *symbols.get(reference as usize).ok_or(BadSeries::Labels(missing))?;
        let symbol = symbol.ok_or(NOT_UTF_8)?;
        let Some(label_name) = name.take() else {
            name = Some(symbol);
            return Ok(None);
        };
        Ok::<_, BadSeries>(Some((label_name, symbol)))
    };
    let mut rest = message;
    if symbols.is_none() {
        let mut text = short_labels(message);
        let text_bytes = text.len();
        while let Some(label) = take_short_label(&mut text) {
            add(Some(label))?;
        }
        rest = &message[text_bytes - text.len()..];
    }
    let mut fields = Cursor::new(rest);
    while !fields.is_empty() {
        match (fields.key()?, symbols) {
            (LABELS, None) => add(Some(label(fields.bytes()?)?))?,
            (REFERENCE, Some(symbols)) => add(refer(symbols, fields.varint()?)?)?,
            (LABELS, Some(symbols)) => {
                let mut packed = Cursor::new(fields.bytes()?);
                while !packed.is_empty() {
                    add(refer(symbols, packed.varint()?)?)?;
                }
            }
            (key, _) => other(key, &mut fields)?,
        }
    }
    if name.is_some() {
        return Err(BadSeries::Labels("a label has a name and no value"));
    }
    Ok(())
}

const NOT_UTF_8: BadSeries = BadSeries::Labels("a label is not valid UTF-8");

/// The one-byte protobuf key of field 1 with a length.
const FIRST_FIELD: u8 = 0x0a;
/// The one-byte protobuf key of field 2 with a length.
const SECOND_FIELD: u8 = 0x12;

/// Returns, as text, the encoded labels at the start of a message that have fewer than 128 bytes
/// each. Their keys and lengths are ASCII, so one UTF-8 check covers all names and values, which is
/// several times as fast as checking each. The result is empty if that check fails.
#[inline]
fn short_labels(message: &[u8]) -> &str {
    let mut rest = message;
    while let [FIRST_FIELD, len @ ..0x80, content @ ..] = rest
        && let Some(after) = content.get(usize::from(*len)..)
    {
        rest = after;
    }
    str::from_utf8(&message[..message.len() - rest.len()]).unwrap_or_default()
}

/// Removes the first label from the result of [`short_labels`], and returns its name and value.
/// Returns `None` unless it consists of exactly these two fields, in this order.
#[inline]
fn take_short_label<'a>(text: &mut &'a str) -> Option<(&'a str, &'a str)> {
    let field = |text: &'a str, key: u8| match *text.as_bytes() {
        [first, len @ ..0x80, ..] if first == key => text.get(2..)?.split_at_checked(len.into()),
        _ => None,
    };
    let (label, rest) = field(text, FIRST_FIELD)?;
    let (name, label) = field(label, FIRST_FIELD)?;
    let (value, "") = field(label, SECOND_FIELD)? else { return None };
    *text = rest;
    Some((name, value))
}

fn label(message: &[u8]) -> Result<(&str, &str), BadSeries> {
    const NAME: Key = Key::new(1, LENGTH);
    const VALUE: Key = Key::new(2, LENGTH);
    let mut label = ("", "");
    let mut fields = Cursor::new(message);
    while !fields.is_empty() {
        match fields.key()? {
            NAME => label.0 = str::from_utf8(fields.bytes()?).map_err(|_| NOT_UTF_8)?,
            VALUE => label.1 = str::from_utf8(fields.bytes()?).map_err(|_| NOT_UTF_8)?,
            other => fields.skip(other)?,
        }
    }
    Ok(label)
}

fn float(message: &[u8]) -> Result<Point, BrokenWire> {
    const VALUE: Key = Key::new(1, FIXED64);
    const TIME: Key = Key::new(2, VARINT);
    let mut point = (Timestamp::EPOCH, SampleValue::Float(0));
    let mut fields = Cursor::new(message);
    while !fields.is_empty() {
        match fields.key()? {
            VALUE => point.1 = SampleValue::Float(fields.fixed64()?),
            TIME => point.0 = Timestamp::from_ms(fields.varint()? as i64),
            other => fields.skip(other)?,
        }
    }
    Ok(point)
}

fn read_histogram(message: &[u8]) -> Result<Point, String> {
    if message.len() > MAX_HISTOGRAM_BYTES {
        return Err(format!(
            "a native histogram has {} bytes, and may have {MAX_HISTOGRAM_BYTES}: limit its \
             buckets, for example with native_histogram_bucket_limit",
            message.len()
        ));
    }
    let histogram = Histogram::decode(message);
    let histogram = histogram.map_err(|error| format!("a native histogram is invalid: {error}"))?;
    let counted = histogram.check_count();
    let point = histogram.into_point().map_err(|error| error.to_string())?;
    counted.map_err(|error| error.to_string())?;
    Ok(point)
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::*;

    /// The content of a label's message: mostly a name and a value, whose texts may be long, no
    /// UTF-8, or the two halves of one character.
    fn label_message() -> impl Strategy<Value = Vec<u8>> {
        let text = prop_oneof![
            4 => "[aü\n]{0,3}".prop_map(String::into_bytes),
            1 => "a{110,140}".prop_map(String::into_bytes),
            1 => vec(prop::sample::select(vec![0xc3, 0xbc, b'a']), 1..3),
        ];
        let fields = prop_oneof![4 => Just(vec![1u32, 2]), 1 => vec(1..4u32, 0..4)];
        (fields, vec(text, 3)).prop_map(|(fields, texts)| {
            let mut message = Vec::new();
            for (field, text) in fields.into_iter().zip(texts) {
                prost::encoding::bytes::encode(field, &text, &mut message);
            }
            message
        })
    }

    proptest! {
        #[test]
        fn short_labels_are_read_like_any_others(messages in vec(label_message(), 0..5)) {
            let mut series = Vec::new();
            for message in &messages {
                prost::encoding::bytes::encode(1, message, &mut series);
            }
            let expected: Result<Vec<_>, _> =
                messages.iter().map(|message| label(message)).collect();
            let mut labels = Vec::new();
            let read = read_labelled(&series, None, &mut labels, &mut 0, |key, fields| fields.skip(key));
            prop_assert_eq!(read.ok().map(|()| labels), expected.ok());
        }
    }
}
