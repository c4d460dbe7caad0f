//! Index entries that no checkpoint has written yet: groups and series with the days on which they
//! had data.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;

use tributary_model::codec::Reader;
use tributary_model::{Family, Field, Group, GroupId, Labels, METRIC_NAME};

use crate::definition::{Definition, SeriesRef};
use crate::family::Day;
use crate::matcher::Matcher;

#[derive(Clone, Debug, Default)]
pub(crate) struct PendingIndex {
    /// In the order of their keys and ids, once the batch is complete.
    entries: Vec<PackedEntry>,
    /// The entries for several days of a series share one definition.
    definitions: Vec<u8>,
    /// The size of the definitions of all entries, which the checkpoint writes into the index of
    /// each day.
    indexed_bytes: usize,
    /// The names of the dimensions, and of the external labels, that any of its groups has.
    dimensions: BTreeSet<String>,
    external_labels: BTreeSet<String>,
    /// The days on which it has groups.
    days_of_groups: BTreeSet<Day>,
}

#[derive(Clone, Copy, Debug)]
struct PackedEntry {
    /// It is [`GROUP_KEY`] for a group, whose id begins with its family and service, and the
    /// [`key_of`] its metric name for a series. So a query looks only at a few of the entries.
    key: u16,
    series_ref: SeriesRef,
    day: Day,
    /// Where its definition begins and ends in `definitions`.
    begin: u32,
    end: u32,
}

/// One entry: a group or series, a day, and its definition.
#[derive(Clone, Copy, Debug)]
pub(crate) struct IndexEntry<'a> {
    pub(crate) series_ref: SeriesRef,
    pub(crate) day: Day,
    pub(crate) definition: &'a [u8],
}

impl<'a> IndexEntry<'a> {
    /// Passes a group's fields to `take` without decoding it, and returns its family. For a stored
    /// series it returns `None`.
    pub(crate) fn read_fields(&self, take: impl FnMut(Field<'a>, &'a str)) -> Option<Family> {
        let is_group = matches!(self.series_ref, SeriesRef::Group(_));
        is_group.then(|| Group::read_fields(self.definition, take).expect(CHECKED))
    }

    pub(crate) fn definition(&self) -> Definition {
        let read = Definition::read(self.series_ref, &mut Reader::new(self.definition));
        read.expect(CHECKED)
    }

    /// Whether a text occurs in the definition. That is much quicker to test than to decode it.
    pub(crate) fn contains(&self, text: &str) -> bool {
        text.is_empty() || self.definition.windows(text.len()).any(|part| part == text.as_bytes())
    }

    /// Whether the entry of a stored series passes all matchers. If so, `labels` are its labels.
    pub(crate) fn matches(&self, matchers: &[&Matcher], labels: &mut Labels) -> bool {
        labels.decode_over(&mut Reader::new(self.definition)).expect(CHECKED);
        Matcher::all_match(matchers.iter().copied(), labels)
    }
}

const CHECKED: &str = "the definition was checked when the batch was read";

/// The name in the encoded labels of a series. It is empty if there is none.
fn metric_name(labels: &[u8]) -> &[u8] {
    let mut r = Reader::new(labels);
    let pairs = (0..r.varint().expect(CHECKED))
        .map(|_| (r.bytes().expect(CHECKED), r.bytes().expect(CHECKED)));
    pairs
        .into_iter()
        .find(|(name, _)| *name == METRIC_NAME.as_bytes())
        .map_or(&[], |(_, value)| value)
}

const GROUP_KEY: u16 = 0;
const FIRST_SERIES_KEY: u16 = 1;

/// A hash of a metric's name that is not the key of groups.
fn key_of(metric: &[u8]) -> u16 {
    metric
        .iter()
        .fold(0u16, |hash, byte| hash.wrapping_mul(31).wrapping_add((*byte).into()))
        .max(FIRST_SERIES_KEY)
}

impl PendingIndex {
    /// Adds an entry for each of `days` under which the series is not known to be indexed.
    pub(crate) fn insert(
        &mut self,
        series_ref: SeriesRef,
        mut days: Vec<Day>,
        is_indexed: impl Fn(Day) -> bool,
        definition: &[u8],
    ) {
        days.sort_unstable();
        days.dedup();
        days.retain(|day| !is_indexed(*day));
        if days.is_empty() {
            return;
        }
        let (begin, end) = self.push_definitions(definition);
        self.indexed_bytes += days.len() * definition.len();
        let key = match series_ref {
            SeriesRef::Group(_) => {
                self.add_fields(definition);
                self.days_of_groups.extend(&days);
                GROUP_KEY
            }
            SeriesRef::Series(_) => key_of(metric_name(definition)),
        };
        self.entries.extend(days.into_iter().map(|day| PackedEntry {
            key,
            series_ref,
            day,
            begin,
            end,
        }));
    }

