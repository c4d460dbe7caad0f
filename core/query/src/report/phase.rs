//! The phases of a query, and the time that each has taken.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::Serialize;
use tokio::time::Instant;
use ts_rs::TS;

use super::seconds;

/// A phase of a query's execution: a kind of work or waiting whose time is measured. The spans that
/// trace a phase are named after it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, TS)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
pub enum Phase {
    WaitForSlot,
    WaitForMemory,
    Parse,
    /// Reading the data of selectors. It consists of the phases `open`, `find`, `read`,
    /// `read_from_core` and `merge`.
    Select,
    Open,
    Find,
    Read,
    ReadFromCore,
    Merge,
    Evaluate,
    Sort,
    /// For a request to delete series: the shards find the matching series and replicate the
    /// deletion.
    Delete,
    Encode,
    Send,
}

impl Phase {
    pub(super) fn from_span_name(name: &str) -> Option<Phase> {
        Some(match name {
            "wait_for_slot" => Phase::WaitForSlot,
            "wait_for_memory" => Phase::WaitForMemory,
            "parse" => Phase::Parse,
            "select" => Phase::Select,
            "open" => Phase::Open,
            "find" => Phase::Find,
            "read" => Phase::Read,
            "read_from_core" => Phase::ReadFromCore,
            "merge" => Phase::Merge,
            "evaluate" => Phase::Evaluate,
            "sort" => Phase::Sort,
            "delete" => Phase::Delete,
            "encode" => Phase::Encode,
            "send" => Phase::Send,
            _ => return None,
        })
    }
}

/// For each phase, the time in which at least one of its spans was open. Eight tasks that read side
/// by side for a second count as one second.
#[derive(Default)]
pub(super) struct PhaseTimes(BTreeMap<Phase, Stopwatch>);

struct Stopwatch {
    open_spans: usize,
    /// When the phase last became active, that is, when its number of open `tracing` spans rose
    /// from zero.
    started: Instant,
    before: Duration,
}

impl PhaseTimes {
    pub(super) fn open(&mut self, phase: Phase, now: Instant) {
        let stopped = Stopwatch { open_spans: 0, started: now, before: Duration::ZERO };
        let watch = self.0.entry(phase).or_insert(stopped);
        if watch.open_spans == 0 {
            watch.started = now;
        }
        watch.open_spans += 1;
    }

    pub(super) fn close(&mut self, phase: Phase, now: Instant) {
        let Some(watch) = self.0.get_mut(&phase) else { return };
        watch.open_spans -= 1;
        if watch.open_spans == 0 {
            watch.before += now - watch.started;
        }
    }

    /// Returns the time of each phase up to `now` in seconds, including spans that are still open.
    pub(super) fn until(&self, now: Instant) -> BTreeMap<Phase, f64> {
        self.0
            .iter()
            .map(|(phase, watch)| {
                let total = match watch.open_spans {
                    0 => watch.before,
                    _ => watch.before + (now - watch.started),
                };
                (*phase, seconds(total))
            })
            .collect()
    }
}
