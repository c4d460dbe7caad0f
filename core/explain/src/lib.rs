//! Finds what has changed in the requests of services, where the change arises, and the labels that
//! account for it.
//!
//! ```text
//! counts by service, and by call ─▶ History ─▶ Change: what, since when
//!                                      │          └─ tracer: follows the calls ─▶ Root ─┬─▶ Incident
//!                                      └─▶ counts by group, of two periods ─ scan ─▶ Cause ─┘
//! ```
//!
//! The requests of a service are its server and consumer spans, and its spans without a parent.
//! Changes are found in the aggregates by service and by peer. Groups are read only to name the
//! labels of a change, and only those of one service at a time.
//!
//! Decisions 0041 and 0051 in `docs/decisions` give the reasons for the tests and their thresholds.

mod causes;
mod change;
mod explanation;
mod graph;
mod graph_reader;
mod heatmap;
mod histories;
mod history;
mod incident;
mod level_counts;
mod offset;
mod overview;
mod reader;
#[cfg(test)]
mod reads_test;
mod scan;
mod sentence;
mod statistics;
mod text;
mod tracer;

pub use causes::Cause;
pub use change::{Change, ChangeKind};
pub use explanation::{Explanation, explain, explain_alone, ongoing_incidents};
pub use graph::CallSummary;
pub use heatmap::{Heatmap, heatmap};
pub use incident::Incident;
pub use overview::{Count, Overview, Service, overview};
pub use reader::{Period, Reader};
