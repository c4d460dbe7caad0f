//! Index entries that no checkpoint has written yet: groups and series with the days on which they had data.

use tributary_spanmetrics::Labels;
use tributary_spanmetrics::codec::Reader;

use crate::family::Day;
use crate::family::dictionary::{Definition, SeriesRef};
use crate::matcher::{MatchOp, Matcher};
use crate::shard::model::active_series::ActiveSeriesCache;

#[derive(Clone, Debug, Default)]
pub(crate) struct PendingIndex {
    entries: Vec<PackedEntry>,
    definitions: Vec<u8>,
}

#[derive(Clone, Copy, Debug)]
struct PackedEntry {
    series_ref: SeriesRef,
    day: Day,
    /// Whether the series was not in the cache, so that its definition has to be written as well.
    is_new: bool,
    /// Where its definition ends in `definitions`.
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
        definition: impl Fn() -> Vec<u8>,
    ) {
        let known = active_series.days(series_ref.id());
        days.sort_unstable();
        days.dedup();
        for day in days.into_iter().filter(|day| known.is_none_or(|known| !known.has(*day))) {
            self.push(series_ref, day, known.is_none(), &definition());
        }
    }

    fn push(&mut self, series_ref: SeriesRef, day: Day, is_new: bool, definition: &[u8]) {
        self.definitions.extend_from_slice(definition);
        let end =
            u32::try_from(self.definitions.len()).expect("definitions are far smaller than 4 GiB");
        self.entries.push(PackedEntry { series_ref, day, is_new, end });
    }

    pub(crate) fn add(&mut self, later: &PendingIndex) {
        for IndexEntry { series_ref, day, is_new, definition } in later.iter() {
            self.push(series_ref, day, is_new, definition);
        }
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = IndexEntry<'_>> {
        self.entries.iter().enumerate().map(|(at, entry)| {
            let begin = at.checked_sub(1).map_or(0, |before| self.entries[before].end as usize);
            let PackedEntry { series_ref, day, is_new, end } = *entry;
            IndexEntry {
                series_ref,
                day,
                is_new,
                definition: &self.definitions[begin..end as usize],
            }
        })
    }

    pub(crate) fn bytes(&self) -> usize {
        self.entries.len() * size_of::<PackedEntry>() + self.definitions.len()
    }
}
