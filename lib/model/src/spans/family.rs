//! Metric families: the kinds of counts that an edge makes of spans.
//!
//! Each group belongs to one family, which decides what labels it has and which metrics are made of
//! its deltas. The deltas of all families are journaled, sent and stored in the same way.

use serde::Serialize;
use ts_rs::TS;

use crate::codec::{DecodeError, Reader, Writer};
use crate::spans::amount::Amount;

#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Family {
    /// Calls and their durations by service, span name, kind, status and dimensions.
    #[default]
    Spans,
    /// Calls and their durations by service, instance, kind and status.
    Instances,
    /// Client, producer and consumer spans, with the fields of their span metrics and the [`PEER`]
    /// at their other end.
    Dependencies,
    /// The number of server spans that have a parent, by service. Their exemplars are matched with
    /// those of the callers, which tells which service is behind an address.
    Inbound,
    /// The sum of a numeric attribute by service and labels of its own. It has a name, such as
    /// `input_tokens`, and no buckets.
    Sum(String),
    /// The counters of OTLP metrics with delta temporality. A group is one series, and its
    /// dimensions are all labels of that, with `__name__` and `le`. Or it is one
    /// [part](crate::HistogramPart) of an exponential histogram.
    Otlp,
    /// The [aggregates](crate::Group::aggregate) of `Spans`. No metric name selects them.
    Services,
    /// The aggregates of `Dependencies`, which also keep the peer. No metric name selects them.
    Peers,
    /// The duration or another `ModelTime` of calls to language models. Each call counts once,
    /// however many spans describe it. These groups are encoded as those of a sum with a reserved
    /// name, which release 0.1.0 can journal and store (decision 0123).
    Model(ModelTime),
}

/// What the histogram of a [`Family::Model`] measures.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum ModelTime {
    /// The duration of a call.
    Call,
    /// The time to the first token of a streamed response.
    FirstToken,
    /// The average time for one output token of a call.
    OutputToken,
}

/// The aspect of a group's deltas that a metric shows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Metric {
    Calls,
    /// The `_count` series of the latency histogram.
    Count,
    /// The `_sum` series of the latency histogram.
    Sum,
    /// The `_bucket` series of the latency histogram.
    Buckets,
    /// The latency as one native histogram, in seconds. Lists of metric names do not show it.
    Native,
    /// The number of spans that were seen, without their weights. Only a query that has its exact
    /// name gets it.
    Seen,
    /// The sum of an attribute.
    Total,
}

impl Metric {
    /// Converts the integer that deltas have for this metric. The result still has to be divided by
    /// [`Naming::units`](crate::Naming::units).
    #[inline]
    pub fn to_float(self, integer: u128) -> f64 {
        if self == Metric::Total {
            return Amount::total(integer);
        }
        // The processor converts 63 bits, and a slow routine does the rest.
        #[cold]
        #[inline(never)]
        fn from_large(integer: u128) -> f64 {
            integer as f64
        }
        i64::try_from(integer).map_or_else(|_| from_large(integer), |small| small as f64)
    }
}

/// The label that has the value `true` for spans that are no requests: they have a parent, and are
/// neither server nor consumer spans.
pub const NESTED: &str = "span_nested";
/// The label of an instance's name.
pub const INSTANCE: &str = "instance";
/// The label that names the other end of a call, as far as the span's attributes tell: a database,
/// a queue, a model or an address.
pub const PEER: &str = "peer";
/// The label that has the [name of a peer's kind](PeerKind::name). Addresses do not have it.
pub const PEER_KIND: &str = "peer_kind";

/// What is at one end of a call.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, TS)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "lowercase")]
pub enum PeerKind {
    Service,
    Database,
    Queue,
    Model,
    /// An address that is not known to belong to a service.
    Host,
}

impl PeerKind {
    pub fn name(self) -> &'static str {
        match self {
            PeerKind::Service => "service",
            PeerKind::Database => "database",
            PeerKind::Queue => "queue",
            PeerKind::Model => "model",
            PeerKind::Host => "",
        }
    }

    pub fn from_name(name: &str) -> Self {
        use PeerKind::{Database, Host, Model, Queue, Service};
        [Service, Database, Queue, Model]
            .into_iter()
            .find(|kind| kind.name() == name)
            .unwrap_or(Host)
    }
}

const SPANS: u8 = 0;
const INSTANCES: u8 = 1;
const SUM: u8 = 2;
const DEPENDENCIES: u8 = 3;
const INBOUND: u8 = 4;
const OTLP: u8 = 5;
const SERVICES: u8 = 6;
const PEERS: u8 = 7;

impl Family {
    pub const MAX_NAME_BYTES: usize = 64;
    /// All families that are counted from spans and have metric names, except the attribute sums,
    /// whose names tenants choose.
    pub const BUILT_IN: [Family; 7] = [
        Family::Spans,
        Family::Instances,
        Family::Dependencies,
        Family::Inbound,
        Family::Model(ModelTime::Call),
        Family::Model(ModelTime::FirstToken),
        Family::Model(ModelTime::OutputToken),
    ];

    /// The families whose labels come and go in any number, as pods and their addresses do. Their
    /// groups do not count towards a tenant's daily limit. Each edge limits how many it has at one
    /// time.
    pub const VOLATILE: [Family; 4] =
        [Family::Instances, Family::Dependencies, Family::Inbound, Family::Otlp];

