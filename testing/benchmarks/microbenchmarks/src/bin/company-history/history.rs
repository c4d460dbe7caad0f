//! Divides the history into parts, and generates their batches in the order of time.
//!
//! ```text
//! from                                                       windows_from      until
//!   │ every window │ one window an hour: … day −2 │ day −1 │ day 0 │ every window │
//! ```
//!
//! Drawing every span of a month would take hours. So only the last day of the hourly part is
//! counted, and the days before it repeat its deltas under their own versions and pods.

use std::collections::BTreeMap;
use std::ops::Range;

use clap::Args;
use tributary_model::Layout;
use tributary_traffic::company::{DAY_S, Traffic};

use crate::period::{Batches, Period, Selection};

const HOUR_S: u32 = 3600;
/// Limits the spans of a part with every window, and so its memory and its exemplars.
const MAX_PART_SPANS: u32 = 3_600_000;

#[derive(Args, Clone, Copy)]
pub(crate) struct History {
    #[arg(long)]
    pub(crate) shards: u16,
    /// The first second, since 1970
    #[arg(long)]
    pub(crate) from: u32,
    /// The second after the last one
    #[arg(long)]
    pub(crate) until: u32,
    /// Whole hours before this second have all their spans in their last window
    #[arg(long, default_value_t = 0)]
    pub(crate) windows_from: u32,
    /// The first second that has exemplars
    #[arg(long)]
    pub(crate) exemplars_from: u32,
    /// Leaves out the aggregates, to show what they take on disk. Queries are then wrong
    #[arg(long)]
    pub(crate) without_aggregates: bool,
}

pub(crate) struct Part {
    pub(crate) end_s: u32,
    pub(crate) batches: Batches,
    pub(crate) exemplars: BTreeMap<u16, Vec<u8>>,
}

impl History {
    pub(crate) fn parts(self, traffic: &Traffic) -> impl Iterator<Item = Part> {
        let start = self.from.next_multiple_of(HOUR_S).min(self.until);
        let end = (self.windows_from.min(self.until) / HOUR_S * HOUR_S).max(start);
        self.by_window(traffic, self.from..start)
            .chain(self.by_hour(traffic, start..end))
            .chain(self.by_window(traffic, end..self.until))
    }

    fn by_window(self, traffic: &Traffic, seconds: Range<u32>) -> impl Iterator<Item = Part> {
        let part_s = (MAX_PART_SPANS / traffic.company.spans_per_second).min(HOUR_S) / 60 * 60;
        let until = seconds.end;
        seconds.step_by(part_s as usize).map(move |start| {
            let end_s = until.min(start + part_s);
            let period = Period::count(traffic, start..end_s, window_s(), self.exemplars_from);
            let selection =
                Selection { without_aggregates: self.without_aggregates, ..Selection::default() };
            let batches = period.batches(self.shards, selection);
            Part { end_s, batches, exemplars: period.exemplars(self.shards) }
        })
    }

    fn by_hour(self, traffic: &Traffic, seconds: Range<u32>) -> impl Iterator<Item = Part> {
        let Range { start, end } = seconds;
        let last_day = Period::count(traffic, start.max(end - DAY_S)..end, HOUR_S, u32::MAX);
        (0..(end - start).div_ceil(DAY_S)).rev().map(move |days_earlier| {
            let without_aggregates = self.without_aggregates;
            let selection = Selection { days_earlier, after_s: start, without_aggregates };
            let batches = last_day.batches(self.shards, selection);
            Part { end_s: end - days_earlier * DAY_S, batches, exemplars: BTreeMap::new() }
        })
    }
}

/// The width of an edge's windows by default.
pub(crate) fn window_s() -> u32 {
    Layout::default().window_width().as_secs() as u32
}
