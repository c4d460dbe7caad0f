//! The directory: the first row of a part, which describes the others.

use std::ops::Range;

use tributary_model::codec::{DecodeError, Reader, Writer};

use super::members::MEMBERS_PER_ROW;
use super::row;
use super::term::TermRange;
use crate::family::Damaged;

/// The first row of an index part, which describes its other rows.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Directory {
    pub(super) series: u32,
    pub(super) fields: Vec<Field>,
    /// The first key of each term row.
    pub(super) firsts: Keys,
}

/// A list of keys that share one buffer. There are hundreds, of which a search reads a few.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Keys {
    bytes: Vec<u8>,
    ends: Vec<usize>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Field {
    pub(crate) name: String,
    /// Number of values, without the empty one.
    pub(crate) values: u32,
}

impl Directory {
    pub(crate) fn decode(row: &[u8]) -> Result<Self, Damaged> {
        row::open(0, row, |r| {
            let series = number(r)?;
            let fields = list(r, |r| Ok(Field { name: r.str()?.into(), values: number(r)? }))?;
            let mut firsts = Keys::default();
            for _ in 0..r.varint()? {
                firsts.push(r.bytes()?);
            }
            Ok(Directory { series, fields, firsts })
        })
    }

    pub(super) fn encode(&self) -> Vec<u8> {
        row::seal(0, |w: &mut Writer| {
            w.varint(self.series);
            w.varint(self.fields.len() as u64);
            for field in &self.fields {
                w.str(&field.name);
                w.varint(field.values);
            }
            w.varint(self.firsts.len() as u64);
            for row in 0..self.firsts.len() {
                w.bytes(self.firsts.get(row));
            }
        })
    }

    pub(crate) fn series_refs(&self) -> u32 {
        self.series
    }

    pub(crate) fn fields(&self) -> &[Field] {
        &self.fields
    }

    /// The term rows that contain values of a field.
    pub(crate) fn rows_for_field(&self, field: &str) -> Range<u32> {
        self.rows_in(&TermRange::for_values(field))
    }

    pub(super) fn rows_in(&self, terms: &TermRange) -> Range<u32> {
        let begun = self.firsts.partition_point(|first| first <= terms.from.as_slice());
        let end = self.firsts.partition_point(|first| first < terms.to.as_slice());
        // The range may begin within the row before.
        begun.max(1) as u32..end as u32 + 1
    }

    pub(super) fn term_rows(&self) -> Range<u32> {
        1..self.firsts.len() as u32 + 1
    }

    pub(crate) fn member_rows(&self) -> Range<u32> {
        let first = self.term_rows().end;
        first..first + self.series.div_ceil(MEMBERS_PER_ROW)
    }
}

impl Keys {
    pub(super) fn push(&mut self, key: &[u8]) {
        self.bytes.extend_from_slice(key);
        self.ends.push(self.bytes.len());
    }

    fn len(&self) -> usize {
        self.ends.len()
    }

    fn get(&self, at: usize) -> &[u8] {
        let from = at.checked_sub(1).map_or(0, |before| self.ends[before]);
        &self.bytes[from..self.ends[at]]
    }

    /// The number of leading keys for which `predicate` is true. These must come before all others.
    fn partition_point(&self, predicate: impl Fn(&[u8]) -> bool) -> usize {
        let mut from = 0;
        let mut to = self.len();
        while from < to {
            let middle = from.midpoint(to);
            if predicate(self.get(middle)) { from = middle + 1 } else { to = middle }
        }
        from
    }
}

fn number(r: &mut Reader<'_>) -> Result<u32, DecodeError> {
    r.varint()?.try_into().map_err(|_| DecodeError::Bad("index: more than 32 bits"))
}

fn list<'a, T>(
    r: &mut Reader<'a>,
    item: impl Fn(&mut Reader<'a>) -> Result<T, DecodeError>,
) -> Result<Vec<T>, DecodeError> {
    (0..r.varint()?).map(|_| item(r)).collect()
}
