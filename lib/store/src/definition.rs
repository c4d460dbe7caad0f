//! Groups and stored series as the store names them: by their ids, or with their labels.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use tributary_model::codec::{DecodeError, Reader};
use tributary_model::{Group, GroupId, Labels, SeriesId};

use crate::delete::TimeRange;

/// The id of a group or a stored series.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) enum SeriesRef {
    Group(GroupId),
    Series(SeriesId),
}

/// A group or a stored series, with its id and its labels.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Definition {
    Group(GroupId, Arc<Group>),
    Series(SeriesId, Labels),
}

/// Groups that a search has found, still encoded. A query of many groups reads their fields in
/// place, which is several times as quick as decoding them.
#[derive(Debug, Default)]
pub struct EncodedGroups {
    /// Each id with the range of its encoded group in `bytes`.
    groups: Vec<(GroupId, Range<usize>)>,
    bytes: Vec<u8>,
    /// The lifetime of each group.
    lifetimes: Vec<TimeRange>,
}

/// The id of a group or series that a search has found, and the days on which it has data.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Sighting {
    pub(crate) id: u128,
    /// A range of whole days that covers every searched day on which the group or series has data.
    pub(crate) lifetime: TimeRange,
}

impl Sighting {
    pub(crate) fn extend(&mut self, other: TimeRange) {
        self.lifetime.from = self.lifetime.from.min(other.from);
        self.lifetime.to = self.lifetime.to.max(other.to);
    }
}

impl EncodedGroups {
    /// The groups, in the order of their ids.
    pub fn iter(&self) -> impl Iterator<Item = (GroupId, &[u8])> {
        self.groups.iter().map(|(id, range)| (*id, &self.bytes[range.clone()]))
    }

    /// The **lifetime** of each group, in the order of [`iter`](Self::iter): a range of whole days
    /// that covers all of the group's windows in the range of the search.
    pub fn lifetimes(&self) -> &[TimeRange] {
        &self.lifetimes
    }

    pub(crate) fn push(&mut self, id: GroupId, encoded: &[u8]) {
        let start = self.bytes.len();
        self.bytes.extend_from_slice(encoded);
        self.groups.push((id, start..self.bytes.len()));
    }

    /// Sorts the groups by id, and takes their lifetimes from `sightings`, which must have one for
    /// each group. Call it after the last [`push`](Self::push).
    pub(crate) fn finish(&mut self, mut sightings: Vec<Sighting>) {
        self.groups.sort_by_key(|(id, _)| *id);
        sightings.sort_by_key(|sighting| sighting.id);
        let mut sightings = sightings.into_iter();
        for (id, _) in &self.groups {
            let sighting = sightings.find(|sighting| sighting.id == id.0);
            self.lifetimes.push(sighting.expect("the search has seen the group").lifetime);
        }
    }

    pub(crate) fn decode(&self) -> Result<BTreeMap<GroupId, Arc<Group>>, DecodeError> {
        self.iter()
            .map(|(id, encoded)| Ok((id, Group::decode(&mut Reader::new(encoded))?.into())))
            .collect()
    }
}

impl SeriesRef {
    pub(crate) fn id(self) -> u128 {
        match self {
            SeriesRef::Group(id) => id.0,
            SeriesRef::Series(id) => id.0,
        }
    }

    pub(crate) fn shard(self, shards: u16) -> u16 {
        match self {
            SeriesRef::Group(id) => id.shard(shards),
            SeriesRef::Series(id) => id.shard(shards),
        }
    }
}

impl Definition {
    pub(crate) fn id(&self) -> u128 {
        match self {
            Definition::Group(id, _) => id.0,
            Definition::Series(id, _) => id.0,
        }
    }

    /// Decodes the labels of a group or series.
    pub(crate) fn read(series_ref: SeriesRef, r: &mut Reader<'_>) -> Result<Self, DecodeError> {
        Ok(match series_ref {
            SeriesRef::Group(id) => Definition::Group(id, Group::decode(r)?.into()),
            SeriesRef::Series(id) => Definition::Series(id, Labels::decode(r)?),
        })
    }
}
