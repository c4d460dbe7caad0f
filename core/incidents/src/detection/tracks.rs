//! The tracks of all subjects of a tenant, and the steps that were read for them. No IO.

use std::collections::{BTreeMap, BTreeSet};

use tributary_model::PeerKind;
use tributary_time::{Millis, Timestamp};

use super::gap::Gap;
use super::track::{Candidate, Cell, Track};
use crate::aggregates::Row;
use crate::change::{Change, STEP};
use crate::incident::{Call, Graph};
use crate::subject::{Slice, Subject, Target};
use crate::totals::Totals;

/// The longest time by which the examination of a service or its calls is delayed because their
/// spans always arrive late, as they do behind a Collector with tail sampling.
pub(crate) const MAX_DELAY: Millis = STEP.saturating_mul(6);
/// The share of its usual requests that a step needs to count as arrived, when the delay of a
/// service's spans is measured.
const ARRIVED_SHARE: f64 = 2.0 / 3.0;
/// The time without requests after which the state of a service or its calls is forgotten.
const IDLE: Millis = Millis::from_hours(3);
/// The time within which the address of a new pod is expected to be mapped to its service. An
/// address that is still unnamed after it counts as an external host.
const NAMING: Millis = Millis::from_mins(30);
/// The share of a change's impact above which the changes in single regions or environments explain
/// it. The change in their sum is then not reported too.
const EXPLAINED_SHARE: f64 = 2.0 / 3.0;
const TRACK_BYTES: usize = 2048;

pub(super) struct Tracks {
    by_target: BTreeMap<Target, Vec<Sliced>>,
    count: usize,
    max_count: usize,
    /// Whether a service or its calls went unexamined for lack of memory since `max_count` was last
    /// set.
    pub(super) is_full: bool,
    /// The combinations of one environment and one region that have had requests, each with the end
    /// of its latest step with requests.
    slices: BTreeMap<Slice, Timestamp>,
    /// Whether the tenant has several environments. Only then is their sum examined too, which
    /// would otherwise repeat the single one.
    pub(super) has_environments: bool,
    /// Whether the tenant has several regions. Only then is the sum of each environment's regions
    /// examined too.
    pub(super) has_regions: bool,
    /// The number of requests of all services that were examined, by the start of their step.
    pub(super) requests: BTreeMap<Timestamp, f64>,
}

/// The detection state (the track) of a service or of the calls between two nodes, in one
/// environment and region or in a sum of them.
struct Sliced {
    slice: Slice,
    track: Track,
    /// The steps that were read but not yet added to `track`, the latest first.
    waiting: Vec<Cell>,
    /// The start of the next step to add to `track`.
    next_start: Timestamp,
    /// How far the examination stays behind the present, to wait for spans that are always late. It
    /// is the shortest delay with which a step's spans have arrived so far.
    delay: Millis,
}

impl Tracks {
    pub(super) fn new() -> Self {
        Tracks {
            by_target: BTreeMap::new(),
            count: 0,
            max_count: usize::MAX,
            is_full: false,
            slices: BTreeMap::new(),
            has_environments: false,
            has_regions: false,
            requests: BTreeMap::new(),
        }
    }

    /// Sets the approximate memory limit. Beyond it, new services and calls get no detection state,
    /// and so are not examined.
    pub(super) fn limit(&mut self, max_bytes: usize) {
        self.max_count = max_bytes / TRACK_BYTES;
        self.is_full = false;
    }

    pub(super) fn resume(&mut self, Subject { slice, target }: &Subject, change: Change) {
        self.note_slice(slice, change.last_seen);
        let target_tracks = self.by_target.entry(target.clone()).or_default();
        if !target_tracks.iter().any(|sliced| sliced.slice == *slice) {
            target_tracks.push(Sliced::new(slice.clone()));
            self.count += 1;
        }
        for sliced in target_tracks {
            if sliced.slice == *slice {
                sliced.track.resume(change.clone());
            }
        }
    }

    /// Drops the steps that were read but not examined, and forgets the services and calls that
    /// have no change and have had no requests for `IDLE`.
    pub(super) fn tidy(&mut self, now: Timestamp) {
        self.by_target.retain(|_, target_tracks| {
            target_tracks.retain_mut(|Sliced { track, waiting, .. }| {
                *waiting = Vec::new();
                !track.changes.is_empty() || track.last_seen > now - IDLE
            });
            !target_tracks.is_empty()
        });
        self.slices.retain(|_, last_seen| *last_seen > now - IDLE);
        self.count = self.by_target.values().map(Vec::len).sum();
    }

