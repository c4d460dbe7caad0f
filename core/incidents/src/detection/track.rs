//! What is known about one subject: its latest steps, the time before them, and its changes. No IO.

use std::collections::VecDeque;

use tributary_time::{Millis, Timestamp};

use super::WARM_UP;
use super::onset::{self, Step};
use crate::change::{Change, ChangeKind, Phase, STEP};
use crate::totals::{Compared, LEAST_ADDED_MS, MISSED_REQUESTS, Totals};

/// A change that is part of an incident counts as normal after this time.
pub(super) const NORMAL_AFTER: Millis = Millis::DAY;
/// A change that is not part of an incident counts as normal after this time.
const IGNORED_NORMAL_AFTER: Millis = Millis::HOUR;
/// The number of latest steps with requests that are kept individually for each service or pair of
/// caller and callee. The start of a change is searched among them.
const RECENT_STEPS: usize = 32;
pub(super) const RECENT: Millis = STEP.saturating_mul(RECENT_STEPS as i64);
/// The time constant of the exponential decay with which old steps fade from the baseline.
const MEMORY_MS: f64 = 30.0 * 60_000.0;
/// The number of spans at or below which the baseline stops decaying, so that a service with few
/// requests keeps one.
const KEPT_SPANS: f64 = 100.0;
/// The number of failures below which the baseline of the error rate does not decay. Fewer leave
/// the usual error rate so uncertain that even a tenfold rise could be chance. This applies only
/// until the baseline covers `WARM_UP`, which is what a new examiner reads, so that a replay gets
/// the same result.
const KEPT_FAILURES: f64 = 20.0;
/// How long a service must have had requests before it can be reported as stopped, or as having
/// less traffic.
const STEADY: Millis = Millis::from_mins(5);
/// A service counts as stopped only after it has had no requests for this many times its longest
/// recent pause between requests.
const PAUSES_UNTIL_STOPPED: f64 = 3.0;
/// The factor by which the remembered longest pause between a service's requests decays with each
/// step that has requests.
const PAUSE_FADING: f64 = 0.998;
/// The factor by which the error rate or the latency has to jump during a change for the change's
/// start to be moved to that jump.
const ESCALATION: f64 = 3.0;

#[derive(Default)]
pub(super) struct Track {
    recent: VecDeque<Cell>,
    /// The baselines for failures, latency and traffic, indexed by `Aspect`. Each is the decaying
    /// sum of the steps that have left `recent` and had no change in that aspect.
    earlier: [Totals; 3],
    pub(super) changes: Vec<Candidate>,
    /// The start of the first step with requests, and the end of the last one.
    pub(super) first_seen: Timestamp,
    pub(super) last_seen: Timestamp,
    /// The time since which no spans have been missing and the traffic has had no change.
    steady_since: Timestamp,
    longest_pause_ms: f64,
}

/// A detected change, with the examiner's decision on whether it is part of an incident.
pub(super) struct Candidate {
    pub(super) change: Change,
    pub(super) is_symptom: bool,
    /// The weight of the change's impact when it was last judged not to be part of an incident, or
    /// 0 if it never was.
    pub(super) dismissed_at: f64,
}

/// The totals of one service or pair of caller and callee in one step. They are stored as `f32` to
/// halve their size, since there can be a million cells.
#[derive(Clone, Copy)]
pub(super) struct Cell {
    pub(super) start: Timestamp,
    fields: [f32; Totals::FIELDS],
    /// One bit for each `Aspect`, which is set if this step is part of a change in it.
    changed: u8,
}

/// A property of requests or calls that can change independently of the others, and so has its own
/// baseline.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Aspect {
    Failures,
    Latency,
    Traffic,
}

impl Track {
    /// Continues a change that an earlier examiner has found. Its steps are not counted again.
    pub(super) fn resume(&mut self, change: Change) {
        let is_known = |known: &Candidate| {
            known.change.kind == change.kind && known.change.since == change.since
        };
        if change.phase != Phase::Accepted && !self.changes.iter().any(is_known) {
            self.earlier[Aspect::for_kind(change.kind) as usize] = change.totals.usual;
            self.changes.push(Candidate { change, is_symptom: true, dismissed_at: 0.0 });
        }
    }

