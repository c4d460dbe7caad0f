//! Metric families: the kinds of counts that an edge makes of spans.
//!
//! Each group belongs to one family, which decides what labels it has and which metrics are made of its deltas. The deltas
//! of all families are journaled, sent and stored in the same way.

use crate::codec::{DecodeError, Reader, Writer};

#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Family {
    /// Calls and their durations by service, span name, kind, status and dimensions.
    #[default]
    Spans,
    /// The same by service, instance, kind and status.
    Instances,
    /// The sum of a numeric attribute by service and labels of its own. It has a name, such as `input_tokens`, and no buckets.
    Sum(String),
}

/// What a metric shows of a group's deltas.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Metric {
    Calls,
    /// The three parts of the latency histogram.
    Count,
    Sum,
    Buckets,
    /// The number of spans that were seen, without their weights. Only a query that has its exact name gets it.
    Seen,
    /// The sum of an attribute.
    Total,
}

const SPANS: u8 = 0;
const INSTANCES: u8 = 1;
const SUM: u8 = 2;
/// No sum has this name, because of its capital letter.
const INSTANCES_KEY: &str = "Instances";

impl Family {
    pub const MAX_NAME_BYTES: usize = 64;

    /// `None` unless the name consists of `a-z`, `0-9` and `_`, and gives a metric name that no other family has.
    pub fn sum(name: &str) -> Option<Self> {
        let is_word = name
            .bytes()
            .all(|byte| byte.is_ascii_lowercase() || byte.is_ascii_digit() || byte == b'_');
        let is_taken =
            matches!(name.strip_prefix("instance_").unwrap_or(name), "calls" | "seen_spans");
        (is_word && (1..=Self::MAX_NAME_BYTES).contains(&name.len()) && !is_taken)
            .then(|| Family::Sum(name.into()))
    }

    /// The metrics that are listed for the family's groups.
    pub fn metrics(&self) -> &'static [Metric] {
        match self {
            Family::Spans | Family::Instances => {
                &[Metric::Calls, Metric::Count, Metric::Sum, Metric::Buckets]
            }
            Family::Sum(_) => &[Metric::Total],
        }
    }

    pub fn has_histogram(&self) -> bool {
        !matches!(self, Family::Sum(_))
    }

    /// The value of [`Field::Family`](crate::Field::Family), by which groups are indexed.
    pub fn key(&self) -> &str {
        match self {
            Family::Spans => "",
            Family::Instances => INSTANCES_KEY,
            Family::Sum(name) => name,
        }
    }

    pub fn of_key(key: &str) -> Option<Self> {
        match key {
            "" => Some(Family::Spans),
            INSTANCES_KEY => Some(Family::Instances),
            name => Family::sum(name),
        }
    }

    /// The family of an encoded group.
    pub fn of_encoded(group: &[u8]) -> Option<Self> {
        Family::decode(&mut Reader::new(group)).ok()
    }

    pub(crate) fn encode(&self, w: &mut Writer) {
        match self {
            Family::Spans => w.u8(SPANS),
            Family::Instances => w.u8(INSTANCES),
            Family::Sum(name) => {
                w.u8(SUM);
                w.str(name);
            }
        }
    }

    pub(crate) fn decode(r: &mut Reader<'_>) -> Result<Self, DecodeError> {
        match r.u8()? {
            SPANS => Ok(Family::Spans),
            INSTANCES => Ok(Family::Instances),
            SUM => Family::sum(r.str()?).ok_or(DecodeError::Bad("the name of a sum")),
            _ => Err(DecodeError::Bad("metric family")),
        }
    }
}
