//! Examines the steps of a tenant in order, and keeps the changes that are part of incidents.

use std::collections::BTreeMap;

use tributary_query::source::SourceError;
use tributary_time::{Millis, Timestamp};

use super::drift;
use super::gap::Gap;
use super::habit::is_habit;
use super::past::{Past, unless_too_much};
use super::track::{Candidate, NORMAL_AFTER, RECENT};
use super::tracks::{MAX_DELAY, Tracks};
use crate::aggregates::{Aggregates, Names, Query, Row, Targets};
use crate::change::{Change, ChangeKind, Phase, STEP};
use crate::incident::{Graph, Group, Record, Root, SliceNames, Symptom, Tracing, groups};
use crate::subject::{Slice, Subject, Target};
use crate::timeline::every;

/// How much earlier data a new examiner reads to learn the baselines, before it reports any change.
pub(crate) const WARM_UP: Millis = Millis::from_mins(90);
/// The number of steps in an examiner's first read. The steps that are read together are called a
/// block.
const FIRST_BLOCK_STEPS: usize = 10;
/// The largest number of steps that are read at once.
const MAX_BLOCK_STEPS: usize = 240;
/// The estimated number of points that one result row takes per step, with a margin for more rows
/// in the next read. It is used to choose how many steps fit into a read of `max_points`.
const POINTS_PER_STEP: usize = 8;
/// The largest number of changes whose root cause is traced through the call graph in one step.
/// Those with the largest impact go first, and the others wait.
const TRACED_PER_STEP: usize = 500;
/// The largest number of changes per step that are compared with their last two weeks, which takes
/// a read for each. The others wait.
const PASTS_PER_STEP: usize = 16;
/// The largest number of searches for the labels that account for a change, after each block of
/// steps that was read.
const SEARCHES_PER_BLOCK: usize = 8;
const MAX_SYMPTOMS: usize = 10_000;
/// The growth that triggers a second look at a change. One that was dismissed is judged again when
/// its impact has grown by this factor. One that is part of an incident has its root cause traced
/// again when its duration has grown by it.
const GROWTH: f64 = 1.5;
/// The number of changes of one kind that have to begin together in one environment and region to
/// count as a mass event. Further such changes are reported without testing whether they are a
/// habit, such as a nightly job.
const MASS_CHANGES: usize = 10;
const TOO_MANY_SUBJECTS: &str =
    "some services and calls are not examined, because they do not fit: raise the setting memory";
const NO_DRIFTS: &str =
    "drifts are not searched, because the earlier days do not fit: raise the setting memory";

/// Finds the changes in a tenant's data step by step, and keeps those that belong to incidents.
pub(crate) struct Examiner {
    /// The start of the next step to examine.
    pub(crate) position: Timestamp,
    /// Changes that have ended before this time are not reported.
    reports_from: Timestamp,
    /// The time at which the next read begins. Near the present it is before `position`, so that
    /// spans that arrive late are still read.
    read_from: Timestamp,
    block_steps: usize,
    /// The number of rows in the largest read so far, which determines how many steps the next read
    /// covers. The latest read would not do, since few rows in it say nothing about the next.
    most_rows: usize,
    max_points: usize,
    tracks: Tracks,
    names: Names,
    symptoms: Vec<Symptom>,
    /// Whether the search for drifts is skipped, because its last read exceeded the limits.
    skips_drifts: bool,
}

/// What an examiner needs besides its own state.
#[derive(Clone, Copy)]
pub(crate) struct Surroundings<'a> {
    pub(crate) aggregates: &'a dyn Aggregates,
    /// The end of the latest step that may be read.
    pub(crate) present: Timestamp,
    pub(crate) gaps: &'a [Gap],
    pub(crate) records: &'a BTreeMap<String, Record>,
    /// The memory limit for the examiner's state of all services and calls (its tracks), in bytes.
    pub(crate) max_bytes: usize,
    /// While late data is replayed, the examiner that follows the present. `None` if the running
    /// examiner is that one.
    pub(crate) live: Option<&'a Examiner>,
}