    /// Returns the family of the attribute sum with this name. `None` unless the name consists of
    /// `a-z`, `0-9` and `_`, and gives a metric name that no family of release 0.1.0 has.
    pub fn sum(name: &str) -> Option<Self> {
        let is_word = name
            .bytes()
            .all(|byte| byte.is_ascii_lowercase() || byte.is_ascii_digit() || byte == b'_');
        let is_taken = Self::BUILT_IN.iter().any(|family| match family {
            Family::Model(_) => family.key() == name,
            _ => matches!(name.strip_prefix(family.infix()), Some("calls" | "seen_spans")),
        });
        if !is_word || !(1..=Self::MAX_NAME_BYTES).contains(&name.len()) || is_taken {
            return None;
        }
        Some(Family::Sum(name.into()))
    }

    /// The metrics of this family that appear in lists of metric names.
    pub fn metrics(&self) -> &'static [Metric] {
        match self {
            Family::Spans
            | Family::Instances
            | Family::Dependencies
            | Family::Model(ModelTime::Call) => {
                &[Metric::Calls, Metric::Count, Metric::Sum, Metric::Buckets]
            }
            Family::Model(_) => &[Metric::Count, Metric::Sum, Metric::Buckets],
            Family::Inbound => &[Metric::Calls],
            Family::Sum(_) => &[Metric::Total],
            Family::Otlp | Family::Services | Family::Peers => &[],
        }
    }

    /// The metrics that lists of names do not show, and that a broad pattern such as `.+` leaves out.
    pub fn unlisted_metrics(&self) -> &'static [Metric] {
        if self.is_aggregate() {
            &[]
        } else if self.has_histogram() {
            &[Metric::Seen, Metric::Native]
        } else {
            &[Metric::Seen]
        }
    }

    pub fn has_histogram(&self) -> bool {
        !matches!(self, Family::Sum(_) | Family::Inbound | Family::Otlp)
    }

    pub fn has_kind_and_status(&self) -> bool {
        self.has_histogram() && !matches!(self, Family::Model(_))
    }

    pub fn has_span_name(&self) -> bool {
        matches!(self, Family::Spans | Family::Dependencies)
    }

    pub fn is_volatile(&self) -> bool {
        Self::VOLATILE.contains(self)
    }

    /// Returns the part of this family's metric names that follows the prefix of all families.
    pub(crate) fn infix(&self) -> &'static str {
        match self {
            Family::Spans | Family::Sum(_) | Family::Otlp | Family::Services => "",
            Family::Instances => "instance_",
            Family::Dependencies | Family::Peers => "dependency_",
            Family::Inbound => "inbound_",
            Family::Model(ModelTime::Call) => "model_",
            Family::Model(ModelTime::FirstToken) => "model_first_token_",
            Family::Model(ModelTime::OutputToken) => "model_output_token_",
        }
    }

    /// The value of [`Field::Family`](crate::Field::Family), by which groups are indexed.
    pub fn key(&self) -> &str {
        match self {
            Family::Spans => "",
            // No sum has these names, because of their capital letters.
            Family::Instances => "Instances",
            Family::Dependencies => "Dependencies",
            Family::Inbound => "Inbound",
            Family::Otlp => "Otlp",
            Family::Services => "Services",
            Family::Peers => "Peers",
            Family::Sum(name) => name,
            Family::Model(ModelTime::Call) => "__model_call",
            Family::Model(ModelTime::FirstToken) => "__model_first_token",
            Family::Model(ModelTime::OutputToken) => "__model_output_token",
        }
    }

    pub fn from_key(key: &str) -> Option<Self> {
        Self::BUILT_IN
            .into_iter()
            .chain([Family::Otlp, Family::Services, Family::Peers])
            .find(|family| family.key() == key)
            .or_else(|| Family::sum(key))
    }

    /// The family of an encoded group.
    pub fn from_encoded(group: &[u8]) -> Option<Self> {
        Family::decode(&mut Reader::new(group)).ok()
    }

    /// The first byte of the family's encoded groups. All sums and model times have the same one.
    pub fn tag(&self) -> u8 {
        match self {
            Family::Spans => SPANS,
            Family::Instances => INSTANCES,
            Family::Dependencies => DEPENDENCIES,
            Family::Inbound => INBOUND,
            Family::Sum(_) | Family::Model(_) => SUM,
            Family::Otlp => OTLP,
            Family::Services => SERVICES,
            Family::Peers => PEERS,
        }
    }

    pub(crate) fn encode(&self, w: &mut Writer) {
        w.u8(self.tag());
        if self.tag() == SUM {
            w.str(self.key());
        }
    }

    pub fn decode(r: &mut Reader<'_>) -> Result<Self, DecodeError> {
        match r.u8()? {
            SPANS => Ok(Family::Spans),
            INSTANCES => Ok(Family::Instances),
            DEPENDENCIES => Ok(Family::Dependencies),
            INBOUND => Ok(Family::Inbound),
            OTLP => Ok(Family::Otlp),
            SERVICES => Ok(Family::Services),
            PEERS => Ok(Family::Peers),
            SUM => Family::from_key(r.str()?)
                .filter(|family| family.tag() == SUM)
                .ok_or(DecodeError::Bad("the name of a sum")),
            _ => Err(DecodeError::Bad("metric family")),
        }
    }
}
