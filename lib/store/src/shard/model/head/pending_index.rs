//! Index entries that no checkpoint has written yet: groups and series with the days on which they
//! had data.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;

use tributary_model::codec::Reader;
use tributary_model::{Field, Group, GroupId, Labels, METRIC_NAME};
use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};

use crate::definition::{Definition, SeriesRef};
use crate::family::Day;
use crate::shard::model::contents::NameFilter;

/// The index entries of one tenant's batch that no checkpoint has written yet.
#[derive(Clone, Debug, Default)]
pub(crate) struct PendingIndex {
    /// The entries. They are sorted by key and id once the batch is complete.
    entries: Vec<PackedEntry>,
    /// The encoded definitions, one after the other. The entries for several days of a series share
    /// one.
    definitions: Vec<u8>,
    /// The size of the definitions of all entries, which the checkpoint writes into the index of
    /// each day.
    indexed_bytes: usize,
    /// The [names](Field::name) of the dimensions and external labels that any of the groups has.
    label_fields: BTreeSet<String>,
    /// The days for which there are entries of groups.
    group_days: BTreeSet<Day>,
    /// The metric names of the stored series.
    metrics: NameFilter,
}

#[derive(Clone, Copy, Debug)]
struct PackedEntry {
    /// The first sort key, which lets a query look at only a few of the entries. For a series it is
    /// the [`metric_key`] of its metric name. For a group it is [`GROUP_KEY`], since a group's id
    /// already begins with its family and service.
    key: u16,
    series_ref: SeriesRef,
    day: Day,
    outline: Outline,
    service: u64,
    /// The offset in `definitions` at which the entry's definition begins.
    begin: u32,
    /// The offset in `definitions` at which the entry's definition ends.
    end: u32,
}

/// An index entry that no checkpoint has written yet: a group or series, a day on which it has
/// data, and its encoded labels.
#[derive(Clone, Copy, Debug)]
pub(crate) struct IndexEntry<'a> {
    pub(crate) series_ref: SeriesRef,
    pub(crate) day: Day,
    pub(crate) outline: Outline,
    /// A hash of a group's service.
    pub(crate) service: u64,
    pub(crate) definition: &'a [u8],
}

/// A hash of the metric names and the label names of a group or series. It lets a listing skip
/// entries without reading their definitions.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Outline(u64);

impl Outline {
    fn with(self, text: &[u8]) -> Self {
        Outline(xxh3_64_with_seed(text, self.0))
    }
}

impl<'a> IndexEntry<'a> {
    /// Passes the fields to `take` without decoding the entry. Those of a stored series are its
    /// labels.
    pub(crate) fn read_fields(&self, mut take: impl FnMut(Field<'a>, &'a str)) {
        let read = match self.series_ref {
            SeriesRef::Group(_) => Group::read_fields(self.definition, take).map(drop),
            SeriesRef::Series(_) => {
                Labels::read(&mut Reader::new(self.definition), |name, value| {
                    take(Field::Label(name), value);
                })
            }
        };
        read.expect(CHECKED);
    }

    pub(crate) fn definition(&self) -> Definition {
        let read = Definition::read(self.series_ref, &mut Reader::new(self.definition));
        read.expect(CHECKED)
    }
}

const CHECKED: &str = "the definition was checked when the batch was read";

/// The metric name and the outline of a series with these encoded labels. The name is empty if
/// there is none.
fn read_series(labels: &[u8]) -> (&[u8], Outline) {
    let mut r = Reader::new(labels);
    let mut metric = &[][..];
    let mut outline = Outline(0);
    for _ in 0..r.varint().expect(CHECKED) {
        let name = r.bytes().expect(CHECKED);
        let value = r.bytes().expect(CHECKED);
        outline = outline.with(name);
        if name == METRIC_NAME.as_bytes() {
            metric = value;
        }
    }
    (metric, outline.with(metric))
}

const GROUP_KEY: u16 = 0;
const FIRST_SERIES_KEY: u16 = 1;

