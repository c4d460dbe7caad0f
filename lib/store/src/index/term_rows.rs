//! Term rows: each has a map from terms to numbers, followed by bitmaps.
//!
//! ```text
//! length │ FST: key → number … │ bitmap bitmap …
//! ```
//!
//! An even number is the ordinal of the only series with the term, times two. An odd number is the
//! position of a bitmap of ordinals, times two plus one.

use fst::map::{Map, MapBuilder};
use fst::{IntoStreamer, Streamer};
use roaring::RoaringBitmap;
use tributary_model::codec::DecodeError;

use super::directory::{Directory, Field};
use super::term::TermRange;
use super::{members, row, term};
use crate::family::Damaged;

/// The maximum number of terms in a row.
pub(super) const MAX_TERMS: usize = 1024;
/// The size in bytes at which a term row is full, and the next row begins.
const ROW_BYTES: usize = 16 << 10;

/// Builds a part from fields, which must be sorted by key.
pub(super) struct TermRowBuilder<'a> {
    /// The ids of all series, sorted, each with its encoded definition.
    members: &'a [(u128, &'a [u8])],
    directory: Directory,
    rows: Vec<Vec<u8>>,
    open: Option<OpenRow>,
}

impl<'a> TermRowBuilder<'a> {
    pub(super) fn new(members: &'a [(u128, &'a [u8])]) -> Self {
        TermRowBuilder { members, directory: Directory::default(), rows: Vec::new(), open: None }
    }

    /// Adds a field with its sorted values, each with the sorted ordinals of its series. All other
    /// series get the empty value. The time for that does not depend on their number, since there
    /// may be as many fields as series.
    pub(super) fn push_field(&mut self, field: &str, values: &[(&str, &[u32])]) {
        let mut having: Vec<_> =
            values.iter().flat_map(|(_, ordinals)| *ordinals).copied().collect();
        having.sort_unstable();
        let mut lacking = RoaringBitmap::new();
        let mut next = 0;
        for ordinal in having.into_iter().chain([self.members.len() as u32]) {
            if next < ordinal {
                lacking.insert_range(next..ordinal);
            }
            next = ordinal + 1;
        }
        if !lacking.is_empty() {
            self.push(field, "", Ordinals::from_bitmap(lacking));
        }
        for (value, ordinals) in values {
            self.push(field, value, Ordinals::from_sorted(ordinals));
        }
    }

    fn push(&mut self, field: &str, value: &str, ordinals: Ordinals) {
        if self.open.as_ref().is_some_and(OpenRow::is_full) {
            self.close();
        }
        let key = term::key(field, value.as_bytes());
        self.open
            .get_or_insert_with(|| {
                self.directory.firsts.push(&key);
                OpenRow { terms: 0, map: MapBuilder::memory(), bitmaps: Vec::new() }
            })
            .push(&key, ordinals);
        let fields = &mut self.directory.fields;
        let values = u32::from(!value.is_empty());
        match fields.last_mut() {
            Some(last) if last.name == field => last.values += values,
            _ => fields.push(Field { name: field.into(), values }),
        }
    }

    pub(super) fn finish(mut self) -> Vec<Vec<u8>> {
        self.close();
        self.directory.series = self.members.len() as u32;
        let mut rows = vec![self.directory.encode()];
        rows.append(&mut self.rows);
        rows.extend(members::encode(self.members, self.directory.member_rows().start));
        rows
    }

    fn close(&mut self) {
        if let Some(open) = self.open.take() {
            let map = open.map.into_inner().expect("written to memory");
            self.rows.push(row::seal(self.rows.len() as u32 + 1, |w| {
                w.bytes(&map);
                w.raw(&open.bitmaps);
            }));
        }
    }
}

struct OpenRow {
    terms: usize,
    map: MapBuilder<Vec<u8>>,
    bitmaps: Vec<u8>,
}

impl OpenRow {
    fn is_full(&self) -> bool {
        let bytes = self.map.bytes_written() as usize + self.bitmaps.len();
        self.terms == MAX_TERMS || bytes >= ROW_BYTES
    }

