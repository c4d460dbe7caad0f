//! A change that is part of an incident, with one of its roots.

use tributary_model::PeerKind;
use tributary_time::{Millis, Timestamp};

use super::graph::{Call, Graph};
use super::root::Root;
use super::sentence::{self, Description, SliceNames};
use super::tracer::{Finding, Origin, Tracer};
use crate::change::{Change, ChangeKind, Impact, misses_many_requests};
use crate::subject::{Subject, Target};
use crate::totals::Compared;

/// Changes have begun together if their starts differ by at most this time.
pub(super) const TOGETHER: Millis = Millis::from_mins(2);
/// The share by which slow calls have to raise their caller's mean latency to be reported.
const LEAST_ADDED_LATENCY: f64 = 0.2;
/// The slowdown factor from which on calls are reported even if they add little to their caller's
/// mean latency, provided that they take at least `NOTICED_MS`. That mean may be dominated by other
/// routes, which wait for a model.
const FAR_SLOWER: f64 = 10.0;
const NOTICED_MS: f64 = 100.0;
/// The fraction of the main root cause's share of a change that another root cause needs to be
/// named as a candidate.
const CLOSE: f64 = 0.5;
const MAX_CANDIDATES: usize = 3;
/// The share of a change that a second or further root cause has to account for to be reported too.
const SECOND_SHARE: f64 = 0.3;
/// A change counts as a side effect of the change in a caller or callee if the latter has at least
/// this many times its impact.
const SIDE_EFFECT_FACTOR: f64 = 5.0;

#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Symptom {
    pub(crate) subject: Subject,
    pub(crate) change: Change,
    pub(crate) is_drift: bool,
    pub(crate) root: Root,
    /// The share of the change that `root` accounts for. A change with several root causes has one
    /// symptom for each.
    pub(crate) share: f64,
    /// The caller and the callee of each call on the way from `subject` to the root cause.
    pub(crate) path: Vec<[String; 2]>,
    /// The service's usual share of all requests in its environment and region. It is 0 if the
    /// subject is calls.
    pub(crate) share_of_slice: f64,
    /// The end of the step in which the change was found to be part of an incident.
    pub(crate) found_at: Timestamp,
    /// The sentence that says what has happened at the root cause. It is empty if this change is
    /// only a side effect of a larger one.
    pub(crate) sentence: String,
    /// A sentence about a caller that retries its calls on the path to the root cause. It is empty
    /// if there is none.
    pub(crate) retries: String,
    /// The end of the period for which the root cause was last traced. This field and the following
    /// ones are not stored.
    pub(crate) traced_to: Timestamp,
    /// The facts from which `sentence` was written. They are kept until the labels that account for
    /// the change have been searched, so that the sentence can be written again with those.
    pub(crate) description: Option<Box<Description>>,
    /// Whether the symptom was found by an earlier examiner, and taken over from its record.
    pub(crate) is_resumed: bool,
}

/// The context for tracing changes to their root causes, which turns them into symptoms. The call
/// graph has to cover the same period as the changes.
pub(crate) struct Tracing<'a> {
    pub(crate) graph: &'a Graph,
    pub(crate) others: &'a [Symptom],
    pub(crate) slice_names: SliceNames,
    pub(crate) found_at: Timestamp,
}

impl Symptom {
    /// Creates the symptom for a drift, a slow rise of the latency or error rate. `totals` are
    /// those of its root cause in the latest hour.
    pub(crate) fn from_drift(
        subject: Subject,
        change: Change,
        root: Root,
        totals: Compared,
        path: Vec<[String; 2]>,
        slice_names: SliceNames,
    ) -> Self {
        let sentence = sentence::drift(&root, &slice_names.text(&subject.slice), totals, &change);
        Symptom { is_drift: true, path, sentence, ..Symptom::new(subject, change, root) }
    }

