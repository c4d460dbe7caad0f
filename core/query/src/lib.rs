//! A PromQL engine that reads its series through an interface.
//!
//! A query passes these stages. Only `fetch` waits for anything:
//!
//! ```text
//! text ─parse─▶ syntax tree ─compile─▶ logical plan ─rules─▶ plan: operations and scans
//!                      ┌──────────────────────────────────────┘ fetch: SeriesSource, the only IO
//!                      ▼
//!               partial results ─eval─▶ columns ─▶ QueryResult ─json─▶ what clients read
//! ```
//!
//! * Parsing rejects text that would overflow the stack of the underlying parser or make it panic
//!   (`parse`).
//! * A plan is a value. Named rules move aggregations, quantiles and `topk` into its scans
//!   (`plan`).
//! * A source computes as much of a scan as it can, and the engine finishes the rest (`fetcher`).
//! * Evaluation works on columns: every operator computes the values of a series for *all*
//!   evaluation times at once. Evaluation does no IO, and is split into portions between which the
//!   engine yields to other tasks (`eval`).
//!
//! Storage is behind the interface in [`source`], which the crate `tributary-reader` implements with
//! the help of [`pushdown`]. HTTP is in another crate too: [`json`] writes the `data` object of a
//! response. All stages run in spans of `tracing`, from which [`report`] tells what a query has read
//! and where its time went.

mod annotations;
mod answer;
mod engine;
mod error;
mod eval;
mod fetcher;
mod fine;
mod holds;
pub mod json;
mod lineage;
mod memory;
mod native_column;
pub mod notation;
mod options;
mod parse;
mod parsed_query;
mod plan;
pub mod pushdown;
pub mod report;
mod rollups;
mod scan;
mod several_tenants;
mod shared_histogram;
pub mod source;
mod steps;
mod syntax;
mod warning;

pub use answer::{QueryResult, RangeSeries, Sample, SampleCounts, Value};
pub use engine::{Engine, Params};
pub use error::{Error, ErrorType};
pub use fine::{FineHistogram, FineHistograms, HistogramSeries, HistogramSum, Statistic};
pub use lineage::{Lineage, Source};
pub use memory::{MemoryCheck, MemoryDenied, POINT_BYTES};
pub use native_column::NativeColumn;
pub use options::{OnLarge, Options};
pub use parse::{RegexBudget, parse_selector, parse_selectors, written_matchers};
pub use parsed_query::ParsedQuery;
pub use plan::{Optimization, PlanStep, function_names, selectors};
pub use several_tenants::SeveralTenants;
pub use shared_histogram::SharedHistogram;
pub use steps::{MAX_DISTANCE, Steps};
pub use syntax::{format_query, syntax_tree};
pub use warning::{Warning, WarningKind};
