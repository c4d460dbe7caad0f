//! Finds incidents in the requests of services: what has changed, where the change arises, and the
//! labels that account for it.
//!
//! ```text
//! aggregates ─detection─▶ changes ─incident─▶ roots, groups ─records─▶ stored incidents
//!                                      │                                      │
//!   label sets of one service ─scan─▶ Cause                                   ▼
//!                                                               overview, explanation: the API
//! ```
//!
//! The requests of a service are its server and consumer spans, and its spans without a parent.
//! The evaluator of rules runs a [`Watcher`] for each tenant. The API only reads its records.
//!
//! Decisions 0041, 0051 and 0085 in `docs/decisions` give the reasons for the tests and their
//! thresholds.

mod aggregates;
mod causes;
mod change;
mod detection;
mod explanation;
mod heatmap;
mod incident;
mod offset;
mod overview;
mod reader;
#[cfg(test)]
mod reads_test;
mod records;
mod scan;
mod statistics;
mod subject;
mod text;
mod timeline;
mod totals;

pub use aggregates::{Aggregates, Names, Query, Row, Targets};
pub use causes::{Cause, Question};
pub use change::{ChangeKind, Impact, STEP};
pub use detection::Gap;
pub use explanation::{Explanation, explain};
pub use heatmap::{Heatmap, heatmap};
pub use incident::{ChangeSummary, Incident, IncidentState, Record, Revision};
pub use overview::{CallSummary, Count, Overview, OverviewRequest, Service, overview};
pub use reader::{Period, Reader};
pub use records::{Examination, Present, Priority, Progress, Watcher, proto};
pub use subject::{Slice, Subject, Target};
pub use totals::Totals;