    /// Buffers the steps of one row of a read until `add_step` examines them, both for the row's
    /// own environment and region and for the sums that include it. The step with index 0 begins at
    /// `start`.
    pub(super) fn load(&mut self, start: Timestamp, Row { slice, target, steps }: Row<'_>) {
        let Some((last, _)) = steps.last() else { return };
        self.note_slice(slice, start + (*last as i64 + 1) * STEP);
        if !self.by_target.contains_key(target) {
            self.by_target.insert(target.clone(), Vec::new());
        }
        let target_tracks = self.by_target.get_mut(target).expect("it was inserted");
        let wanted = 1 + usize::from(self.has_regions) + usize::from(self.has_environments);
        if target_tracks.iter().filter(|sliced| sliced.slice.contains(slice)).count() < wanted {
            let all_regions = self.has_regions.then(|| slice.with_all_regions());
            let all_environments = self.has_environments.then(Slice::default);
            for slice in [Some(slice.clone()), all_regions, all_environments].into_iter().flatten()
            {
                if target_tracks.iter().any(|sliced| sliced.slice == slice) {
                    continue;
                }
                if self.count < self.max_count {
                    target_tracks.push(Sliced::new(slice));
                    self.count += 1;
                } else {
                    self.is_full = true;
                }
            }
        }
        for sliced in target_tracks.iter_mut().filter(|sliced| sliced.slice.contains(slice)) {
            sliced.load(start, steps);
        }
    }

    /// Measures from the buffered steps how late the spans of each service and of its calls arrive.
    pub(super) fn measure_delays(&mut self, present: Timestamp) {
        for Sliced { track, waiting, delay, .. } in self.by_target.values_mut().flatten() {
            let least = ARRIVED_SHARE * track.usual_per_step();
            if let Some(cell) = waiting.iter().find(|cell| cell.totals().requests >= least) {
                *delay = (present - cell.start - STEP).min(*delay);
            }
        }
    }

    /// Takes over the delays of spans from `others`, which have measured them for longer, wherever
    /// those are shorter. A service that has just stopped would otherwise seem to be one whose
    /// spans are always late.
    pub(super) fn adopt_delays(&mut self, others: &Tracks) {
        for (target, target_tracks) in &mut self.by_target {
            for other in others.by_target.get(target).into_iter().flatten() {
                if let Some(own) = target_tracks.iter_mut().find(|own| own.slice == other.slice) {
                    own.delay = own.delay.min(other.delay);
                }
            }
        }
    }

    /// Examines the buffered step that begins at `start` for all services and calls. It skips those
    /// that already have this step, and those whose spans usually arrive too late to be there at
    /// `present`.
    pub(super) fn add_step(&mut self, start: Timestamp, present: Timestamp, gaps: &[Gap]) {
        let end = start + STEP;
        let mut incomplete = Vec::new();
        for gap in gaps.iter().filter(|gap| gap.overlaps(start, end)) {
            let is_affected =
                |slice: &&Slice| slice.region.as_ref().is_some_and(|region| gap.affects(region));
            incomplete.extend(self.slices.keys().filter(is_affected).map(|slice| (gap, slice)));
        }
        let mut requests = 0.0;
        for (target, target_tracks) in &mut self.by_target {
            for Sliced { slice, track, waiting, next_start, delay } in target_tracks {
                if start < *next_start || end + *delay > present {
                    continue;
                }
                *next_start = end;
                let cell = waiting.pop_if(|cell| cell.start == start);
                let mut totals = cell.as_ref().map(Cell::totals).unwrap_or_default();
                let is_complete = !incomplete
                    .iter()
                    .any(|(gap, other)| slice.contains(other) && gap.may_lack(target.service()));
                if slice.region.is_some() {
                    requests += if target.is_service() { totals.requests } else { 0.0 };
                } else if !is_complete {
                    // The other regions may be slower than the missing one, and have own tracks.
                    totals = Totals::default();
                }
                track.add_step(start, totals, is_complete, target.is_service());
            }
        }
        *self.requests.entry(start).or_default() += requests;
    }

    /// Lists the ongoing changes that `is_wanted` accepts, each with the service or calls,
    /// environment and region that has it.
    pub(super) fn candidates(
        &self,
        is_wanted: impl Fn(&Candidate) -> bool,
    ) -> Vec<(Subject, Change)> {
        let mut found = Vec::new();
        for (target, target_tracks) in &self.by_target {
            for Sliced { slice, track, .. } in target_tracks {
                for candidate in &track.changes {
                    if candidate.change.is_open() && is_wanted(candidate) {
                        let subject = Subject { slice: slice.clone(), target: target.clone() };
                        found.push((subject, candidate.change.clone()));
                    }
                }
            }
        }
        found
    }

    /// Looks up a change by its kind and start. Returns the detection state of `subject`, and the
    /// index of the change in its `changes`.
    pub(super) fn find(
        &mut self,
        subject: &Subject,
        change: &Change,
    ) -> Option<(&mut Track, usize)> {
        let target_tracks = self.by_target.get_mut(&subject.target)?;
        let track =
            &mut target_tracks.iter_mut().find(|sliced| sliced.slice == subject.slice)?.track;
        let at = track.changes.iter().position(|known| {
            known.change.kind == change.kind && known.change.since == change.since
        })?;
        Some((track, at))
    }

