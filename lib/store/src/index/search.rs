//! Searches one index part, in three steps: see the [module](super).

use std::ops::{Range, RangeInclusive};
use std::sync::Arc;

use roaring::RoaringBitmap;
use tributary_selection::{Matcher, ValuePrefix};

use super::directory::{Directory, Field};
use super::members::{MEMBERS_PER_ROW, Member, MemberRow};
use super::row;
use super::term::TermRange;
use super::term_rows::{MAX_TERMS, TermRow};
use crate::family::Damaged;

/// A matcher, and the test for fields that may carry its label.
#[derive(Clone, Copy)]
pub(crate) struct Condition<'a> {
    pub(crate) matcher: &'a Matcher,
    pub(crate) carries: &'a dyn Fn(&str) -> bool,
}

/// A search for the series that meet all conditions.
///
/// The result is exact if at most one field may carry the label of a matcher. If several may, this
/// module does not know which one counts for a series: then the result contains every series that
/// matches with any of them, and all series if the matcher accepts the empty value.
pub(crate) struct Search<'a> {
    series: u32,
    member_rows: Range<u32>,
    tests: Vec<Test<'a>>,
    rows: Vec<u32>,
}

impl<'a> Search<'a> {
    /// Begins a search for the series that meet all conditions. Returns `None` if no series can
    /// match.
    pub(crate) fn new(directory: &Directory, conditions: &[Condition<'a>]) -> Option<Self> {
        let with_fields = conditions.iter().map(|Condition { matcher, carries }| {
            let fields = directory.fields().iter().filter(|field| carries(&field.name));
            (*matcher, fields.collect())
        });
        Self::from_fields(directory, with_fields)
    }

    /// Begins a search for matchers that come with the fields that may carry their labels. Returns
    /// `None` if no series can match.
    pub(crate) fn from_fields<'d>(
        directory: &Directory,
        matchers: impl Iterator<Item = (&'a Matcher, Vec<&'d Field>)>,
    ) -> Option<Self> {
        let mut tests = Vec::new();
        for (matcher, fields) in matchers {
            match (matcher.matches(""), fields.len()) {
                (false, 0) => return None,
                (true, 0 | 2..) => {}
                _ => tests.push(Test::new(directory, matcher, &fields)?),
            }
        }
        tests.sort_by_key(|test| test.estimate);
        let lookups = tests.iter().flat_map(|test| test.fields.iter().flatten());
        let mut rows: Vec<u32> = lookups.flat_map(|lookup| lookup.rows.clone()).collect();
        rows.sort_unstable();
        rows.dedup();
        Some(Search {
            series: directory.series_refs(),
            member_rows: directory.member_rows(),
            tests,
            rows,
        })
    }

    /// The term rows that [`series_refs`](Self::series_refs) needs, in this order.
    pub(crate) fn rows(&self) -> &[u32] {
        &self.rows
    }

    pub(crate) fn series_refs(&self, rows: &[Arc<TermRow>]) -> Result<MatchedOrdinals, Damaged> {
        let rows: Vec<_> = row::numbered(self.rows.iter().copied(), rows)?.collect();
        let mut matching = RoaringBitmap::new();
        matching.insert_range(0..self.series);
        for test in &self.tests {
            matching = test.passing(&matching, &rows)?;
            if matching.is_empty() {
                break;
            }
        }
        Ok(MatchedOrdinals::new(matching, self.member_rows.clone()))
    }
}

/// A matcher, with the term lookups for each field that may carry its label. A series matches if
/// its value in any of these fields passes.
struct Test<'a> {
    matcher: &'a Matcher,
    fields: Vec<Vec<TermLookup>>,
    /// Estimated number of matching series, if all values are equally frequent.
    estimate: u64,
}

/// A range of terms that must be tested with the matcher, and the rows that may contain it.
struct TermLookup {
    terms: TermRange,
    rows: Range<u32>,
}