    pub(crate) fn new(subject: Subject, change: Change, root: Root) -> Self {
        Symptom {
            subject,
            is_drift: false,
            root,
            share: 1.0,
            path: Vec::new(),
            share_of_slice: 0.0,
            found_at: change.last_seen,
            sentence: String::new(),
            retries: String::new(),
            traced_to: change.last_seen,
            description: None,
            is_resumed: false,
            change,
        }
    }

    pub(crate) fn is_of(&self, subject: &Subject, change: &Change) -> bool {
        self.change.since == change.since
            && self.change.kind == change.kind
            && self.subject == *subject
    }

    pub(crate) fn began_with(&self, other: &Symptom) -> bool {
        self.change.since.abs_diff(other.change.since) <= TOGETHER
    }

    pub(crate) fn has_root_of(&self, other: &Symptom) -> bool {
        self.root.name() == other.root.name()
            && self.subject.slice.shares_environment(&other.subject.slice)
    }

    /// The part of the change's impact that this symptom's root cause accounts for.
    pub(crate) fn impact(&self) -> Impact {
        self.change.impact().map(|whole| self.share * whole)
    }

    /// Lists the changes to test for being a habit, such as a nightly job: this symptom's own and,
    /// if it is in calls whose root cause is in or beyond the callee, that of the callee's
    /// requests. Both are needed, since the calls have no history if the callee had other addresses
    /// on earlier days.
    pub(crate) fn with_callee(&self, graph: &Graph) -> Vec<(Subject, Change)> {
        let mut changes = vec![(self.subject.clone(), self.change.clone())];
        if let Target::Calls { callee, .. } = &self.subject.target
            && self.root.target != self.subject.target
            && let Some(totals) = graph.services.get(&callee.name)
        {
            let Change { kind, since, last_seen, .. } = self.change;
            let target = Target::Service(callee.name.clone());
            let subject = Subject { slice: self.subject.slice.clone(), target };
            changes.push((subject, Change::new(kind, since, last_seen, *totals)));
        }
        changes
    }
}