impl Examiner {
    /// Creates an examiner that continues the changes of `earlier` incidents. One read may have up
    /// to `max_points` points.
    pub(crate) fn new<'a>(
        reports_from: Timestamp,
        earlier: impl Iterator<Item = &'a Record>,
        max_points: usize,
    ) -> Self {
        let mut tracks = Tracks::new();
        let symptoms: Vec<_> = earlier
            .flat_map(|record| &record.symptoms)
            .map(|symptom| Symptom { is_resumed: true, ..symptom.clone() })
            .collect();
        for symptom in symptoms.iter().filter(|symptom| !symptom.is_drift) {
            tracks.resume(&symptom.subject, symptom.change.clone());
        }
        let position = reports_from - WARM_UP;
        Examiner {
            position,
            reports_from,
            read_from: position,
            block_steps: FIRST_BLOCK_STEPS,
            most_rows: 1,
            max_points,
            tracks,
            names: Names::default(),
            symptoms,
            skips_drifts: false,
        }
    }

    /// Reads and examines the next steps. After an error, or if the future is dropped, the next
    /// call goes on where this one has ended.
    pub(crate) async fn examine_block(
        &mut self,
        around: Surroundings<'_>,
    ) -> Result<(), SourceError> {
        let end = around.present.min(self.position + self.block_steps as i64 * STEP);
        let start = self.read_from;
        self.tracks.limit(around.max_bytes);
        match self.load(around.aggregates, start, end).await {
            // The next call reads a smaller block.
            Err(SourceError::TooMuch(_)) if end > self.position + STEP => return Ok(()),
            loaded => loaded?,
        }
        if let Some(live) = around.live {
            self.tracks.adopt_delays(&live.tracks);
            self.skips_drifts = live.skips_drifts;
        }
        if end == around.present {
            self.tracks.measure_delays(end);
        }
        for step_start in every(STEP, start..end) {
            self.tracks.add_step(step_start, around.present, around.gaps);
            self.update_symptoms();
            let now = step_start + STEP;
            if now <= self.position {
                continue;
            }
            if now > self.reports_from {
                self.judge_changes(around, now).await?;
                if now.offset_in(Millis::HOUR) == Millis::ZERO {
                    self.follow_drifts(around, now).await?;
                }
            }
            self.position = now;
            self.read_from = now.min(around.present - MAX_DELAY).max(start);
        }
        self.tracks.tidy(end);
        self.search_labels(around.aggregates).await
    }

    /// Returns a draft record for each current incident, with a flag that is true if it is final:
    /// no later change can continue it. The examiner forgets the final incidents.
    pub(crate) fn take_drafts(&mut self) -> Vec<(Record, bool)> {
        let mut is_kept = vec![true; self.symptoms.len()];
        let mut drafts = Vec::new();
        for group in self.groups() {
            let is_final = group.is_final(self.position - MAX_DELAY);
            for at in group.indexes() {
                is_kept[at] = !is_final;
            }
            drafts.push((group.draft(), is_final));
        }
        let mut is_kept = is_kept.into_iter();
        self.symptoms.retain(|_| is_kept.next() == Some(true));
        drafts
    }

    /// Removes and returns the number of examined requests in each step before `before`, by the
    /// start of the step.
    pub(crate) fn take_requests(&mut self, before: Timestamp) -> BTreeMap<Timestamp, f64> {
        let later = self.tracks.requests.split_off(&before);
        std::mem::replace(&mut self.tracks.requests, later)
    }

    /// The reason why incidents may go unnoticed at present, if there is one.
    pub(crate) fn problem(&self) -> Option<&'static str> {
        if self.tracks.is_full {
            Some(TOO_MANY_SUBJECTS)
        } else if self.skips_drifts {
            Some(NO_DRIFTS)
        } else {
            None
        }
    }

    pub(crate) fn heap_bytes(&self) -> usize {
        self.tracks.heap_bytes() + self.symptoms.capacity() * size_of::<Symptom>()
    }

    async fn load(
        &mut self,
        aggregates: &dyn Aggregates,
        start: Timestamp,
        end: Timestamp,
    ) -> Result<(), SourceError> {
        let steps = ((end - start) / STEP) as usize;
        let query = Query { targets: Targets::All, start, steps, step: STEP, range: STEP };
        // The halved block size stays in effect if the read fails for taking too much memory.
        self.block_steps = self.block_steps.div_ceil(2);
        loop {
            self.tracks.tidy(start);
            let kinds = self.tracks.kinds_of_slices();
            let mut rows = 0;
            let mut load = |row: Row<'_>| {
                rows += 1;
                self.tracks.load(start, row);
            };
            aggregates.read(query, &mut self.names, &mut load).await?;
            // A second region or environment brings wider slices, which the first rows have missed.
            if self.tracks.kinds_of_slices() == kinds {
                self.most_rows = self.most_rows.max(rows);
                let fitting = self.max_points / POINTS_PER_STEP / self.most_rows;
                self.block_steps = fitting.min(4 * self.block_steps).clamp(1, MAX_BLOCK_STEPS);
                return Ok(());
            }
        }
    }

    /// Updates each ongoing symptom (a change that is part of an incident) with the latest state of
    /// its change. Drops the symptoms that are now explained by symptoms in single regions or
    /// environments.
    fn update_symptoms(&mut self) {
        let tracks = &mut self.tracks;
        self.symptoms.retain_mut(|Symptom { subject, change, is_drift, .. }| {
            if *is_drift || !change.is_open() {
                return true;
            }
            let is_explained = tracks.is_explained(subject, change, |other| other.is_symptom);
            match tracks.find(subject, change) {
                Some((track, at)) => {
                    track.changes[at].is_symptom = !is_explained;
                    change.clone_from(&track.changes[at].change);
                }
                None => change.phase = Phase::Ended,
            }
            !is_explained
        });
    }

    /// Decides which changes become part of an incident: those that are large enough, and are no
    /// habit such as a nightly job. It traces each to its root causes and keeps it as a symptom.
    /// Then it traces the recent symptoms again.
    async fn judge_changes(
        &mut self,
        around: Surroundings<'_>,
        now: Timestamp,
    ) -> Result<(), SourceError> {
        let is_worth = |candidate: &Candidate| candidate.change.is_worth_an_incident();
        let mut due = self.tracks.candidates(|candidate| {
            !candidate.is_symptom
                && candidate.change.impact().weight() > GROWTH * candidate.dismissed_at
                && is_worth(candidate)
        });
        due.retain(|(subject, change)| !self.tracks.is_explained(subject, change, is_worth));
        due.sort_by(|a, b| b.1.impact().weight().total_cmp(&a.1.impact().weight()));
        due.truncate(TRACED_PER_STEP.min(MAX_SYMPTOMS.saturating_sub(self.symptoms.len())));
        let mut graphs = Graphs::default();
        let mut pasts_left = PASTS_PER_STEP;
        for (subject, change) in due {
            let Some((track, at)) = self.tracks.find(&subject, &change) else { continue };
            track.correct_start(at);
            let change = track.changes[at].change.clone();
            let graph = graphs.for_change(&self.tracks, &subject.slice, &change);
            let found = self.tracing(graph, now).symptoms(&subject, &change);
            let mut is_symptom = !found.is_empty() && change.is_worth_an_incident();
            if is_symptom && !self.joins_an_incident(&found[0]) {
                let Some(left) = pasts_left.checked_sub(1) else { continue };
                pasts_left = left;
                for (subject, change) in found[0].with_callee(graph) {
                    let past =
                        Past::read(around.aggregates, &mut self.names, &subject, now).await?;
                    if is_habit(&change, &past, had_incident(around.records, &subject.target, now))
                    {
                        is_symptom = false;
                        break;
                    }
                }
            }
            let Some((track, at)) = self.tracks.find(&subject, &change) else { continue };
            track.changes[at].is_symptom = is_symptom;
            if is_symptom {
                self.symptoms.extend(found);
            } else {
                track.changes[at].dismissed_at = change.impact().weight();
            }
        }
        self.trace_again(&mut graphs, now);
        Ok(())
    }

    /// Traces the root causes of recently begun symptoms again, with the data that has arrived
    /// since. The root causes of a change become clearer in its first minutes, and stay fixed after
    /// that.
    fn trace_again(&mut self, graphs: &mut Graphs, now: Timestamp) {
        let is_due = |symptom: &&Symptom| {
            let [age, traced_age] =
                [symptom.change.last_seen, symptom.traced_to].map(|end| end - symptom.change.since);
            !symptom.is_resumed
                && !symptom.is_drift
                && age <= RECENT
                && age.as_ms() as f64 >= GROWTH * traced_age.as_ms() as f64
        };
        let due = self.symptoms.iter().filter(is_due).take(TRACED_PER_STEP);
        let mut due: Vec<_> = due.cloned().collect();
        due.dedup_by(|a, b| a.is_of(&b.subject, &b.change));
        for Symptom { subject, change, found_at, .. } in due {
            let graph = graphs.for_change(&self.tracks, &subject.slice, &change);
            let found = self.tracing(graph, found_at).symptoms(&subject, &change);
            if found.is_empty() {
                for symptom in &mut self.symptoms {
                    if symptom.is_of(&subject, &change) {
                        symptom.traced_to = now;
                    }
                }
            } else {
                self.symptoms.retain(|symptom| !symptom.is_of(&subject, &change));
                self.symptoms.extend(found);
            }
        }
    }

    fn tracing<'a>(&'a self, graph: &'a Graph, found_at: Timestamp) -> Tracing<'a> {
        Tracing { graph, others: &self.symptoms, slice_names: self.slice_names(), found_at }
    }

    fn slice_names(&self) -> SliceNames {
        SliceNames {
            has_environments: self.tracks.has_environments,
            has_regions: self.tracks.has_regions,
        }
    }

    fn groups(&self) -> Vec<Group<'_>> {
        groups(&self.symptoms, self.slice_names())
    }

    fn joins_an_incident(&self, new: &Symptom) -> bool {
        let mut open =
            self.symptoms.iter().filter(|other| other.change.is_open() && !other.is_drift);
        let together = open.clone().filter(|other| {
            other.subject.slice == new.subject.slice
                && other.change.kind == new.change.kind
                && other.began_with(new)
        });
        // Less traffic later on may only be the end of the job that caused the incident.
        let may_join =
            |other: &Symptom| new.change.kind != ChangeKind::Traffic || other.began_with(new);
        together.count() >= MASS_CHANGES
            || open.any(|other| other.has_root_of(new) && may_join(other))
    }

    async fn follow_drifts(
        &mut self,
        around: Surroundings<'_>,
        now: Timestamp,
    ) -> Result<(), SourceError> {
        let hours = drift::read_hours(around.aggregates, &mut self.names, now).await;
        self.skips_drifts = matches!(hours, Err(SourceError::TooMuch(_)));
        let hours = unless_too_much(hours)?;
        let slice_names = self.slice_names();
        let drifts = self.symptoms.iter_mut().filter(|symptom| symptom.is_drift);
        for Symptom { subject, change, found_at, .. } in drifts {
            if !change.is_open() || change.last_seen >= now {
                continue;
            }
            let same_hours = hours.get(subject).filter(|hours| hours.goes_on(change.kind));
            match same_hours.and_then(|hours| hours.compared(change.kind)) {
                Some(hour) => change.totals.now += hour.now,
                // A refused read does not show that the drift has ended.
                None if self.skips_drifts => {}
                None => {
                    change.phase = Phase::Ended;
                    continue;
                }
            }
            change.last_seen = now;
            if now - *found_at >= NORMAL_AFTER {
                change.phase = Phase::Accepted;
            }
        }
        let services = hours.iter().filter(|(subject, _)| subject.target.is_service());
        let suspects = services.flat_map(|(subject, same_hours)| {
            let kinds = [ChangeKind::Failures, ChangeKind::Slow].into_iter();
            kinds.filter_map(move |kind| Some((subject, same_hours.suspect(kind, now)?)))
        });
        let mut suspects: Vec<_> = suspects
            .filter(|(subject, change)| {
                let is_known = |other: &Symptom| {
                    other.subject.target == subject.target && other.change.last_seen > change.since
                };
                !self.tracks.has_changes(&subject.target) && !self.symptoms.iter().any(is_known)
            })
            .collect();
        suspects.sort_by(|a, b| b.1.impact().weight().total_cmp(&a.1.impact().weight()));
        for (subject, change) in suspects.into_iter().take(PASTS_PER_STEP) {
            let past = Past::read(around.aggregates, &mut self.names, subject, now).await?;
            let had_incident = had_incident(around.records, &subject.target, now);
            let Some(change) = drift::with_start(change, &past, had_incident) else { continue };
            let calls_of = |service: &str| self.tracks.calls_of(service).cloned().collect();
            let (Subject { slice, target }, path) =
                drift::root(subject, change.kind, &hours, calls_of);
            let at_root = hours.get(&Subject { slice, target: target.clone() });
            let totals = at_root.and_then(|hours| hours.compared(change.kind)).unwrap_or_default();
            let root = Root { target, kind: change.kind };
            self.symptoms.push(Symptom::from_drift(
                subject.clone(),
                change,
                root,
                totals,
                path,
                slice_names,
            ));
        }
        Ok(())
    }

    /// Searches for the labels that account for the changes at the root causes of the largest
    /// incidents, and adds them to the incidents' sentences. It handles only changes that have not
    /// been searched since they were last traced.
    async fn search_labels(&mut self, aggregates: &dyn Aggregates) -> Result<(), SourceError> {
        if self.symptoms.iter().all(|symptom| symptom.description.is_none()) {
            return Ok(());
        }
        let groups = self.groups();
        let described = groups.iter().flat_map(Group::described);
        let described = described.filter(|at| self.symptoms[*at].description.is_some());
        for at in described.take(SEARCHES_PER_BLOCK).collect::<Vec<_>>() {
            let symptom = &mut self.symptoms[at];
            let Some(description) = symptom.description.take() else { continue };
            let Some(question) = description.question() else { continue };
            let target = symptom.root.target.clone();
            let subject = Subject { slice: symptom.subject.slice.clone(), target };
            let cause = unless_too_much(aggregates.cause(&subject, question, &self.names).await)?;
            symptom.sentence = description.sentence(cause.as_ref());
        }
        Ok(())
    }
}