    /// Adds the next step, updates the open changes with it, and looks for new ones. A fall in
    /// traffic is looked for only in the requests of a service (`is_service`), and only if no spans
    /// of the step are missing (`is_complete`).
    pub(super) fn add_step(
        &mut self,
        start: Timestamp,
        totals: Totals,
        is_complete: bool,
        is_service: bool,
    ) {
        let end = start + STEP;
        self.changes.retain(|known| known.change.is_open() || known.change.last_seen > start);
        let has_traffic_change = self.has_change(Aspect::Traffic);
        if has_traffic_change || !is_complete {
            self.steady_since = end;
        }
        if totals.requests > 0.0 {
            self.push(start, totals, is_complete);
        }
        for at in 0..self.changes.len() {
            self.follow(at, totals.lasting(STEP), end, is_complete);
        }
        if totals.requests > 0.0 {
            for aspect in [Aspect::Failures, Aspect::Latency] {
                if !self.has_change(aspect) && self.is_suspicious(aspect, totals) {
                    self.open(self.find_onset(aspect, end));
                }
            }
        }
        let has_stopped = self.changes.iter().any(|known| known.change.kind == ChangeKind::Stopped);
        if is_service && is_complete && !has_stopped {
            if totals.requests == 0.0 {
                self.open(self.find_stop(end));
            } else if !has_traffic_change {
                self.open(self.find_drop(totals, end));
            }
        }
    }

    /// Returns the totals from `since` to `end`, together with the baseline before `since`.
    pub(super) fn compare(&self, since: Timestamp, end: Timestamp) -> Compared {
        let first = self.recent.partition_point(|cell| cell.start < since);
        let mut now: Totals =
            self.recent.range(first..).filter(|cell| cell.start < end).map(Cell::totals).sum();
        if first == 0 && self.recent.len() == RECENT_STEPS && now.requests > 0.0 {
            let covered = end - self.recent[0].start;
            now = now.scaled((end - since).as_ms() as f64 / covered.as_ms() as f64);
        }
        let [failures, latency, traffic] = Aspect::ALL.map(|aspect| self.usual(aspect, first));
        let mut usual = latency;
        usual.failures = failures.failed_share() * usual.requests;
        usual.seen_failures = failures.seen_share_of_failures() * usual.failures;
        if traffic.per_second() > 0.0 {
            usual.duration_ms = 1000.0 * usual.requests / traffic.per_second();
        }
        Compared { now: now.lasting(end - since), usual }
    }

    /// Moves the start of the change with the index `at` to a later step, if the change became much
    /// larger there (`ESCALATION`).
    pub(super) fn correct_start(&mut self, at: usize) {
        let change = &self.changes[at].change;
        if change.is_of_traffic() {
            return;
        }
        let Compared { now: whole, usual } = change.totals;
        let is_inside = |cell: &&Cell| (change.since..change.last_seen).contains(&cell.start);
        let steps: Vec<_> =
            self.recent.iter().filter(is_inside).map(|cell| cell.step(false)).collect();
        let Some(later) = onset::find(change.kind, usual, &steps, change.last_seen) else { return };
        let before = whole - later.totals.now;
        if later.since > change.since
            && later.figure(later.totals.now) >= ESCALATION * later.figure(before)
        {
            self.changes[at].change = later;
        }
    }

    /// The number of requests per step according to the baseline. It is 0 in the first minutes,
    /// before any step has left `recent`.
    pub(super) fn usual_per_step(&self) -> f64 {
        self.earlier[Aspect::Traffic as usize].per_second() * STEP.as_secs_f64()
    }

    pub(super) fn heap_bytes(&self) -> usize {
        self.recent.capacity() * size_of::<Cell>()
            + self.changes.capacity() * size_of::<Candidate>()
    }

