//! Deletes: the request, which names data by label matchers, and the command, which names it by id.

use std::fmt;

use thiserror::Error;
use tributary_model::codec::{DecodeError, Reader, Writer};
use tributary_model::{GroupId, Naming, SeriesId, Tenant};
use tributary_proto::ProposeError;
use tributary_selection::Matcher;
use tributary_time::Timestamp;

use crate::family::read_time;

/// The id of a delete, chosen by the client. It makes the delete idempotent: a repeated request
/// with the same id deletes nothing more.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct DeleteId(pub u128);

impl DeleteId {
    /// The marker in the highest 64 bits of an id that makes its delete erase, which means that it
    /// also takes its spans out of the counters. Other ids are random, or hashes.
    const ERASES: u128 = (u64::MAX as u128) << 64;

    /// Makes the id of a delete that **erases**, which means that it also takes its spans out of
    /// the counters. The range of such a delete must begin before all data. Release 0.1.0 would
    /// apply it as any other delete, so it needs format level 2.
    pub fn erasing(random: u64) -> Self {
        DeleteId(Self::ERASES | u128::from(random))
    }

    pub fn erases(self) -> bool {
        self.0 & Self::ERASES == Self::ERASES
    }
}

/// A range of event time: `from` is excluded and `to` included, as windows are named by their end.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TimeRange {
    pub from: Timestamp,
    pub to: Timestamp,
}

/// A request to delete data: see [`StoreHandle::delete`](crate::StoreHandle::delete).
#[derive(Clone, Debug)]
pub struct DeleteRequest {
    pub id: DeleteId,
    pub tenant: Tenant,
    /// Matchers for groups. They are compared with the labels that `naming` gives a group. It is
    /// deleted as a whole if any of its metric names matches. `None`: no group is deleted.
    pub groups: Option<Vec<Matcher>>,
    pub naming: Naming,
    /// Matchers for stored series.
    pub series: Vec<Matcher>,
    /// The time range to delete. It is compared with the ends of windows and the timestamps of
    /// samples.
    pub range: TimeRange,
}

impl DeleteRequest {
    /// Encodes the request for the shards of another node.
    pub fn encode(&self) -> Vec<u8> {
        let mut w = Writer::new();
        w.fixed(self.id.0.to_le_bytes());
        w.str(self.tenant.as_str());
        w.u8(u8::from(self.groups.is_some()));
        for matchers in [self.groups.as_deref().unwrap_or_default(), &self.series] {
            w.varint(matchers.len() as u64);
            for matcher in matchers {
                matcher.encode(&mut w);
            }
        }
        self.naming.encode(&mut w);
        self.range.encode(&mut w);
        // No tenant has `job` before format level 2.
        if self.naming.has_job {
            w.u8(1);
        }
        w.into_bytes()
    }

    pub fn decode(bytes: &[u8]) -> Result<Self, DecodeError> {
        let r = &mut Reader::new(bytes);
        let id = DeleteId(u128::from_le_bytes(r.fixed()?));
        let tenant = Tenant::new(r.str()?).map_err(|_| DecodeError::Bad("tenant"))?;
        let has_groups = r.u8()? > 0;
        let mut matchers =
            || (0..r.varint()?).map(|_| Matcher::decode(r)).collect::<Result<Vec<_>, _>>();
        let groups = matchers()?;
        let series = matchers()?;
        let groups = has_groups.then_some(groups);
        let naming = Naming::decode(r)?;
        let range = TimeRange::decode(r)?;
        let naming = Naming { has_job: !r.is_empty() && r.u8()? > 0, ..naming };
        Ok(DeleteRequest { id, tenant, groups, naming, series, range })
    }
}

/// A delete as a shard's log holds it: the groups and series that matched when the shard handled
/// the request. It hides their data in the range that was applied before it, and none that is
/// applied later.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DeleteCommand {
    pub id: DeleteId,
    pub tenant: Tenant,
    /// The ids of the deleted groups, sorted.
    pub groups: Vec<GroupId>,
    /// The ids of the deleted stored series, sorted.
    pub series: Vec<SeriesId>,
    /// The services of those `groups` that are aggregates or members of one. In the range, queries
    /// do not read the aggregates of these services.
    pub services: Vec<String>,
    pub range: TimeRange,
}

