//! A group: one label set of a metric family. In the family of spans, it has all spans of a tenant
//! with the same service, name, kind, status, dimensions and external labels.
//!
//! A group's id consists of hashes over a canonical encoding, so every edge computes the same id,
//! and from it the same shard. The encoding is versioned and pinned by test vectors: if it changed,
//! each counter would continue as two series.
//!
//! ```text
//! family (8 bits) │ hash of the service (24) │ placement (16) │ hash of the group (80)
//! ```
//!
//! Keys are sorted by id, so in each shard the groups of a family lie side by side, and among them
//! those of a service. The placement chooses the shard. A service's label sets have one of four
//! placements, and its aggregates the first of these (decision 0079).

use std::fmt;
use std::ops::RangeInclusive;

use crate::codec::{DecodeError, Reader, Writer};
use crate::id_hasher::IdHasher;
use crate::labels::Labels;
use crate::spans::family::Family;
use crate::spans::field::Field;
use crate::tenant::Tenant;

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct GroupId(pub u128);

/// The fields that identify a group within its tenant. `Naming` decides which labels they become.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Group {
    pub family: Family,
    pub service: String,
    /// The span name. It is empty except in the families of spans and of dependencies.
    pub span_name: String,
    /// The span kind. Only [some families](Family::has_kind_and_status) have a kind and a status.
    pub kind: SpanKind,
    pub status: StatusCode,
    /// The family's further labels, by attribute name. Attributes that neither the span nor its
    /// resource has are absent.
    pub dimensions: Labels,
    /// The edge's own labels, such as its region.
    pub external: Labels,
}

/// The fields of an encoded [`Group`] that come before its labels.
pub(crate) struct GroupHead<'a> {
    pub(crate) family: Family,
    pub(crate) service: &'a str,
    pub(crate) span_name: &'a str,
    pub(crate) kind: SpanKind,
    pub(crate) status: StatusCode,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
#[repr(u8)]
pub enum SpanKind {
    #[default]
    Unspecified = 0,
    Internal = 1,
    Server = 2,
    Client = 3,
    Producer = 4,
    Consumer = 5,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
#[repr(u8)]
pub enum StatusCode {
    #[default]
    Unset = 0,
    Ok = 1,
    Error = 2,
}

/// The version of the group encoding: the first byte that is hashed.
const GROUP_V1: u8 = 4;
/// The number of bits of a group id below its highest 8, which hold the metric family.
const BELOW_FAMILY: u32 = 120;
/// The number of bits of a group id below the 24 that hold the hash of the service.
const BELOW_SERVICE: u32 = 96;
/// The number of bits of a group id below its placement, the 16 bits that choose the shard.
const BELOW_PLACEMENT: u32 = 80;
/// The number of bits of a group id below the two highest bits of its placement. Of the placement,
/// only these two differ between the label sets of a service, which therefore lie in at most four
/// shards.
const BELOW_SPREAD: u32 = 94;

impl Group {
    pub fn id(&self, tenant: &Tenant) -> GroupId {
        let mut w = Writer::new();
        self.encode(&mut w);
        GroupId::from_encoded(&mut GroupId::hasher(tenant), &w.into_bytes())
    }

    /// All fields of the group with their values.
    pub fn fields(&self) -> impl Iterator<Item = (Field<'_>, &str)> {
        let has_status = self.family.has_kind_and_status();
        let own = [
            (self.family != Family::Spans).then_some((Field::Family, self.family.key())),
            Some((Field::Service, self.service.as_str())),
            self.family.has_span_name().then_some((Field::SpanName, &self.span_name)),
            has_status.then_some((Field::Kind, self.kind.name())),
            has_status.then_some((Field::Status, self.status.name())),
        ];
        let field = if self.family == Family::Otlp { Field::Label } else { Field::Dimension };
        let dimensions = self.dimensions.iter().map(move |(name, value)| (field(name), value));
        let external = self.external.iter().map(|(name, value)| (Field::External(name), value));
        own.into_iter().flatten().chain(dimensions).chain(external)
    }

    pub fn encode(&self, w: &mut Writer) {
        self.family.encode(w);
        w.str(&self.service);
        if self.family.has_span_name() {
            w.str(&self.span_name);
        }
        if self.family.has_kind_and_status() {
            w.u8(self.kind as u8);
            w.u8(self.status as u8);
        }
        self.dimensions.encode(w);
        self.external.encode(w);
    }

