//! The types in which series are selected, which the PromQL engine and the store share. With them
//! here, neither depends on the other.
//!
//! - [`Matcher`]: a condition on one label. [`guarded_search`] runs regular expressions.
//! - [`Listing`]: the distinct label names, label values or label sets of the selected series.
//! - [`ReadCounters`]: how much a read has loaded and decoded.

mod listing;
mod matcher;
mod read_counters;
mod slow_searches;

pub use listing::{Listing, ListingSubject};
pub use matcher::{
    CandidateValues, InvalidRegex, MatchOp, Matcher, REGEX_SIZE_LIMIT_BYTES, ValuePrefix,
};
pub use read_counters::{ReadCounters, ReadCounts};
pub use slow_searches::guarded_search;