/// Some shards did not confirm a delete; the others have applied it. Repeating the request with the
/// same id is safe: a shard that has applied it ignores it, whatever data came in since.
#[derive(Clone, Debug, Error)]
#[error(
    "{} of {shards} shards did not confirm the delete, ask again with the same id: {}",
    errors.len(),
    list(errors)
)]
pub struct PartlyDeleted {
    pub shards: usize,
    /// One error for each shard that did not confirm. The error names its shard.
    pub errors: Vec<ProposeError>,
}

fn list(errors: &[ProposeError]) -> String {
    errors.iter().map(ToString::to_string).collect::<Vec<_>>().join("; ")
}

impl TimeRange {
    pub const ALL: TimeRange = TimeRange { from: Timestamp::MIN, to: Timestamp::MAX };

    pub fn is_empty(self) -> bool {
        self.from >= self.to
    }

    /// The times that are in both ranges.
    #[must_use]
    pub fn intersection(self, other: TimeRange) -> TimeRange {
        TimeRange { from: self.from.max(other.from), to: self.to.min(other.to) }
    }

    /// Returns the part of `ranges` that overlaps this range. `ranges` must ascend, and not overlap
    /// each other.
    pub(crate) fn overlapping(self, ranges: &[TimeRange]) -> &[TimeRange] {
        let later = &ranges[ranges.partition_point(|range| range.to <= self.from)..];
        &later[..later.partition_point(|range| range.from < self.to)]
    }

    pub fn contains(self, time: Timestamp) -> bool {
        self.from < time && time <= self.to
    }

    fn encode(self, w: &mut Writer) {
        w.signed(self.from.as_ms());
        w.signed(self.to.as_ms());
    }

    fn decode(r: &mut Reader<'_>) -> Result<Self, DecodeError> {
        Ok(TimeRange { from: read_time(r)?, to: read_time(r)? })
    }
}

impl fmt::Display for DeleteId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:032x}", self.0)
    }
}

impl DeleteCommand {
    /// The number of groups and series that the delete names.
    pub(crate) fn series_refs(&self) -> usize {
        self.groups.len() + self.series.len()
    }

    /// The approximate size of the encoded command, in bytes.
    pub(crate) fn bytes(&self) -> usize {
        self.series_refs() * size_of::<u128>()
            + self.services.iter().map(String::len).sum::<usize>()
    }

    pub(crate) fn encode(&self, w: &mut Writer) {
        w.fixed(self.id.0.to_le_bytes());
        w.str(self.tenant.as_str());
        self.range.encode(w);
        w.varint(self.groups.len() as u64);
        for id in &self.groups {
            w.fixed(id.0.to_le_bytes());
        }
        w.varint(self.series.len() as u64);
        for id in &self.series {
            w.fixed(id.0.to_le_bytes());
        }
        w.varint(self.services.len() as u64);
        for service in &self.services {
            w.str(service);
        }
    }

    pub(crate) fn decode(r: &mut Reader<'_>) -> Result<Self, DecodeError> {
        let id = DeleteId(u128::from_le_bytes(r.fixed()?));
        let tenant = Tenant::new(r.str()?).map_err(|_| DecodeError::Bad("tenant"))?;
        let range = TimeRange::decode(r)?;
        let groups = ids(r)?.into_iter().map(GroupId).collect();
        let series = ids(r)?.into_iter().map(SeriesId).collect();
        let services =
            (0..r.varint()?).map(|_| r.str().map(str::to_owned)).collect::<Result<_, _>>()?;
        Ok(DeleteCommand { id, tenant, groups, series, services, range })
    }
}

pub(crate) fn ids(r: &mut Reader<'_>) -> Result<Vec<u128>, DecodeError> {
    (0..r.varint()?).map(|_| Ok(u128::from_le_bytes(r.fixed()?))).collect()
}
