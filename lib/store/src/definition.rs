//! Groups and stored series as the store names them: by their ids, or with their labels.

use std::sync::Arc;

use tributary_model::codec::{DecodeError, Reader};
use tributary_model::{Group, GroupId, Labels, SeriesId};

/// The id of a group or a stored series.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) enum SeriesRef {
    Group(GroupId),
    Series(SeriesId),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Definition {
    Group(GroupId, Arc<Group>),
    Series(SeriesId, Labels),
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
