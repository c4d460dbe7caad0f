//! The journal's files as bytes: their records, and ways to damage them.

use std::collections::BTreeMap;

use bytes::Bytes;
use rand::Rng;
use tributary_proto::ProducerId;

/// The files that an edge left, by path.
pub(crate) type Folder = BTreeMap<String, Bytes>;

pub(crate) const DIR: &str = "edge/journal";
const HEADER_BYTES: usize = 24;
const HEAD_BYTES: usize = 24;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    Boot,
    Request,
    Closed,
    Definitions,
    Samples,
    Checkpoint,
    Flush,
}

#[derive(Clone, Debug)]
pub(crate) struct StoredRecord {
    pub(crate) path: String,
    pub(crate) index: u64,
    pub(crate) kind: Kind,
    /// When the request arrived, if the record is one.
    pub(crate) arrival_ns: Option<u64>,
    /// The record's content. Samples are recognized by a label in it.
    pub(crate) payload: Bytes,
    at: usize,
    end: usize,
}

pub(crate) fn records(folder: &Folder) -> Vec<StoredRecord> {
    let mut found = Vec::new();
    for (path, bytes) in folder.iter().filter(|(path, _)| path.starts_with(DIR)) {
        let mut at = HEADER_BYTES;
        while at + HEAD_BYTES <= bytes.len() {
            let number = |from: usize, len: usize| {
                let bytes = bytes[at + from..at + from + len].iter().rev();
                bytes.fold(0u64, |number, byte| number << 8 | u64::from(*byte))
            };
            let end = at + HEAD_BYTES + number(4, 4) as usize;
            let payload = bytes.slice(at + HEAD_BYTES..end);
            found.push(read(path, number(8, 8), payload, at, end));
            at = end;
        }
    }
    found
}

fn read(path: &str, index: u64, payload: Bytes, at: usize, end: usize) -> StoredRecord {
    let kind = match payload[1] {
        1 => Kind::Boot,
        2 => Kind::Request,
        5 => Kind::Closed,
        6 => Kind::Definitions,
        7 => Kind::Samples,
        8 => Kind::Checkpoint,
        11 => Kind::Flush,
        other => panic!("record kind {other}"),
    };
    let arrival_ns = (kind == Kind::Request).then(|| {
        let tenant = 2 + ProducerId::BYTES;
        let mut rest = &payload[tenant + 1 + usize::from(payload[tenant]) + 16..];
        varint(&mut rest);
        varint(&mut rest)
    });
    StoredRecord { path: path.to_owned(), index, kind, arrival_ns, payload, at, end }
}

fn varint(bytes: &mut &[u8]) -> u64 {
    let mut number = 0;
    for shift in (0..).step_by(7) {
        let byte = bytes[0];
        *bytes = &bytes[1..];
        number |= u64::from(byte & 0x7f) << shift;
        if byte < 0x80 {
            break;
        }
    }
    number
}

#[derive(Clone, Copy, Debug)]
pub(crate) enum Damage {
    /// Flips one bit of the payload.
    Flip,
    /// Flips one bit of the length.
    Length,
    /// Overwrites the whole record with zeros.
    Zeros,
}

impl StoredRecord {
    pub(crate) fn damage(&self, folder: &mut Folder, how: Damage, rng: &mut impl Rng) {
        let mut bytes = folder[&self.path].to_vec();
        match how {
            Damage::Flip => {
                bytes[rng.gen_range(self.at + HEAD_BYTES..self.end)] ^= 1 << rng.gen_range(0..8);
            }
            Damage::Length => bytes[self.at + 4] ^= 1 << rng.gen_range(0..6),
            Damage::Zeros => bytes[self.at..self.end].fill(0),
        }
        folder.insert(self.path.clone(), bytes.into());
    }
}
