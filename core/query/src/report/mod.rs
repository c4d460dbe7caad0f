//! Reports of what a query has read, and where its time went (decision 0077).
//!
//! The query path only opens spans of `tracing`, with the target [`TARGET`]. The [`layer()`] adds
//! up those under the root span of a [`Recording`]:
//!
//! ```text
//! request                                  the root: one for each request or query of a rule
//! ├─ wait_for_slot, parse                  a span with the name of a Phase is timed
//! ├─ select{selector, scan}                one read, with its own phases and counts
//! │  ├─ event{depth, operator}             each operator of the tree that the selector resolves to
//! │  ├─ open
//! │  ├─ event{source, reason, label}       whether it reads aggregates, and why not
//! │  ├─ find{label_sets}, read             in any number of tasks
//! │  ├─ read_from_core                     the core's response has the counts of its own recording
//! │  └─ merge
//! └─ evaluate, sort, encode, send
//! ```
//!
//! * A span belongs to the query of its parent, so a task that works for a query has to run in the
//!   span that started it.
//! * Spans are added up and not kept. The memory of a recording does not grow with their number.
//! * A report can be taken at any time, and includes the work that is still going on. So a query
//!   that times out or is cancelled has one too.
//! * Without the layer, as in the simulator, the spans are disabled and reports are empty.

mod collector;
mod counts;
mod layer;
mod phase;
mod query_report;
mod recording;
mod slow_queries;

use std::fmt::{self, Write};
use std::time::Duration;

pub use self::counts::Counts;
pub use self::layer::layer;
pub use self::phase::Phase;
pub use self::query_report::{CoreReport, OperatorReport, QueryReport, ReadReport};
pub use self::recording::{Recording, current_report};
pub use self::recording::{add_other_core, current_counters};
pub use self::slow_queries::{QueryDescription, Requester, SlowQueries, SlowQuery, WatchedQuery};

/// The target of the spans and events from which reports are made.
pub const TARGET: &str = "tributary::query";

/// Formats a text that may be very long, and ends it with "…" after at most `max_bytes`.
fn abbreviated(text: impl fmt::Display, max_bytes: usize) -> String {
    let mut start = LimitedText { text: String::new(), max_bytes };
    if write!(start, "{text}").is_err() {
        start.text.push('…');
    }
    start.text
}

struct LimitedText {
    text: String,
    max_bytes: usize,
}

impl Write for LimitedText {
    fn write_str(&mut self, more: &str) -> fmt::Result {
        let end = more.floor_char_boundary(self.max_bytes - self.text.len());
        self.text.push_str(&more[..end]);
        if end < more.len() { Err(fmt::Error) } else { Ok(()) }
    }
}

/// Converts a duration to seconds, truncated to whole microseconds so that it is short in JSON.
fn seconds(duration: Duration) -> f64 {
    duration.as_micros() as f64 / 1e6
}

#[cfg(test)]
#[path = "report_test.rs"]
pub(crate) mod tests;