    pub(crate) fn add(&mut self, later: &PendingIndex) {
        let (offset, _) = self.push_definitions(&later.definitions);
        self.indexed_bytes += later.indexed_bytes;
        self.days_of_groups.extend(&later.days_of_groups);
        self.dimensions.extend(later.dimensions.iter().cloned());
        self.external_labels.extend(later.external_labels.iter().cloned());
        self.entries.extend(later.entries.iter().map(|entry| PackedEntry {
            begin: offset + entry.begin,
            end: offset + entry.end,
            ..*entry
        }));
        self.sort();
    }

    /// Has to follow the last [`insert`](Self::insert). The entries of a series stay together.
    pub(crate) fn sort(&mut self) {
        self.entries.sort_by_key(|entry| (entry.key, entry.series_ref));
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = IndexEntry<'_>> {
        self.entries.iter().map(|entry| self.unpack(entry))
    }

    pub(crate) fn len(&self) -> usize {
        self.entries.len()
    }

    pub(crate) fn has_groups_on(&self, days: &RangeInclusive<Day>) -> bool {
        self.days_of_groups.range(days.clone()).next().is_some()
    }

    /// The fields of the dimensions and external labels of all its groups of spans.
    pub(crate) fn label_fields(&self) -> impl Iterator<Item = Field<'_>> {
        let dimensions = self.dimensions.iter().map(|name| Field::Dimension(name));
        dimensions.chain(self.external_labels.iter().map(|name| Field::External(name)))
    }

    /// The entries of the groups in a [range of ids](GroupId::range_of).
    pub(crate) fn groups_among<'a>(
        &'a self,
        ids: &RangeInclusive<GroupId>,
    ) -> impl Iterator<Item = IndexEntry<'a>> + use<'a> {
        // All groups sort before all series.
        let [first, last] = [ids.start(), ids.end()].map(|id| SeriesRef::Group(*id));
        let from = self.entries.partition_point(|entry| entry.series_ref < first);
        let wanted = self.entries[from..].iter().take_while(move |entry| entry.series_ref <= last);
        wanted.map(|entry| self.unpack(entry))
    }

    /// The entries of stored series. With the name of a metric, most series of other metrics are
    /// left out.
    pub(crate) fn series<'a>(
        &'a self,
        metric: Option<&str>,
    ) -> impl Iterator<Item = IndexEntry<'a>> + use<'a> {
        let key = metric.map(|name| key_of(name.as_bytes()));
        self.with_keys(key.unwrap_or(FIRST_SERIES_KEY), key.unwrap_or(u16::MAX))
    }

    fn with_keys(&self, first: u16, last: u16) -> impl Iterator<Item = IndexEntry<'_>> {
        let from = self.entries.partition_point(|entry| entry.key < first);
        let wanted = self.entries[from..].iter().take_while(move |entry| entry.key <= last);
        wanted.map(|entry| self.unpack(entry))
    }

    fn unpack(&self, entry: &PackedEntry) -> IndexEntry<'_> {
        let PackedEntry { series_ref, day, begin, end, .. } = *entry;
        let definition = &self.definitions[begin as usize..end as usize];
        IndexEntry { series_ref, day, definition }
    }

    /// The memory that the entries take when a checkpoint writes them.
    pub(crate) fn bytes(&self) -> usize {
        self.entries.len() * size_of::<PackedEntry>() + self.indexed_bytes
    }

    fn add_fields(&mut self, group: &[u8]) {
        let read = Group::read_fields(group, |field, _| {
            let (names, name) = match field {
                Field::Dimension(name) => (&mut self.dimensions, name),
                Field::External(name) => (&mut self.external_labels, name),
                _ => return,
            };
            if !names.contains(name) {
                names.insert(name.to_owned());
            }
        });
        read.expect(CHECKED);
    }

    /// Returns where the bytes begin and end.
    fn push_definitions(&mut self, bytes: &[u8]) -> (u32, u32) {
        self.definitions.extend_from_slice(bytes);
        let end =
            u32::try_from(self.definitions.len()).expect("definitions are far smaller than 4 GiB");
        (end - bytes.len() as u32, end)
    }
}