/// Hashes a metric name to the sort key of its series. The result is never [`GROUP_KEY`].
fn metric_key(metric: &[u8]) -> u16 {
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
        let (key, (outline, service)) = match series_ref {
            SeriesRef::Group(_) => {
                self.group_days.extend(&days);
                (GROUP_KEY, self.add_fields(definition))
            }
            SeriesRef::Series(_) => {
                let (metric, outline) = read_series(definition);
                self.metrics.add(NameFilter::for_name(metric));
                (metric_key(metric), (outline, 0))
            }
        };
        self.entries.extend(days.into_iter().map(|day| PackedEntry {
            key,
            series_ref,
            day,
            outline,
            service,
            begin,
            end,
        }));
    }

    pub(crate) fn add(&mut self, later: &PendingIndex) {
        let (offset, _) = self.push_definitions(&later.definitions);
        self.indexed_bytes += later.indexed_bytes;
        self.group_days.extend(&later.group_days);
        self.metrics.add(later.metrics);
        self.label_fields.extend(later.label_fields.iter().cloned());
        self.entries.extend(later.entries.iter().map(|entry| PackedEntry {
            begin: offset + entry.begin,
            end: offset + entry.end,
            ..*entry
        }));
        self.sort();
    }

    /// Sorts the entries by key and id, so that those of a series stay together. Call it after the
    /// last [`insert`](Self::insert).
    pub(crate) fn sort(&mut self) {
        self.entries.sort_by_key(|entry| (entry.key, entry.series_ref));
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = IndexEntry<'_>> {
        self.entries.iter().map(|entry| self.unpack(entry))
    }

    pub(crate) fn len(&self) -> usize {
        self.entries.len()
    }

    pub(crate) fn metrics(&self) -> NameFilter {
        self.metrics
    }

    pub(crate) fn has_groups_on(&self, days: &RangeInclusive<Day>) -> bool {
        self.group_days.range(days.clone()).next().is_some()
    }

    /// The names of the dimensions and external labels of all groups of spans in these entries.
    pub(crate) fn label_fields(&self) -> impl Iterator<Item = &str> {
        self.label_fields.iter().map(String::as_str)
    }

    /// The entries of the groups in a [range of ids](GroupId::range_of).
    pub(crate) fn groups_among<'a>(
        &'a self,
        ids: &RangeInclusive<GroupId>,
    ) -> impl Iterator<Item = IndexEntry<'a>> + use<'a> {
        // All groups sort before all series.
        let first = SeriesRef::Group(*ids.start());
        let last = SeriesRef::Group(*ids.end());
        let from = self.entries.partition_point(|entry| entry.series_ref < first);
        let wanted = self.entries[from..].iter().take_while(move |entry| entry.series_ref <= last);
        wanted.map(|entry| self.unpack(entry))
    }

    /// The entries of stored series. If a `metric` name is given, most series of other metrics are
    /// skipped.
    pub(crate) fn series<'a>(
        &'a self,
        metric: Option<&str>,
    ) -> impl Iterator<Item = IndexEntry<'a>> + use<'a> {
        let key = metric.map(|name| metric_key(name.as_bytes()));
        self.with_keys(key.unwrap_or(FIRST_SERIES_KEY), key.unwrap_or(u16::MAX))
    }

    fn with_keys(&self, first: u16, last: u16) -> impl Iterator<Item = IndexEntry<'_>> {
        let from = self.entries.partition_point(|entry| entry.key < first);
        let wanted = self.entries[from..].iter().take_while(move |entry| entry.key <= last);
        wanted.map(|entry| self.unpack(entry))
    }

    fn unpack(&self, entry: &PackedEntry) -> IndexEntry<'_> {
        let PackedEntry { series_ref, day, outline, service, begin, end, .. } = *entry;
        let definition = &self.definitions[begin as usize..end as usize];
        IndexEntry { series_ref, day, outline, service, definition }
    }

    /// The memory that the entries take when a checkpoint writes them.
    pub(crate) fn bytes(&self) -> usize {
        self.entries.len() * size_of::<PackedEntry>() + self.indexed_bytes
    }

    /// Notes the fields of an encoded group, and returns its outline and the hash of its
    /// service.
    fn add_fields(&mut self, group: &[u8]) -> (Outline, u64) {
        let mut service = 0;
        let mut outline = Outline(0);
        let mut name = String::new();
        let read = Group::read_fields(group, |field, value| {
            outline = match field {
                Field::Dimension(name) => outline.with(b"dimension").with(name.as_bytes()),
                Field::External(name) => outline.with(b"external").with(name.as_bytes()),
                Field::Label(METRIC_NAME) => outline.with(b"metric").with(value.as_bytes()),
                Field::Label(name) => outline.with(b"label").with(name.as_bytes()),
                field => outline.with(field.name().as_bytes()),
            };
            if field == Field::Service {
                service = xxh3_64(value.as_bytes());
            }
            if matches!(field, Field::Dimension(_) | Field::External(_)) {
                field.write_name(&mut name);
                if !self.label_fields.contains(&name) {
                    self.label_fields.insert(name.clone());
                }
            }
        });
        let family = read.expect(CHECKED);
        (outline.with(family.key().as_bytes()), service)
    }

    /// Appends bytes to `definitions`, and returns the offsets at which they begin and end.
    fn push_definitions(&mut self, bytes: &[u8]) -> (u32, u32) {
        self.definitions.extend_from_slice(bytes);
        let end =
            u32::try_from(self.definitions.len()).expect("definitions are far smaller than 4 GiB");
        (end - bytes.len() as u32, end)
    }
}
