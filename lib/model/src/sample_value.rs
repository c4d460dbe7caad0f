//! The value of a stored sample (decision 0064).

use std::sync::Arc;

use crate::codec::{DecodeError, Reader, Writer};
use crate::histogram::NativeHistogram;
use crate::labels::Labels;
use crate::limits::Limit;

/// The value of a stored sample: a float, a native histogram or an exemplar. Values are compared by
/// their bytes, so every NaN equals itself and is read back as it was written.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SampleValue {
    /// The bits of a float.
    Float(u64),
    /// A histogram or an exemplar: a byte that says which, and its encoding. It was checked when it
    /// was made or read.
    Composite(Arc<[u8]>),
}

/// One observation of a stored series, with labels that lead to its trace.
#[derive(Clone, Debug, PartialEq)]
pub struct SampleExemplar {
    pub value: f64,
    pub labels: Labels,
}

const HISTOGRAM: u8 = 1;
const EXEMPLAR: u8 = 2;
/// The bits of a NaN that is encoded in place of a float to say that the bytes of a histogram or an
/// exemplar follow. If that byte string is empty, the value is this NaN itself.
const COMPOSITE_FOLLOWS: u64 = 0x7ff0_0000_0000_0003;

impl SampleValue {
    /// The bits of Prometheus's stale marker: a NaN that marks the end of a series.
    pub const STALE_BITS: u64 = 0x7ff0_0000_0000_0002;
    pub const STALE: SampleValue = SampleValue::Float(Self::STALE_BITS);

    /// The value if it is a float, and otherwise NaN.
    #[inline]
    pub fn float(&self) -> f64 {
        match self {
            SampleValue::Float(bits) => f64::from_bits(*bits),
            SampleValue::Composite(_) => f64::NAN,
        }
    }

    #[inline]
    pub fn histogram(&self) -> Option<NativeHistogram> {
        NativeHistogram::decode(self.content(HISTOGRAM)?).ok()
    }

    pub fn exemplar(&self) -> Option<SampleExemplar> {
        SampleExemplar::decode(self.content(EXEMPLAR)?).ok()
    }

    pub fn is_histogram(&self) -> bool {
        self.content(HISTOGRAM).is_some()
    }

    pub fn is_exemplar(&self) -> bool {
        self.content(EXEMPLAR).is_some()
    }

    /// The heap memory that the value takes, in bytes.
    #[inline]
    pub fn heap_bytes(&self) -> usize {
        match self {
            SampleValue::Float(_) => 0,
            SampleValue::Composite(bytes) => size_of::<[usize; 2]>() + bytes.len(),
        }
    }

    #[inline]
    pub fn encode(&self, w: &mut Writer) {
        let (bits, bytes) = self.parts();
        w.fixed(bits.to_le_bytes());
        if bits == COMPOSITE_FOLLOWS {
            w.bytes(bytes);
        }
    }

    #[inline]
    pub fn decode(r: &mut Reader<'_>) -> Result<Self, DecodeError> {
        match u64::from_le_bytes(r.fixed()?) {
            COMPOSITE_FOLLOWS => Self::decode_composite(r.bytes()?),
            bits => Ok(SampleValue::Float(bits)),
        }
    }

    /// Encodes the value without the zeros at the end of a float. A small integer takes two or
    /// three bytes.
    #[inline]
    pub(crate) fn encode_short(&self, w: &mut Writer) {
        let (bits, bytes) = self.parts();
        w.varint_u64(bits.swap_bytes());
        if bits == COMPOSITE_FOLLOWS {
            w.bytes(bytes);
        }
    }

    #[inline]
    pub(crate) fn decode_short(r: &mut Reader<'_>) -> Result<Self, DecodeError> {
        match r.varint()?.swap_bytes() {
            COMPOSITE_FOLLOWS => Self::decode_composite(r.bytes()?),
            bits => Ok(SampleValue::Float(bits)),
        }
    }

