//! Index entries that no checkpoint has written yet: groups and series with the days on which they had data.

use tributary_model::Labels;
use tributary_model::codec::Reader;

use crate::family::Day;
use crate::family::dictionary::{Definition, SeriesRef};
use crate::matcher::{MatchOp, Matcher};
use crate::shard::model::active_series::ActiveSeriesCache;

#[derive(Clone, Debug, Default)]
pub(crate) struct PendingIndex {
    entries: Vec<PackedEntry>,
    /// The entries for several days of a series share one definition.
    definitions: Vec<u8>,
    /// The size of the definitions of all entries, which the checkpoint writes into the index of each day.
    indexed_bytes: usize,
}

#[derive(Clone, Copy, Debug)]
struct PackedEntry {
    series_ref: SeriesRef,
    day: Day,
    /// Whether the series was not in the cache, so that its definition has to be written as well.
    is_new: bool,
    /// Where its definition begins and ends in `definitions`.
    begin: u32,
    end: u32,
}

/// One entry: a group or series, a day, and its definition.
#[derive(Clone, Copy, Debug)]
pub(crate) struct IndexEntry<'a> {
    pub(crate) series_ref: SeriesRef,
    pub(crate) day: Day,
    pub(crate) is_new: bool,
    pub(crate) definition: &'a [u8],
}

impl IndexEntry<'_> {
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
        // Most series fail at their metric name, which comes first. Comparing its bytes is much faster than decoding.
        let mut r = Reader::new(self.definition);
        if r.varint().expect(CHECKED) > 0 {
            let (name, value) = (r.bytes().expect(CHECKED), r.bytes().expect(CHECKED));
            let differs = |matcher: &&Matcher| {
                matcher.op() == MatchOp::Equal
                    && matcher.name().as_bytes() == name
                    && matcher.value().as_bytes() != value
            };
            if matchers.iter().any(differs) {
                return false;
            }
        }
        labels.decode_over(&mut Reader::new(self.definition)).expect(CHECKED);
        Matcher::all_match(matchers.iter().copied(), labels)
    }
}

const CHECKED: &str = "the definition was checked when the batch was read";

impl PendingIndex {
    /// Adds an entry for each of `days` under which the series is not known to be indexed.
    pub(crate) fn insert(
        &mut self,
        series_ref: SeriesRef,
        mut days: Vec<Day>,
        active_series: &ActiveSeriesCache,
        definition: &[u8],
    ) {
        let known = active_series.days(series_ref.id());
        days.sort_unstable();
        days.dedup();
        days.retain(|day| known.is_none_or(|known| !known.has(*day)));
        let Some(first) = days.first().copied() else { return };
        let (begin, end) = self.push_definitions(definition);
        self.indexed_bytes += days.len() * definition.len();
        self.entries.extend(days.into_iter().map(|day| PackedEntry {
            series_ref,
            day,
            is_new: known.is_none() && day == first,
            begin,
            end,
        }));
    }

    pub(crate) fn add(&mut self, later: &PendingIndex) {
        let (offset, _) = self.push_definitions(&later.definitions);
        self.indexed_bytes += later.indexed_bytes;
        self.entries.extend(later.entries.iter().map(|entry| PackedEntry {
            begin: offset + entry.begin,
            end: offset + entry.end,
            ..*entry
        }));
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = IndexEntry<'_>> {
        self.entries.iter().map(|&PackedEntry { series_ref, day, is_new, begin, end }| {
            let definition = &self.definitions[begin as usize..end as usize];
            IndexEntry { series_ref, day, is_new, definition }
        })
    }

    /// The memory that the entries take when a checkpoint writes them.
    pub(crate) fn bytes(&self) -> usize {
        self.entries.len() * size_of::<PackedEntry>() + self.indexed_bytes
    }

    /// Returns where the bytes begin and end.
    fn push_definitions(&mut self, bytes: &[u8]) -> (u32, u32) {
        self.definitions.extend_from_slice(bytes);
        let end =
            u32::try_from(self.definitions.len()).expect("definitions are far smaller than 4 GiB");
        (end - bytes.len() as u32, end)
    }
}