    fn push(&mut self, key: &[u8], ordinals: Ordinals) {
        let number = match ordinals {
            Ordinals::One(ordinal) => u64::from(ordinal) << 1,
            Ordinals::Many(mut bitmap) => {
                let position = self.bitmaps.len() as u64;
                bitmap.optimize();
                bitmap.serialize_into(&mut self.bitmaps).expect("written to memory");
                position << 1 | 1
            }
        };
        self.map.insert(key, number).expect("keys ascend, written to memory");
        self.terms += 1;
    }
}

/// A decoded term row whose checksum has been verified.
pub(crate) struct TermRow {
    pub(super) map: Map<Vec<u8>>,
    bitmaps: Vec<u8>,
}

/// The ordinals of the series that have a term.
pub(super) enum Ordinals {
    One(u32),
    Many(RoaringBitmap),
}

impl TermRow {
    pub(crate) fn decode(number: u32, row: &[u8]) -> Result<Self, Damaged> {
        row::open(number, row, |r| {
            let map =
                Map::new(r.bytes()?.to_vec()).map_err(|_| DecodeError::Bad("index: terms"))?;
            Ok(TermRow { map, bitmaps: r.raw(r.left())?.to_vec() })
        })
    }

    /// Calls `take` for each term in `range`, with the term's value and the number that encodes
    /// which series have it: a single ordinal, or the position of a bitmap.
    pub(super) fn each(
        &self,
        range: &TermRange,
        mut take: impl FnMut(&str, u64) -> Result<(), DecodeError>,
    ) -> Result<(), DecodeError> {
        if let Some(key) = range.only_key() {
            let Some(number) = self.map.get(key) else { return Ok(()) };
            return take(term::split(key)?.1, number);
        }
        let mut terms = self.map.range().ge(&range.from).lt(&range.to).into_stream();
        while let Some((key, number)) = terms.next() {
            take(term::split(key)?.1, number)?;
        }
        Ok(())
    }

    pub(super) fn ordinals(&self, number: u64) -> Result<Ordinals, DecodeError> {
        let payload = (number >> 1) as usize;
        if number & 1 == 0 {
            return Ok(Ordinals::One(payload as u32));
        }
        let bytes = self.bitmaps.get(payload..).ok_or(DecodeError::Truncated)?;
        let bitmap = RoaringBitmap::deserialize_from(bytes);
        bitmap.map(Ordinals::Many).map_err(|_| DecodeError::Bad("index: bitmap"))
    }
}

impl Ordinals {
    fn from_sorted(ordinals: &[u32]) -> Self {
        if let [ordinal] = ordinals {
            return Ordinals::One(*ordinal);
        }
        let bitmap = RoaringBitmap::from_sorted_iter(ordinals.iter().copied());
        Ordinals::Many(bitmap.expect("ordinals ascend"))
    }

    fn from_bitmap(bitmap: RoaringBitmap) -> Self {
        match bitmap.min() {
            Some(ordinal) if bitmap.len() == 1 => Ordinals::One(ordinal),
            _ => Ordinals::Many(bitmap),
        }
    }

    pub(super) fn len(&self) -> u64 {
        match self {
            Ordinals::One(_) => 1,
            Ordinals::Many(bitmap) => bitmap.len(),
        }
    }

    /// Returns the intersection of these ordinals with `others`.
    pub(super) fn among(self, others: &RoaringBitmap) -> RoaringBitmap {
        match self {
            Ordinals::One(ordinal) => {
                others.contains(ordinal).then_some(ordinal).into_iter().collect()
            }
            Ordinals::Many(bitmap) => bitmap & others,
        }
    }

    pub(super) fn add_to(self, union: &mut RoaringBitmap) {
        match self {
            Ordinals::One(ordinal) => {
                union.insert(ordinal);
            }
            Ordinals::Many(bitmap) => *union |= bitmap,
        }
    }
}