    fn push(&mut self, start: Timestamp, totals: Totals, is_complete: bool) {
        if self.recent.is_empty() {
            self.first_seen = start;
            self.last_seen = start;
        }
        let pause = (start - self.last_seen.max(self.steady_since)).max(Millis::ZERO);
        self.longest_pause_ms = (PAUSE_FADING * self.longest_pause_ms).max(pause.as_ms() as f64);
        self.last_seen = start + STEP;
        if self.recent.len() == RECENT_STEPS
            && let Some(oldest) = self.recent.pop_front()
        {
            self.remember(oldest);
        }
        let mut cell = Cell::new(start, totals.lasting(pause + STEP));
        for known in &self.changes {
            if known.change.since <= start {
                cell.mark(Aspect::for_kind(known.change.kind), true);
            }
        }
        if !is_complete {
            cell.mark(Aspect::Traffic, true);
        }
        self.recent.push_back(cell);
    }

    fn remember(&mut self, cell: Cell) {
        let totals = cell.totals();
        let fading = 1.0 - (totals.duration_ms / MEMORY_MS).min(0.5);
        for aspect in Aspect::ALL.into_iter().filter(|aspect| cell.is_usual(*aspect)) {
            let earlier = &mut self.earlier[aspect as usize];
            let lacks_failures = aspect == Aspect::Failures
                && earlier.seen_failures < KEPT_FAILURES
                && earlier.duration_ms < WARM_UP.as_ms() as f64;
            let fades = earlier.seen > KEPT_SPANS && !lacks_failures;
            *earlier = earlier.scaled(if fades { fading } else { 1.0 }) + totals;
        }
    }

    fn follow(&mut self, at: usize, step: Totals, end: Timestamp, is_complete: bool) {
        let Candidate { change, is_symptom, .. } = &mut self.changes[at];
        if !change.is_open() || end <= change.last_seen {
            return;
        }
        let lifetime = if *is_symptom { NORMAL_AFTER } else { IGNORED_NORMAL_AFTER };
        // Incomplete data can show that the traffic is back, but not that it is missing.
        let seems_missing =
            step.requests == 0.0 || (change.is_of_traffic() && change.shows_in(step));
        if end - change.last_seen >= lifetime {
            change.phase = Phase::Ended;
        } else if is_complete || !seems_missing {
            change.follow(step, end);
        }
        let aspect = Aspect::for_kind(change.kind);
        let usual_from = if change.phase == Phase::Ended {
            change.last_seen
        } else if change.last_seen - change.since >= lifetime {
            change.phase = Phase::Accepted;
            self.earlier[aspect as usize] = Totals::default();
            for cell in &mut self.recent {
                cell.mark(aspect, true);
            }
            change.since
        } else {
            return;
        };
        for cell in &mut self.recent {
            if cell.start >= usual_from {
                cell.mark(aspect, false);
            }
        }
    }

    fn open(&mut self, change: Option<Change>) {
        let Some(change) = change else { return };
        for cell in &mut self.recent {
            if cell.start >= change.since {
                cell.mark(Aspect::for_kind(change.kind), true);
            }
        }
        self.changes.push(Candidate { change, is_symptom: false, dismissed_at: 0.0 });
    }

    fn has_change(&self, aspect: Aspect) -> bool {
        self.changes.iter().any(|known| Aspect::for_kind(known.change.kind) == aspect)
    }

    /// The baseline for failures, latency or traffic just before the step with the index `before`
    /// in `recent`.
    fn usual(&self, aspect: Aspect, before: usize) -> Totals {
        let usual = self.recent.range(..before).filter(|cell| cell.is_usual(aspect));
        self.earlier[aspect as usize] + usual.map(Cell::totals).sum()
    }

    /// Whether the latest step has a higher error rate or latency than the baseline. This cheap
    /// test spares most steps the search for the start of a change.
    fn is_suspicious(&self, aspect: Aspect, latest: Totals) -> bool {
        let earlier = self.earlier[aspect as usize];
        match aspect {
            Aspect::Failures => latest.failed_share() > earlier.failed_share(),
            _ => {
                latest.mean_ms()
                    > earlier.mean_ms() + LEAST_ADDED_MS.max(earlier.mean_ms() / 5.0) / 2.0
            }
        }
    }

