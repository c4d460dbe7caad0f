//! The dictionary: the labels of each group and series, by the ids that are in the keys of other
//! families.

use std::sync::Arc;

use tributary_model::codec::{DecodeError, Reader};
use tributary_model::{Group, GroupId, Labels, SeriesId, Tenant};

use super::{Damaged, KeyReader, KeyWriter};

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

/// Tag 2 is retired. It was used for layouts, which are in the family `commit` now.
const GROUP: u8 = 1;
const SERIES: u8 = 3;

const DEFINITION_V1: u8 = 1;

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

    /// The key of its row.
    pub(crate) fn key(self, tenant: &Tenant) -> Vec<u8> {
        self.kind(tenant).u128(self.id()).done()
    }

    /// The common prefix of all rows of the same kind.
    pub(crate) fn kind(self, tenant: &Tenant) -> KeyWriter {
        let kind = if matches!(self, SeriesRef::Group(_)) { GROUP } else { SERIES };
        KeyWriter::tenant(tenant).u8(kind)
    }

    pub(crate) fn of_key(key: &[u8]) -> Option<Self> {
        let (_, mut r) = KeyReader::tenant(key)?;
        match (r.u8()?, r.u128()?) {
            (GROUP, id) => Some(SeriesRef::Group(GroupId(id))),
            (SERIES, id) => Some(SeriesRef::Series(SeriesId(id))),
            _ => None,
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

    pub(crate) fn of_tenant(tenant: &Tenant) -> KeyWriter {
        KeyWriter::tenant(tenant)
    }

    /// Decodes a group or series without the row's version and checksum.
    pub(crate) fn read(series_ref: SeriesRef, r: &mut Reader<'_>) -> Result<Self, DecodeError> {
        Ok(match series_ref {
            SeriesRef::Group(id) => Definition::Group(id, Group::decode(r)?.into()),
            SeriesRef::Series(id) => Definition::Series(id, Labels::decode(r)?),
        })
    }

    /// Makes a row's value from an encoded group or series.
    pub(crate) fn value(encoded: &[u8]) -> Vec<u8> {
        super::seal(DEFINITION_V1, |w| w.raw(encoded))
    }

    pub(crate) fn decode(key: &[u8], value: &[u8]) -> Result<(Tenant, Self), Damaged> {
        let bad_key = DecodeError::Bad("dictionary key");
        let (tenant, _) = KeyReader::tenant(key).ok_or(bad_key)?;
        let series_ref = SeriesRef::of_key(key).ok_or(bad_key)?;
        let definition = super::open(DEFINITION_V1, value, |r| Definition::read(series_ref, r))?;
        Ok((tenant, definition))
    }
}

#[cfg(test)]
mod tests {
    use tributary_model::codec::Writer;
    use tributary_model::{SpanKind, StatusCode};

    use super::*;

    #[test]
    fn the_bytes_are_pinned() {
        let tenant = Tenant::new("shop").expect("valid");
        let group = Group {
            service: "cart".into(),
            span_name: "GET /".into(),
            kind: SpanKind::Server,
            status: StatusCode::Error,
            dimensions: Labels::from_pairs([("route", "/")]),
            external: Labels::from_pairs([("region", "eu")]),
            ..Group::default()
        };
        let labels = Labels::from_pairs([("__name__", "up")]);
        let mut of_group = Writer::new();
        let mut of_series = Writer::new();
        group.encode(&mut of_group);
        labels.encode(&mut of_series);
        // The ids are arbitrary here: other tests pin how they are computed.
        let definitions = [
            (
                SeriesRef::Group(GroupId(0x0102)),
                Definition::Group(GroupId(0x0102), group.into()),
                of_group,
            ),
            (
                SeriesRef::Series(SeriesId(0x0506)),
                Definition::Series(SeriesId(0x0506), labels),
                of_series,
            ),
        ];
        let hex =
            |bytes: Vec<u8>| -> String { bytes.iter().map(|byte| format!("{byte:02x}")).collect() };
        let rows = definitions.map(|(series_ref, definition, encoded)| {
            let key = series_ref.key(&tenant);
            let value = Definition::value(&encoded.into_bytes());
            assert_eq!(Definition::decode(&key, &value), Ok((tenant.clone(), definition)));
            [key, value].map(hex)
        });
        assert_eq!(rows, PINNED);
    }

    const PINNED: [[&str; 2]; 2] = [
        [
            "73686f70000100000000000000000000000000000102",
            "0100046361727405474554202f02020105726f757465012f0106726567696f6e026575f154099f",
        ],
        ["73686f70000300000000000000000000000000000506", "0101085f5f6e616d655f5f0275703de52b26"],
    ];
}
