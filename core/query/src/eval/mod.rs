//! Evaluates a program over fetched samples.
//!
//! Every operator computes all evaluation times of a series at once. So work that depends only on
//! labels, such as grouping and matching, is done once per query instead of once per step, and the
//! inner loops run over arrays. Nothing here reads a clock, waits, or recurses;
//! [`Evaluation::advance`] does a bounded portion of work and returns.
//!
//! | operator | unit of work |
//! |---|---|
//! | `lookup`, `rate`, `over_time` | a series |
//! | `negate`, `map`, `with_scalar` | a row |
//! | `aggregate` | a row, into its group |
//! | `top`, `by_step` | a group |
//! | `vector_match`, `many_to_one`, `set` | the rows of both sides that match |
//! | `histogram_quantile` | a histogram |
//! | `native`: range functions and sums of native histograms | a cell |
//!
//! The semantics are those of Prometheus 3.12: windows and lookback exclude their start, a stale
//! marker ends a series, and the metric name is dropped when a value is no longer that metric's.

mod aggregate;
mod binary;
mod by_step;
mod elementwise;
mod evaluation;
mod frame;
mod histogram;
mod key;
mod map;
mod meter;
mod native;
mod negate;
mod operator;
mod ranges;
mod relabel;
mod statistics;
mod top;

pub use aggregate::AggregateRow;
pub(crate) use evaluation::{Evaluation, Instruction, Progress};
pub(crate) use frame::Frame;
pub use frame::is_metadata;
pub(crate) use key::KeyOf;
pub(crate) use meter::Meter;
pub(crate) use operator::{Operand, wrong_operands};
pub(crate) use ranges::rate::increases;
pub use ranges::samples::is_stale;
pub(crate) use ranges::samples::{Samples, prepare};
pub(crate) use ranges::windows::SelectorRanges;
pub use top::order;