impl Tracing<'_> {
    /// Traces a change through the call graph, and returns one symptom for each root cause, the
    /// largest first. The result is empty for a change in calls that is not worth reporting.
    pub(crate) fn symptoms(&self, subject: &Subject, change: &Change) -> Vec<Symptom> {
        let graph = self.graph;
        let mut tracer = Tracer::new(graph);
        let mut share_of_slice = 0.0;
        let mut found = match &subject.target {
            Target::Service(service) => {
                let Some((service, own)) = graph.services.get_key_value(service) else {
                    return Vec::new();
                };
                let slice_rate: f64 =
                    graph.services.values().map(|other| other.usual.per_second()).sum();
                share_of_slice = own.usual.per_second() / slice_rate.max(f64::MIN_POSITIVE);
                tracer.service(service, change.kind)
            }
            Target::Calls { caller, callee } => {
                let call = graph.calls_of(&caller.name).find(|call| call.callee == *callee);
                let call = call.filter(|call| {
                    self.matters(call, change) && !tracer.is_inside_model_call(call, change.kind)
                });
                call.map(|call| tracer.call(call, change.kind)).unwrap_or_default()
            }
        };
        if change.is_of_traffic() {
            found.retain(|finding| !self.may_be_a_pause(finding.origin));
        }
        let Some(largest) = found.first().map(|finding| finding.share) else { return Vec::new() };
        let close =
            found.iter().take(MAX_CANDIDATES).filter(|finding| finding.share >= CLOSE * largest);
        let candidates =
            sentence::candidates(close.map(|finding| (finding.origin.name(), finding.share)));
        // A second fault is an incident only if its own evidence suffices.
        let others = found.split_off(1).into_iter();
        found.extend(
            others.filter(|finding| {
                finding.share >= SECOND_SHARE && tracer.is_evident(finding.origin)
            }),
        );
        let candidates = candidates.filter(|_| found.len() == 1).unwrap_or_default();
        let symptom = |finding| Symptom {
            share_of_slice,
            ..self.symptom(subject, change, finding, &candidates)
        };
        found.into_iter().map(symptom).map(|symptom| self.unless_side_effect(symptom)).collect()
    }

    fn symptom(
        &self,
        subject: &Subject,
        change: &Change,
        finding: Finding<'_>,
        candidates: &str,
    ) -> Symptom {
        let Finding { origin, path, share } = finding;
        let target = match origin {
            Origin::Service(service, _) => Target::Service(service.into()),
            Origin::Call(call, _) => {
                Target::Calls { caller: call.caller.clone(), callee: call.callee.clone() }
            }
        };
        let root = Root { target, kind: origin.kind() };
        let is_own = root.target == subject.target && root.kind == change.kind;
        let place = self.slice_names.text(&subject.slice);
        let mut description = Description::new(self.graph, origin, root.clone(), place, change);
        description.candidates = candidates.into();
        if is_own {
            description.totals = change.totals;
        }
        let retries = path.iter().find_map(|call| sentence::retries(self.graph, call));
        Symptom {
            share,
            path: path.iter().map(|call| call.names()).collect(),
            found_at: self.found_at,
            sentence: description.sentence(None),
            retries: retries.unwrap_or_default(),
            description: Some(Box::new(description)),
            ..Symptom::new(subject.clone(), change.clone(), root)
        }
    }

    /// Whether a root cause is a fall in a service's traffic that is so small that it may be only a
    /// pause. If each of its requests makes ten calls, such a pause looks like an outage in its
    /// callees.
    fn may_be_a_pause(&self, origin: Origin<'_>) -> bool {
        let Origin::Service(service, ChangeKind::Stopped | ChangeKind::Traffic) = origin else {
            return false;
        };
        !misses_many_requests(self.graph.compare(service))
    }

    /// Whether a change of calls is worth reporting. Calls that fail matter even if their caller
    /// copes. Calls from a queue never do, since they are the requests of its consumer.
    fn matters(&self, call: &Call, change: &Change) -> bool {
        let caller = self.graph.compare(&call.caller.name);
        let calls = change.totals;
        let adds_latency =
            calls.added_ms() >= LEAST_ADDED_LATENCY * caller.usual.mean_ms() * caller.now.requests;
        let is_far_slower =
            calls.now.mean_ms() >= NOTICED_MS.max(FAR_SLOWER * calls.usual.mean_ms());
        call.caller.kind == PeerKind::Service
            && (change.kind != ChangeKind::Slow || adds_latency || is_far_slower)
    }

    /// Reassigns a symptom to the root cause of a much larger change that began with it, if it is a
    /// side effect of that change. For example, a service that takes all CPU time of a machine also
    /// delays its neighbours a little. It is not blamed for services that do not wait for it, so it
    /// has to be a callee of the symptom's own root cause, or its only caller.
    fn unless_side_effect(&self, mut symptom: Symptom) -> Symptom {
        let least_weight = SIDE_EFFECT_FACTOR * symptom.impact().weight();
        let larger = self.others.iter().filter(|other| {
            other.change.kind == symptom.change.kind
                && other.began_with(&symptom)
                && !other.is_drift
                && other.subject.slice.shares_environment(&symptom.subject.slice)
                && other.impact().weight() >= least_weight
        });
        let own = symptom.root.name();
        if larger.clone().any(|other| other.root.name() == own) {
            return symptom;
        }
        let callers = self.graph.calls_to(own).count();
        let next_to_it = larger.into_iter().find_map(|other| {
            let name = other.root.name();
            let only_caller = self.graph.calls_to(own).filter(|_| callers == 1);
            let mut calls = self.graph.calls_of(own).chain(only_caller);
            let call = calls.find(|call| call.caller.name == name || call.callee.name == name)?;
            Some((other.root.clone(), call.names()))
        });
        if let Some((root, call)) = next_to_it {
            symptom.root = root;
            symptom.path.push(call);
            symptom.sentence.clear();
            symptom.description = None;
        }
        symptom
    }
}