    pub fn decode(r: &mut Reader<'_>) -> Result<Self, DecodeError> {
        let GroupHead { family, service, span_name, kind, status } = Self::read_head(r)?;
        Ok(Group {
            family,
            service: service.into(),
            span_name: span_name.into(),
            kind,
            status,
            dimensions: Labels::decode(r)?,
            external: Labels::decode(r)?,
        })
    }

    pub(crate) fn read_head<'a>(r: &mut Reader<'a>) -> Result<GroupHead<'a>, DecodeError> {
        let family = Family::decode(r)?;
        let service = r.str()?;
        let span_name = if family.has_span_name() { r.str()? } else { "" };
        let (kind, status) = if family.has_kind_and_status() {
            (SpanKind::decode(r)?, StatusCode::decode(r)?)
        } else {
            Default::default()
        };
        Ok(GroupHead { family, service, span_name, kind, status })
    }

    /// Passes the [fields](Self::fields) of an encoded group that have a value to `take`, without
    /// allocating. The family is returned instead.
    pub fn read_fields<'a>(
        encoded: &'a [u8],
        mut take: impl FnMut(Field<'a>, &'a str),
    ) -> Result<Family, DecodeError> {
        let r = &mut Reader::new(encoded);
        let GroupHead { family, service, span_name, kind, status } = Self::read_head(r)?;
        for (field, value) in [(Field::Service, service), (Field::SpanName, span_name)] {
            if !value.is_empty() {
                take(field, value);
            }
        }
        if family.has_kind_and_status() {
            take(Field::Kind, kind.name());
            take(Field::Status, status.name());
        }
        let dimension_field = if family == Family::Otlp { Field::Label } else { Field::Dimension };
        Labels::read(r, |name, value| take(dimension_field(name), value))?;
        Labels::read(r, |name, value| take(Field::External(name), value))?;
        Ok(family)
    }

    /// Skips an encoded group, with the checks of `decode`.
    pub(crate) fn skip(r: &mut Reader<'_>) -> Result<(), DecodeError> {
        Self::read_head(r)?;
        Labels::read(r, |_, _| ())?;
        Labels::read(r, |_, _| ())
    }
}

impl GroupId {
    pub(crate) fn hasher(tenant: &Tenant) -> IdHasher {
        IdHasher::new(GROUP_V1, tenant)
    }

    /// The id of an encoded group, which must be valid.
    #[inline]
    pub(crate) fn from_encoded(hasher: &mut IdHasher, group: &[u8]) -> Self {
        let mut r = Reader::new(group);
        let family = Family::decode(&mut r).unwrap_or_default();
        let service_hash = hasher.hash(r.bytes().unwrap_or_default());
        let group_hash = hasher.hash(group);
        let placed_by = match family {
            Family::Services | Family::Peers => service_hash,
            // These have no service.
            Family::Otlp => group_hash,
            _ => service_hash ^ bits(group_hash, BELOW_SPREAD, BELOW_SERVICE),
        };
        GroupId(
            u128::from(family.tag()) << BELOW_FAMILY
                | bits(service_hash, BELOW_SERVICE, BELOW_FAMILY)
                | bits(placed_by, BELOW_PLACEMENT, BELOW_SERVICE)
                | bits(group_hash, 0, BELOW_PLACEMENT),
        )
    }

    /// The range that has the ids of a family's groups, or only those of one service. It may have
    /// others too: all sums share one range, and rarely two services do.
    pub fn range_of(
        tenant: &Tenant,
        family: &Family,
        service: Option<&str>,
    ) -> RangeInclusive<Self> {
        let mut first = u128::from(family.tag()) << BELOW_FAMILY;
        let mut free_bits = BELOW_FAMILY;
        if let Some(service) = service {
            let service_hash = GroupId::hasher(tenant).hash(service.as_bytes());
            first |= bits(service_hash, BELOW_SERVICE, BELOW_FAMILY);
            free_bits = BELOW_SERVICE;
        }
        GroupId(first)..=GroupId(first | bits(u128::MAX, 0, free_bits))
    }

