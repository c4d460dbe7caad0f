//! Finds what has changed in the requests of services, and the labels that account for the change.
//!
//! ```text
//! counts by service and step ─▶ History ─▶ Change: what, since when ──────────────────▶ overview
//!                                             └─▶ counts by group, of two periods ─ scan ─▶ Cause
//! ```
//!
//! Every span is a request here, and all numbers are exact counts unless the spans were sampled. `docs/decisions/0041-causes-are-found-by-a-scan-over-labels.md` gives the reasons
//! for the tests and their thresholds.

mod causes;
mod change;
mod heatmap;
mod history;
mod overview;
mod reader;
mod scan;
mod statistics;

pub use causes::{Cause, Explanation, explain};
pub use change::{Change, ChangeKind};
pub use heatmap::{Heatmap, heatmap};
pub use overview::{Overview, Service, overview};
pub use reader::{Period, Reader};