/// A small cache of call graphs, by environment, region and period. Changes that begin together
/// share a graph.
#[derive(Default)]
struct Graphs(BTreeMap<(Slice, Timestamp, Timestamp), Graph>);

impl Graphs {
    const MAX: usize = 8;

    fn for_change(&mut self, tracks: &Tracks, slice: &Slice, change: &Change) -> &Graph {
        let key = (slice.clone(), change.since, change.last_seen);
        if self.0.len() >= Self::MAX && !self.0.contains_key(&key) {
            self.0.pop_first();
        }
        self.0.entry(key).or_insert_with(|| tracks.graph(slice, change.since, change.last_seen))
    }
}

/// Returns a predicate that tells whether `target` was part of an incident between two times.
fn had_incident(
    records: &BTreeMap<String, Record>,
    target: &Target,
    now: Timestamp,
) -> impl Fn(Timestamp, Timestamp) -> bool + use<> {
    let valid = records.values().filter(|record| !record.is_withdrawn());
    let own = valid
        .flat_map(|record| &record.symptoms)
        .filter(|symptom| symptom.subject.target == *target);
    // A replay has to find a drift again, although it has a record.
    let own = own.filter(|symptom| !symptom.is_drift || symptom.change.last_seen < now);
    let periods: Vec<_> =
        own.map(|symptom| (symptom.change.since, symptom.change.last_seen)).collect();
    move |start, end| periods.iter().any(|(since, last_seen)| *since < end && start < *last_seen)
}