    /// The shards in which a service may have groups of spans. Some may be the same.
    pub fn shards_of(tenant: &Tenant, service: &str, shards: u16) -> [u16; 4] {
        let service_hash = GroupId::hasher(tenant).hash(service.as_bytes());
        [0, 1, 2, 3].map(|spread| GroupId(service_hash ^ spread << BELOW_SPREAD).shard(shards))
    }

    pub fn is_aggregate(self) -> bool {
        let tag = (self.0 >> BELOW_FAMILY) as u8;
        tag == Family::Services.tag() || tag == Family::Peers.tag()
    }

    /// Whether this id belongs to a group of `family`. All sums count as one family.
    pub fn is_in_family(self, family: &Family) -> bool {
        self.0 >> BELOW_FAMILY == u128::from(family.tag())
    }

    pub fn shard(self, shards: u16) -> u16 {
        let placement = bits(self.0, BELOW_PLACEMENT, BELOW_SERVICE);
        shard_of(placement << (u128::BITS - BELOW_SERVICE), shards)
    }
}

/// Keeps the bits `lowest..end` of a number, and clears all others.
fn bits(number: u128, lowest: u32, end: u32) -> u128 {
    number & ((1 << end) - (1 << lowest))
}

/// The shard of a hash: the hash space is divided into `shards` ranges of equal size.
pub(crate) fn shard_of(hash: u128, shards: u16) -> u16 {
    let top = hash >> 64;
    ((top * u128::from(shards)) >> 64) as u16
}

impl SpanKind {
    #[inline]
    pub fn from_number(number: i32) -> Option<Self> {
        use SpanKind::{Client, Consumer, Internal, Producer, Server, Unspecified};
        [Unspecified, Internal, Server, Client, Producer, Consumer]
            .into_iter()
            .find(|kind| *kind as i32 == number)
    }

    fn decode(r: &mut Reader<'_>) -> Result<Self, DecodeError> {
        SpanKind::from_number(r.u8()?.into()).ok_or(DecodeError::Bad("span kind"))
    }

    pub fn name(self) -> &'static str {
        match self {
            SpanKind::Unspecified => "SPAN_KIND_UNSPECIFIED",
            SpanKind::Internal => "SPAN_KIND_INTERNAL",
            SpanKind::Server => "SPAN_KIND_SERVER",
            SpanKind::Client => "SPAN_KIND_CLIENT",
            SpanKind::Producer => "SPAN_KIND_PRODUCER",
            SpanKind::Consumer => "SPAN_KIND_CONSUMER",
        }
    }
}

impl StatusCode {
    #[inline]
    pub fn from_number(number: i32) -> Option<Self> {
        use StatusCode::{Error, Ok, Unset};
        [Unset, Ok, Error].into_iter().find(|status| *status as i32 == number)
    }

    fn decode(r: &mut Reader<'_>) -> Result<Self, DecodeError> {
        StatusCode::from_number(r.u8()?.into()).ok_or(DecodeError::Bad("status"))
    }

    pub fn name(self) -> &'static str {
        match self {
            StatusCode::Unset => "STATUS_CODE_UNSET",
            StatusCode::Ok => "STATUS_CODE_OK",
            StatusCode::Error => "STATUS_CODE_ERROR",
        }
    }
}

impl fmt::Display for GroupId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:032x}", self.0)
    }
}