    /// Splits the value for encoding: into the bits of a float and no bytes, or into
    /// `COMPOSITE_FOLLOWS` and the bytes of a histogram or an exemplar.
    #[inline]
    fn parts(&self) -> (u64, &[u8]) {
        match self {
            SampleValue::Float(bits) => (*bits, &[]),
            SampleValue::Composite(bytes) => (COMPOSITE_FOLLOWS, bytes),
        }
    }

    /// Decodes a histogram or an exemplar. Only the canonical encoding is accepted, since the store
    /// takes histograms apart and builds them again.
    fn decode_composite(bytes: &[u8]) -> Result<Self, DecodeError> {
        let value = match bytes {
            [] => return Ok(SampleValue::Float(COMPOSITE_FOLLOWS)),
            _ if Limit::SAMPLE_BYTES.check(bytes.len()).is_err() => {
                return Err(DecodeError::Bad("sample: its size"));
            }
            [HISTOGRAM, rest @ ..] => SampleValue::from(&NativeHistogram::decode(rest)?),
            [EXEMPLAR, rest @ ..] => SampleValue::from(&SampleExemplar::decode(rest)?),
            _ => return Err(DecodeError::Bad("sample: its kind")),
        };
        let is_canonical = matches!(&value, SampleValue::Composite(own) if **own == *bytes);
        if is_canonical { Ok(value) } else { Err(DecodeError::Bad("sample: its encoding")) }
    }

    #[inline]
    fn content(&self, kind: u8) -> Option<&[u8]> {
        let SampleValue::Composite(bytes) = self else { return None };
        bytes.strip_prefix(&[kind])
    }

    fn composite(kind: u8, encode: impl FnOnce(&mut Writer)) -> Self {
        let mut w = Writer::onto(Vec::with_capacity(128));
        w.u8(kind);
        encode(&mut w);
        SampleValue::Composite(w.into_bytes().into())
    }
}

impl SampleExemplar {
    /// The label that marks a series of exemplars. The exemplars of a series are stored as the
    /// samples of a second series, which has the same labels plus this one. Queries do not show it.
    pub const LABEL: (&str, &str) = ("__exemplars__", "1");

    fn decode(bytes: &[u8]) -> Result<Self, DecodeError> {
        let mut r = Reader::new(bytes);
        let value = f64::from_le_bytes(r.fixed()?);
        let labels = Labels::decode(&mut r)?;
        Limit::EXEMPLAR_BYTES
            .check(labels.bytes())
            .map_err(|_| DecodeError::Bad("exemplar: its size"))?;
        r.finish()?;
        Ok(SampleExemplar { value, labels })
    }
}

impl From<f64> for SampleValue {
    fn from(value: f64) -> Self {
        SampleValue::Float(value.to_bits())
    }
}

impl From<&NativeHistogram> for SampleValue {
    fn from(histogram: &NativeHistogram) -> Self {
        Self::composite(HISTOGRAM, |w| histogram.encode(w))
    }
}

impl From<&SampleExemplar> for SampleValue {
    fn from(SampleExemplar { value, labels }: &SampleExemplar) -> Self {
        Self::composite(EXEMPLAR, |w| {
            w.fixed(value.to_le_bytes());
            labels.encode(w);
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_kind_is_read_back_and_no_float_is_taken_for_another_kind() {
        let histogram: NativeHistogram = "{{count:3 sum:1.5 buckets:[1 2]}}".parse().unwrap();
        let exemplar =
            SampleExemplar { value: 0.25, labels: Labels::from_pairs([("trace_id", "ab")]) };
        let values = [
            SampleValue::Float(COMPOSITE_FOLLOWS),
            (&histogram).into(),
            (&exemplar).into(),
            1.0.into(),
        ];
        let mut w = Writer::new();
        for value in &values {
            value.encode(&mut w);
        }
        let bytes = w.into_bytes();
        let mut r = Reader::new(&bytes);
        assert_eq!([(); 4].map(|()| SampleValue::decode(&mut r).unwrap()), values);
        assert_eq!(
            (values[1].histogram(), values[2].exemplar()),
            (Some(histogram), Some(exemplar))
        );
        assert_eq!(size_of::<SampleValue>(), 16);
    }
}