    fn find_onset(&self, aspect: Aspect, end: Timestamp) -> Option<Change> {
        let first = self.recent.iter().rposition(|cell| cell.has_changed(aspect));
        let first = first.map_or(0, |last_changed| last_changed + 1);
        let steps: Vec<_> =
            self.recent.range(first..).map(|cell| cell.step(cell.is_usual(aspect))).collect();
        let kind = if aspect == Aspect::Failures { ChangeKind::Failures } else { ChangeKind::Slow };
        onset::find(kind, self.usual(aspect, first), &steps, end)
    }

    fn find_stop(&self, end: Timestamp) -> Option<Change> {
        // While the traffic is only lower, the time without requests counts all the same.
        let has_dropped = self.has_change(Aspect::Traffic);
        let since =
            if has_dropped { self.last_seen } else { self.last_seen.max(self.steady_since) };
        let silence = end - since;
        if silence < 2 * STEP
            || (silence.as_ms() as f64) < PAUSES_UNTIL_STOPPED * self.longest_pause_ms
        {
            return None;
        }
        let usual = self.usual(Aspect::Traffic, self.recent.len());
        let latest = self.recent.iter().rev().take((STEADY / STEP) as usize);
        let latest: Totals = latest.map(Cell::totals).sum();
        let per_second = usual.per_second().min(latest.per_second());
        let missed = usual.seen_share() * per_second * silence.as_ms() as f64 / 1000.0;
        let now = Totals::default().lasting(silence);
        (missed >= MISSED_REQUESTS && usual.duration_ms >= STEADY.as_ms() as f64)
            .then(|| Change::new(ChangeKind::Stopped, since, end, Compared { now, usual }))
    }

    fn find_drop(&self, latest: Totals, end: Timestamp) -> Option<Change> {
        let usual_per_step = self.usual_per_step();
        if usual_per_step > 0.0 && latest.requests > usual_per_step / 2.0 {
            return None;
        }
        // A service begins somewhere within its first step.
        let start = (end - RECENT).max(self.steady_since).max(self.first_seen + STEP);
        let count = ((end - start) / STEP) as usize;
        let mut steps = vec![Totals::default().lasting(STEP); count];
        let first = self.recent.partition_point(|cell| cell.start < start);
        for cell in self.recent.range(first..) {
            steps[((cell.start - start) / STEP) as usize] = cell.totals().lasting(STEP);
        }
        let steady_steps = (STEADY / STEP) as usize;
        onset::find_drop(self.usual(Aspect::Traffic, first), &steps, steady_steps, end)
    }
}

impl Cell {
    pub(super) fn new(start: Timestamp, totals: Totals) -> Self {
        Cell { start, fields: totals.to_array().map(|field| field as f32), changed: 0 }
    }

    pub(super) fn totals(&self) -> Totals {
        Totals::from_array(self.fields.map(f64::from))
    }

    fn step(&self, is_usual: bool) -> Step {
        Step { start: self.start, totals: self.totals(), is_usual }
    }

    fn has_changed(&self, aspect: Aspect) -> bool {
        self.changed & 1 << aspect as u8 != 0
    }

    /// Whether this step may count toward the baseline of an aspect, because it has no change in
    /// it. A step with a rise in failures does not count for latency either, since requests that
    /// fail may be much faster.
    fn is_usual(&self, aspect: Aspect) -> bool {
        !(self.has_changed(aspect)
            || (aspect == Aspect::Latency && self.has_changed(Aspect::Failures)))
    }

    fn mark(&mut self, aspect: Aspect, has_changed: bool) {
        self.changed = self.changed & !(1 << aspect as u8) | u8::from(has_changed) << aspect as u8;
    }
}

impl Aspect {
    const ALL: [Aspect; 3] = [Aspect::Failures, Aspect::Latency, Aspect::Traffic];

    fn for_kind(kind: ChangeKind) -> Self {
        match kind {
            ChangeKind::Failures => Aspect::Failures,
            ChangeKind::Slow => Aspect::Latency,
            ChangeKind::Traffic | ChangeKind::Stopped => Aspect::Traffic,
        }
    }
}

#[cfg(test)]
#[path = "track_test.rs"]
mod tests;
