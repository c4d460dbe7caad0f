//! Adds up the spans of one query.

use std::collections::BTreeMap;
use std::fmt::Debug;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;
use tracing::field::{Field, Visit};
use tributary_proto::query as proto;
use tributary_selection::ReadCounters;

use super::phase::PhaseTimes;
use super::{
    CoreReport, Counts, OperatorReport, Phase, QueryReport, ReadReport, abbreviated, seconds,
};

/// The most reads of selectors that a query's report lists. It keeps the slowest.
pub(super) const MAX_READS: usize = 10;
/// The most operators that the report of one read lists.
const MAX_OPERATORS: usize = 32;
/// The maximum length of an operator, a selector, a reason or a label in a report, in bytes.
const MAX_TEXT_BYTES: usize = 300;

/// The number of a read within its query.
pub(super) type ReadId = usize;

pub(super) struct Collector {
    began: Instant,
    phases: PhaseTimes,
    /// The number of reads that have begun.
    reads: usize,
    running: BTreeMap<ReadId, RunningRead>,
    /// The slowest of the reads that have ended, beginning with the slowest.
    slowest: Vec<ReadReport>,
    /// The amount of data that the finished reads have read together.
    counts: Counts,
}

/// The read of a selector that is in progress. It collects the fields of its `tracing` span, and of
/// the spans and events inside that.
pub(super) struct RunningRead {
    began: Instant,
    phases: PhaseTimes,
    /// The counters to which this core's shards add what they read.
    pub(super) counters: Arc<ReadCounters>,
    label_sets: u64,
    /// A reason for reading label sets instead of aggregates, which the report shows in place of
    /// the planner's. It is set when the request was rewritten before planning, so that the
    /// planner's reason would not be about the user's query.
    overriding_reason: Option<String>,
    /// The part of the read's report that is recorded directly: its texts, and the work of other
    /// cores.
    report: ReadReport,
}

impl Collector {
    pub(super) fn new(began: Instant) -> Self {
        Collector {
            began,
            phases: PhaseTimes::default(),
            reads: 0,
            running: BTreeMap::new(),
            slowest: Vec::new(),
            counts: Counts::default(),
        }
    }

    pub(super) fn begin_read(&mut self, now: Instant) -> ReadId {
        let read = RunningRead {
            began: now,
            phases: PhaseTimes::default(),
            counters: Arc::default(),
            label_sets: 0,
            overriding_reason: None,
            report: ReadReport::default(),
        };
        self.reads += 1;
        self.running.insert(self.reads, read);
        self.phases.open(Phase::Select, now);
        self.reads
    }

    pub(super) fn end_read(&mut self, id: ReadId, now: Instant) {
        let Some(read) = self.running.remove(&id) else { return };
        let report = read.report(now);
        self.phases.close(Phase::Select, now);
        self.counts = self.counts.plus(report.counts);
        keep_if_slowest(&mut self.slowest, report);
    }

    pub(super) fn read(&mut self, id: Option<ReadId>) -> Option<&mut RunningRead> {
        self.running.get_mut(&id?)
    }

    /// Returns the phase times of a running read, or those of the whole query if `id` is `None`.
    pub(super) fn phases(&mut self, id: Option<ReadId>) -> Option<&mut PhaseTimes> {
        match id {
            Some(id) => self.running.get_mut(&id).map(|read| &mut read.phases),
            None => Some(&mut self.phases),
        }
    }

    pub(super) fn elapsed(&self) -> Duration {
        self.began.elapsed()
    }

    pub(super) fn report(&self, now: Instant) -> QueryReport {
        let mut counts = self.counts;
        let mut reads = self.slowest.clone();
        for read in self.running.values() {
            let report = read.report(now);
            counts = counts.plus(report.counts);
            keep_if_slowest(&mut reads, report);
        }
        QueryReport {
            seconds: seconds(now - self.began),
            phases: self.phases.until(now),
            counts,
            omitted_reads: self.reads - reads.len(),
            reads,
        }
    }
}

impl RunningRead {
    pub(super) fn add_other_core(&mut self, core: u64, read: &proto::ReadReport) {
        self.report.counts = self.report.counts.plus(Counts::from_message(read));
        let core = format!("{core:016x}");
        let cores = &mut self.report.other_cores;
        let index = cores.iter().position(|known| known.core == core).unwrap_or(cores.len());
        if index == cores.len() {
            cores.push(CoreReport { core, ..CoreReport::default() });
        }
        let sums = &mut cores[index];
        sums.seconds = ((sums.seconds * 1e6).round() + read.duration_us as f64) / 1e6;
        sums.rows = sums.rows.saturating_add(read.rows);
        sums.bytes = sums.bytes.saturating_add(read.bytes);
    }

    /// Adds an operator without a text. If a selector is resolved again, only its last tree is kept.
    fn begin_operator(&mut self, depth: usize) {
        let operators = &mut self.report.operators;
        if depth == 0 {
            operators.clear();
        }
        if operators.len() < MAX_OPERATORS {
            operators.push(OperatorReport { depth, text: String::new() });
        } else if operators.len() == MAX_OPERATORS {
            operators.push(OperatorReport { depth, text: "…".into() });
        }
    }

    fn report(&self, now: Instant) -> ReadReport {
        let own = Counts::from_store(self.counters.get(), self.label_sets);
        ReadReport {
            seconds: seconds(now - self.began),
            phases: self.phases.until(now),
            counts: self.report.counts.plus(own),
            reason: self.overriding_reason.clone().or_else(|| self.report.reason.clone()),
            ..self.report.clone()
        }
    }
}

impl Visit for RunningRead {
    fn record_u64(&mut self, field: &Field, value: u64) {
        match field.name() {
            "label_sets" => self.label_sets = self.label_sets.saturating_add(value),
            "depth" => self.begin_operator(value as usize),
            "scan" => self.report.scan = Some(value as usize),
            _ => {}
        }
    }

    fn record_str(&mut self, field: &Field, value: &str) {
        self.record_debug(field, &format_args!("{value}"));
    }

    fn record_debug(&mut self, field: &Field, value: &dyn Debug) {
        let text = || abbreviated(format_args!("{value:?}"), MAX_TEXT_BYTES);
        match field.name() {
            "selector" => self.report.selector = text(),
            "operator" => {
                let begun = self.report.operators.last_mut();
                if let Some(operator) = begun.filter(|operator| operator.text.is_empty()) {
                    operator.text = text();
                }
            }
            "source" => {
                // The reason for an earlier source no longer applies.
                self.report.source = Some(text());
                self.report.reason = None;
                self.report.label = None;
            }
            "reason" => self.report.reason = Some(text()),
            "overriding_reason" => self.overriding_reason = Some(text()),
            "label" => self.report.label = Some(text()),
            _ => {}
        }
    }
}

fn keep_if_slowest(slowest: &mut Vec<ReadReport>, read: ReadReport) {
    let position = slowest.partition_point(|other| other.seconds >= read.seconds);
    slowest.insert(position, read);
    slowest.truncate(MAX_READS);
}
