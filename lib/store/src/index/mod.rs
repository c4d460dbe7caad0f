//! Inverted index: finds a shard's groups or stored series of a day by their labels.
//!
//! In this module, "series" stands for either kind. A **part** indexes the series to which one
//! checkpoint added data, or is the result of merging parts. It is stored as a [run](crate::run),
//! with rows that are numbered from 0:
//!
//! | rows | content |
//! |---|---|
//! | [`Directory`], the first row | number of series, fields with their number of values, the first key of each term row |
//! | term rows | every **term**, a field with a value, and the series that have it |
//! | member rows | the sorted ids of all series, each with its labels. The position of an id is the series' **ordinal** |
//!
//! A series has one value for each field. If it lacks a field that others have, its value is empty,
//! and this is a term like any other. So every matcher can be evaluated by looking at terms only.
//!
//! ```text
//!                        caller                             part
//! Search::new              │ ◀── row 0 ───────────────────── │
//! Search::series_refs      │ ◀── term rows it asks for ───── │
//! MatchedOrdinals::members │ ◀── member rows it asks for ─── │
//! ```
//!
//! This module does no IO. For each of the three steps, the caller reads the rows of all parts in
//! one scan. It merges the results, as a series may be in several parts. A listing of
//! label names or values reads terms with a [`TermScan`] in place of the members.

mod build;
mod directory;
mod largest;
mod members;
mod merge;
mod row;
mod search;
mod term;
mod term_rows;
mod term_scan;

pub(crate) use build::build;
pub(crate) use directory::{Directory, Field as IndexField};
pub(crate) use largest::largest;
pub(crate) use members::{Member, MemberRow, decode as decode_members};
pub(crate) use merge::{all_members, merge};
pub(crate) use row::MISSING;
pub(crate) use search::{Condition, MatchedOrdinals, Search};
pub(crate) use term_rows::TermRow;
pub(crate) use term_scan::TermScan;

#[cfg(test)]
#[path = "index_test.rs"]
mod tests;