impl fmt::Debug for GroupId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    fn checkout() -> Group {
        Group {
            family: Family::Spans,
            service: "checkout".into(),
            span_name: "POST /pay".into(),
            kind: SpanKind::Server,
            status: StatusCode::Error,
            dimensions: Labels::from_pairs([("http.route", "/pay")]),
            external: Labels::from_pairs([("region", "eu-1")]),
        }
    }

    #[test]
    fn ids_are_pinned() {
        let shop = Tenant::new("shop").expect("valid");
        let ids = [
            checkout().id(&Tenant::default()),
            checkout().id(&shop),
            Group { status: StatusCode::Ok, ..checkout() }.id(&shop),
            Group { external: Labels::default(), ..checkout() }.id(&shop),
        ];
        assert_eq!(ids.map(|id| id.to_string()), PINNED);
        assert_eq!(ids.map(|id| id.shard(16)), PINNED_SHARDS);
    }

    /// The label sets of 200 services with 50 operations each, in both families, and their
    /// aggregates.
    fn company() -> Vec<Group> {
        let mut groups = Vec::new();
        for family in [Family::Spans, Family::Dependencies] {
            for (service, operation) in (0..10_000).map(|number| (number / 50, number % 50)) {
                let group = Group {
                    family: family.clone(),
                    service: service.to_string(),
                    span_name: operation.to_string(),
                    external: Labels::from_pairs([("region", (operation % 3).to_string())]),
                    ..checkout()
                };
                groups.extend(group.aggregate());
                groups.push(group);
            }
        }
        groups
    }

    #[test]
    fn groups_of_a_family_and_service_lie_side_by_side() {
        let tenant = Tenant::default();
        let mut groups = company();
        groups.sort_by_cached_key(|group| group.id(&tenant));
        assert_eq!(groups.chunk_by(|a, b| a.family == b.family).count(), 4);
        let services = groups.chunk_by(|a, b| (&a.family, &a.service) == (&b.family, &b.service));
        assert_eq!(services.count(), 4 * 200);
        for group in &groups {
            let is_among = |service| {
                GroupId::range_of(&tenant, &group.family, service).contains(&group.id(&tenant))
            };
            assert_eq!(
                group.id(&tenant).is_in_family(&Family::Spans),
                group.family == Family::Spans
            );
            assert!(is_among(None) && is_among(Some(&group.service)) && !is_among(Some("other")));
        }
    }

    #[test]
    fn a_service_has_its_aggregates_in_one_shard_and_its_label_sets_in_four() {
        let tenant = Tenant::default();
        let groups = company();
        let shards = |is_wanted: &dyn Fn(&Group) -> bool| {
            let wanted = groups.iter().filter(|group| is_wanted(group));
            wanted.map(|group| group.id(&tenant).shard(16)).collect::<BTreeSet<_>>().len()
        };
        assert_eq!(shards(&|group| group.service == "7" && group.family.is_aggregate()), 1);
        assert_eq!(shards(&|group| group.service == "7" && !group.family.is_aggregate()), 4);
        assert_eq!(shards(&|group| group.family.is_aggregate()), 16);
        for (group, count) in groups.iter().zip((1..100).cycle()) {
            let possible = GroupId::shards_of(&tenant, &group.service, count);
            assert!(possible.contains(&group.id(&tenant).shard(count)), "{group:?}");
        }
    }

    #[test]
    fn counters_of_otlp_metrics_lie_in_all_shards() {
        let counter = |number: u32| Group {
            family: Family::Otlp,
            dimensions: Labels::from_pairs([("number", number.to_string())]),
            ..Group::default()
        };
        let shards: BTreeSet<_> =
            (0..1000).map(|number| counter(number).id(&Tenant::default()).shard(16)).collect();
        assert_eq!(shards.len(), 16);
    }

    #[test]
    fn encoding_round_trips() {
        let instance = Group { family: Family::Instances, span_name: String::new(), ..checkout() };
        let sum = Group {
            family: Family::Sum("tokens".into()),
            service: "chat".into(),
            ..Group::default()
        };
        for group in [checkout(), instance, sum] {
            let mut w = Writer::new();
            group.encode(&mut w);
            let bytes = w.into_bytes();
            let mut r = Reader::new(&bytes);
            assert_eq!(Group::decode(&mut r), Ok(group));
            assert!(r.is_empty());
        }
    }

    #[test]
    fn shards_have_equal_ranges_of_placements() {
        assert_eq!(GroupId(0).shard(16), 0);
        assert_eq!(GroupId(u128::MAX).shard(16), 15);
        assert_eq!(GroupId(1 << 124).shard(16), 0);
        assert_eq!(GroupId(1 << 92).shard(16), 1);
    }

    const PINNED: [&str; 4] = [
        "0017e26985dda83485731d23fd33e4d3",
        "00df9f86682cbf972a50bbeaeb62d2ec",
        "00df9f86a82c8eb3d77ed983c058021e",
        "00df9f86a82caa1f0d2ea0a2ffc652c1",
    ];
    const PINNED_SHARDS: [u16; 4] = [8, 6, 10, 10];
}