impl<'a> Test<'a> {
    /// Plans the term lookups for a matcher in the given fields. Returns `None` if no series can
    /// match.
    fn new(directory: &Directory, matcher: &'a Matcher, fields: &[&Field]) -> Option<Self> {
        let mut test = Test { matcher, fields: Vec::new(), estimate: 0 };
        let candidates = matcher.candidates();
        let series = u64::from(directory.series_refs());
        for field in fields {
            let mut lookups = Vec::new();
            let mut values = 0;
            // A pattern may list hundreds of values, and a part may have far fewer.
            let any_value = [ValuePrefix { start: Vec::new(), is_exact: false }];
            let has_few_values = (field.values as usize) < candidates.prefixes.len();
            for prefix in if has_few_values { &any_value[..] } else { &candidates.prefixes } {
                let terms = TermRange::for_prefix(&field.name, prefix);
                let rows = directory.rows_in(&terms);
                values += if prefix.is_exact { 1 } else { rows.len() * MAX_TERMS };
                lookups.push(TermLookup { terms, rows });
            }
            let share = values as u64 * series / u64::from(field.values).max(1);
            test.estimate += if candidates.others_pass { series } else { share.min(series) };
            test.fields.push(lookups);
        }
        let has_rows = test.fields.iter().flatten().any(|lookup| !lookup.rows.is_empty());
        (candidates.others_pass || has_rows).then_some(test)
    }

    fn passing(
        &self,
        among: &RoaringBitmap,
        rows: &[(u32, &TermRow)],
    ) -> Result<RoaringBitmap, Damaged> {
        let others_pass = self.matcher.candidates().others_pass;
        let mut passing = RoaringBitmap::new();
        for lookups in &self.fields {
            let mut unlike_others = RoaringBitmap::new();
            for lookup in lookups {
                for (_, row) in rows.iter().filter(|(number, _)| lookup.rows.contains(number)) {
                    row.each(&lookup.terms, |value, number| {
                        if self.matcher.matches(value) != others_pass {
                            row.ordinals(number)?.add_to(&mut unlike_others);
                        }
                        Ok(())
                    })?;
                }
            }
            passing |= if others_pass { among - unlike_others } else { among & unlike_others };
        }
        Ok(passing)
    }
}

/// The ordinals of the series that a search found.
pub(crate) struct MatchedOrdinals {
    matching: RoaringBitmap,
    first_member_row: u32,
    rows: Vec<u32>,
}

impl MatchedOrdinals {
    /// Wraps any set of a part's ordinals, so that its members can be read like the result of a
    /// search.
    pub(crate) fn from_ordinals(directory: &Directory, ordinals: RoaringBitmap) -> Self {
        Self::new(ordinals, directory.member_rows())
    }

    fn new(matching: RoaringBitmap, member_rows: Range<u32>) -> Self {
        let first_member_row = member_rows.start;
        let rows = member_rows
            .filter(|row| matching.range_cardinality(ordinals(row - first_member_row)) > 0)
            .collect();
        MatchedOrdinals { matching, first_member_row, rows }
    }

    pub(crate) fn len(&self) -> u64 {
        self.matching.len()
    }

    pub(crate) fn into_ordinals(self) -> RoaringBitmap {
        self.matching
    }

    /// The member rows that [`members`](Self::members) needs, in this order.
    pub(crate) fn rows(&self) -> &[u32] {
        &self.rows
    }

    /// Returns the matching series in one of the member [`rows`](Self::rows), sorted by id.
    pub(crate) fn members(
        &self,
        number: u32,
        row: &Arc<MemberRow>,
    ) -> impl Iterator<Item = Result<Member, Damaged>> {
        let ordinals = self.matching.range(ordinals(number - self.first_member_row));
        ordinals.map(|ordinal| Ok(row.member(ordinal)?))
    }
}

/// The ordinals in a member row. Rows are counted from 0 here.
fn ordinals(member_row: u32) -> RangeInclusive<u32> {
    member_row * MEMBERS_PER_ROW..=member_row * MEMBERS_PER_ROW + (MEMBERS_PER_ROW - 1)
}