    /// Whether a change in a sum of regions or environments only repeats the changes in its parts,
    /// which then have most of its impact. Only the changes that `counts` accepts are considered.
    pub(super) fn is_explained(
        &self,
        Subject { slice, target }: &Subject,
        change: &Change,
        counts: impl Fn(&Candidate) -> bool,
    ) -> bool {
        // Regions and whole environments overlap, so each kind of slice has a sum of its own.
        let mut weights = [0.0; 2];
        let target_tracks = self.by_target.get(target).into_iter().flatten();
        for narrower in
            target_tracks.filter(|other| other.slice != *slice && slice.contains(&other.slice))
        {
            let alike = narrower.track.changes.iter().filter(|other| {
                other.change.kind == change.kind
                    || (other.change.is_of_traffic() && change.is_of_traffic())
            });
            let weight =
                alike.filter(|other| counts(other)).map(|other| other.change.impact().weight());
            weights[usize::from(narrower.slice.region.is_some())] += weight.sum::<f64>();
        }
        weights.iter().any(|weight| *weight > EXPLAINED_SHARE * change.impact().weight())
    }

    pub(super) fn has_changes(&self, target: &Target) -> bool {
        self.by_target
            .get(target)
            .into_iter()
            .flatten()
            .any(|sliced| !sliced.track.changes.is_empty())
    }

    /// The calls that a service makes, as one target for each callee.
    pub(super) fn calls_of(&self, service: &str) -> impl Iterator<Item = &Target> {
        self.by_target.keys().filter(
            move |target| matches!(target, Target::Calls { caller, .. } if caller.name == service),
        )
    }

    /// Builds the call graph of an environment and region, with the totals from `since` to `end`
    /// and their baselines. A service that runs only elsewhere is included with the totals of a sum
    /// of regions or environments, so that calls to it can be followed.
    pub(super) fn graph(&self, slice: &Slice, since: Timestamp, end: Timestamp) -> Graph {
        let mut services = BTreeMap::new();
        let mut foreign = BTreeSet::new();
        let mut calls = Vec::new();
        // Services sort before calls.
        for (target, target_tracks) in &self.by_target {
            let own = target_tracks.iter().find(|sliced| sliced.slice == *slice);
            let is_foreign =
                own.is_none() && (target.is_service() || foreign.contains(target.service()));
            let wider =
                target_tracks.iter().filter(|sliced| is_foreign && sliced.slice.contains(slice));
            let Some(Sliced { track, .. }) = own.or(wider.max_by_key(|sliced| &sliced.slice))
            else {
                continue;
            };
            let totals = track.compare(since, end);
            match target.clone() {
                Target::Service(service) => {
                    if is_foreign {
                        foreign.insert(target.service());
                    }
                    services.insert(service, totals);
                }
                Target::Calls { caller, callee } => {
                    let is_new_address = callee.kind == PeerKind::Host
                        && callee
                            .name
                            .starts_with(|first: char| first.is_ascii_digit() || first == '[')
                        && track.first_seen > since - NAMING;
                    calls.push((Call { caller, callee, totals }, is_new_address));
                }
            }
        }
        Graph::new(services, calls)
    }

    pub(super) fn heap_bytes(&self) -> usize {
        /// The estimated memory of one key of `by_target`, including its names.
        const NAMES_BYTES: usize = 128;
        let target_bytes = |target_tracks: &Vec<Sliced>| {
            let tracks: usize = target_tracks.iter().map(|sliced| sliced.track.heap_bytes()).sum();
            NAMES_BYTES + target_tracks.capacity() * size_of::<Sliced>() + tracks
        };
        self.by_target.values().map(target_bytes).sum()
    }

    fn note_slice(&mut self, slice: &Slice, last_seen: Timestamp) {
        if let Some(known) = self.slices.get_mut(slice) {
            *known = last_seen.max(*known);
        } else if slice.region.is_some() && self.slices.len() < self.max_count {
            if let Some(other) = self.slices.keys().next() {
                self.has_environments |= other.environment != slice.environment;
                self.has_regions |= other.region != slice.region;
            }
            self.slices.insert(slice.clone(), last_seen);
        }
    }

    /// Returns whether the sum of all environments is examined, and whether the sums of all regions
    /// are.
    pub(super) fn kinds_of_slices(&self) -> (bool, bool) {
        (self.has_environments, self.has_regions)
    }
}

impl Sliced {
    fn new(slice: Slice) -> Self {
        let track = Track::default();
        Sliced { slice, track, waiting: Vec::new(), next_start: Timestamp::MIN, delay: MAX_DELAY }
    }

    fn load(&mut self, start: Timestamp, steps: &[(usize, Totals)]) {
        let mut at = 0;
        for (step, totals) in steps.iter().rev() {
            let start = start + *step as i64 * STEP;
            if start < self.next_start {
                break;
            }
            at += self.waiting[at..].iter().take_while(|cell| cell.start > start).count();
            match self.waiting.get_mut(at).filter(|cell| cell.start == start) {
                Some(cell) => *cell = Cell::new(start, cell.totals() + *totals),
                None => self.waiting.insert(at, Cell::new(start, *totals)),
            }
        }
    }
}
