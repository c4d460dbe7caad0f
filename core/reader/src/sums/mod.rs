//! Aggregation pushdown: computes `rate`, `increase`, the values of counters, and aggregations of
//! them, for all data that is stored as deltas. It builds no series for the groups that it reads
//! (decision 0074).
//!
//! An **output** is one series or histogram of the result: `sum by (service_name)` has one for each
//! service. The groups that add to it are its **members**. They are either the original **label
//! sets**, or **aggregates**, which are sums by service that the edges have computed (decision
//! 0075).
//!
//! ```text
//! selector ─▶ parts ─planner─▶ aggregates or label sets ─▶ members of each output ─▶ units
//!                                                                                      │ windows
//!   series ◀─finish─ sums of an output ◀─┬─────────────────────────────────── Adder ◀──┘
//!                                        └── the encoded sums of other cores
//! ```
//!
//! Windows are added as integers, and only the sums of an output are converted to floats. So the
//! result does not depend on the order of the windows, nor on whether the edges or the store have
//! already added some of them up.

pub(crate) mod adder;
pub(crate) mod deleted;
mod floats;
mod histograms;
pub(crate) mod job;
mod members;
mod needed_windows;
mod output_index;
mod output_sums;
mod planner;
pub(crate) mod reader;
pub(crate) mod reason;
mod rebucketing;
pub(crate) mod request;
pub(crate) mod scan;
pub(crate) mod shared;
mod step_lookup;
mod step_ranges;
mod table;
mod top_k;
mod units;
