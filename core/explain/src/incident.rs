//! Joins the changes that have the same root at the same time.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use serde::Serialize;
use tributary_model::PeerKind;
use tributary_proto::off_runtime;
use tributary_query::source::SourceError;
use ts_rs::TS;

use crate::change::{Change, ChangeKind};
use crate::graph::{Call, Graph, Window};
use crate::reader::Reader;
use crate::sentence::{Description, impact, retries};
use crate::tracer::{Finding, Root, Tracer};

/// The number of incidents whose labels are searched. Each reads the label sets of one service
/// up to eight times.
const MAX_SEARCHED: usize = 8;
/// The number of changes that are followed to their roots: ongoing ones first, and among them the
/// clearest.
const MAX_TRACED: usize = 500;
/// Slow calls are not reported while they add less than this share to the latency of their caller.
const LEAST_ADDED_LATENCY: f64 = 0.2;
/// Calls are reported anyway if they take this many times as long as usual, and at least
/// `NOTICED_MS`. The caller's mean may be that of other routes, which wait for a model.
const FAR_SLOWER: f64 = 10.0;
const NOTICED_MS: f64 = 100.0;

/// All times are in milliseconds.
#[derive(Clone, Debug, Serialize, TS)]
pub struct Incident {
    /// The service in which it arises, or at whose calls.
    pub service: String,
    /// The service, database, queue, model or host that is at fault.
    pub root: String,
    pub kind: ChangeKind,
    pub since: i64,
    /// `None` while it goes on.
    pub until: Option<i64>,
    /// All services that it affects.
    pub services: BTreeSet<String>,
    /// The caller and the callee of each call along which it spreads.
    pub calls: BTreeSet<[String; 2]>,
    pub text: String,
}

/// The service or the calls that have changed.
#[derive(Clone, Copy)]
enum Subject<'a> {
    Service(&'a str),
    Call(&'a Call),
}

/// A change, with one of its roots.
struct Symptom<'a> {
    /// `None` if it is a change of calls.
    service: Option<&'a str>,
    change: &'a Change,
    window: Window,
    finding: Finding<'a>,
}

/// The incidents that `is_wanted` accepts before their text is written. Ongoing incidents come
/// first.
pub(crate) async fn incidents(
    reader: &Reader<'_>,
    graph: &Graph,
    is_wanted: impl Fn(&Incident) -> bool,
) -> Result<Vec<Incident>, SourceError> {
    let mut incidents = Vec::new();
    for symptoms in off_runtime(|| joined(graph)) {
        let mut incident = Incident::of(&symptoms);
        if is_wanted(&incident) {
            let mut descriptions = descriptions(graph, &symptoms);
            if incidents.len() < MAX_SEARCHED {
                for description in &mut descriptions {
                    description.search_labels(reader).await?;
                }
            }
            incident.write(graph, &symptoms, &descriptions);
            incidents.push(incident);
        }
    }
    Ok(incidents)
}

/// The nodes of all incidents that one node is part of.
pub(crate) fn nodes_of_incidents(graph: &Graph, node: &str) -> BTreeSet<String> {
    let mut nodes = BTreeSet::new();
    for symptoms in joined(graph) {
        let incident = Incident::of(&symptoms);
        if incident.involves(node) {
            nodes.extend(incident.nodes().cloned());
        }
    }
    nodes
}

/// The symptoms of each incident, beginning with the one whose root is most informative.
fn joined(graph: &Graph) -> Vec<Vec<Symptom<'_>>> {
    let mut all = symptoms(graph);
    all.sort_by_key(|symptom| (symptom.finding.root.node(), symptom.change.since_ms));
    let mut joined = Vec::<Vec<Symptom<'_>>>::new();
    for symptom in all {
        let belongs = |other: &Symptom<'_>| {
            other.finding.root.node() == symptom.finding.root.node()
                && other.change.until_ms.is_none_or(|until_ms| symptom.change.since_ms <= until_ms)
        };
        match joined.last_mut().filter(|last| last.iter().any(belongs)) {
            Some(last) => last.push(symptom),
            None => joined.push(vec![symptom]),
        }
    }
    for symptoms in &mut joined {
        symptoms.sort_by(|a, b| {
            rank(a.finding.root)
                .cmp(&rank(b.finding.root))
                .then(b.change.score.total_cmp(&a.change.score))
        });
    }
    joined.sort_by_cached_key(|symptoms| {
        let score = |Symptom { change, .. }: &Symptom<'_>| {
            if change.kind == ChangeKind::Traffic { change.score.ln() } else { change.score }
        };
        Reverse((
            until_ms(symptoms).unwrap_or(i64::MAX),
            symptoms.iter().map(score).sum::<f64>() as u64,
        ))
    });
    joined
}

fn symptoms(graph: &Graph) -> Vec<Symptom<'_>> {
    let services =
        graph.services.iter().map(|(service, observed)| (Subject::Service(service), observed));
    // The spans of a consumer are its requests too.
    let calls = graph.calls.iter().filter(|call| call.caller.kind == PeerKind::Service);
    let all = services.chain(calls.map(|call| (Subject::Call(call), &call.observed)));
    let mut changes = Vec::from_iter(all.flat_map(|(of, observed)| {
        observed.changes.iter().map(move |change| (of, observed, change))
    }));
    changes.sort_by_key(|(.., change)| Reverse((change.until_ms.is_none(), change.score as u64)));
    let mut symptoms = Vec::new();
    for (of, observed, change) in changes.into_iter().take(MAX_TRACED) {
        let window = observed.window(change, graph.timeline);
        let mut tracer = Tracer::new(graph, &window);
        let found = match of {
            Subject::Service(service) => tracer.service(service, change.kind),
            Subject::Call(call)
                if !matters(graph, call, change, &window)
                    || tracer.is_inside_model_call(call, change.kind) =>
            {
                continue;
            }
            Subject::Call(call) => tracer.call(call, change.kind),
        };
        let service = if let Subject::Service(service) = of { Some(service) } else { None };
        let symptom = |finding| Symptom { service, change, window: window.clone(), finding };
        symptoms.extend(found.into_iter().map(symptom));
    }
    symptoms
}

/// Calls that fail matter even if their caller copes.
fn matters(graph: &Graph, call: &Call, change: &Change, window: &Window) -> bool {
    let caller = graph.compare(&call.caller.name, window);
    let calls = call.observed.compare(window);
    change.kind != ChangeKind::Slow
        || calls.added_ms() >= LEAST_ADDED_LATENCY * caller.usual.mean_ms() * caller.now.requests
        || calls.now.mean_ms() >= FAR_SLOWER * calls.usual.mean_ms().max(NOTICED_MS / FAR_SLOWER)
}

/// Ranks a root cause. A node's own spans are more informative than what its callers see.
fn rank(root: Root<'_>) -> (u8, ChangeKind) {
    match root {
        Root::Call(_, ChangeKind::Traffic) => (0, root.kind()),
        Root::Service(_, ChangeKind::Traffic) => (3, root.kind()),
        Root::Service(..) => (1, root.kind()),
        Root::Call(..) => (2, root.kind()),
    }
}

fn until_ms(symptoms: &[Symptom<'_>]) -> Option<i64> {
    symptoms.iter().try_fold(i64::MIN, |latest, symptom| Some(latest.max(symptom.change.until_ms?)))
}

/// Describes the first root, and its latency too if it fails or makes more calls.
fn descriptions<'a>(graph: &'a Graph, symptoms: &[Symptom<'a>]) -> Vec<Description<'a>> {
    let (class, kind) = rank(symptoms[0].finding.root);
    let is_also_slow = |symptom: &&Symptom<'_>| {
        kind == ChangeKind::Failures && rank(symptom.finding.root) == (class, ChangeKind::Slow)
    };
    let described = [&symptoms[0]].into_iter().chain(symptoms.iter().find(is_also_slow));
    let described = described.map(|symptom| {
        Description::new(graph, symptom.finding.root, symptom.change, &symptom.window)
    });
    let slowed_by_its_calls = symptoms.iter().find_map(|symptom| {
        let Root::Call(call, ChangeKind::Traffic) = symptoms[0].finding.root else { return None };
        let caller = symptom.service.filter(|service| *service == call.caller.name)?;
        (symptom.change.kind == ChangeKind::Slow)
            .then(|| Description::of_slowed_caller(graph, caller, symptom.change, &symptom.window))
    });
    described.chain(slowed_by_its_calls).collect()
}

impl Incident {
    /// Whether a node is its root, is affected by it, or passes it on.
    pub(crate) fn involves(&self, node: &str) -> bool {
        self.nodes().any(|name| name == node)
    }

    fn nodes(&self) -> impl Iterator<Item = &String> {
        self.services.iter().chain([&self.root]).chain(self.calls.iter().flatten())
    }

    fn of(symptoms: &[Symptom<'_>]) -> Self {
        let root = symptoms[0].finding.root;
        let service = match root {
            Root::Call(call, _) if call.callee.kind != PeerKind::Service => &call.caller.name,
            _ => root.node(),
        };
        let calls = symptoms.iter().flat_map(|symptom| &symptom.finding.path);
        let callers = calls
            .clone()
            .map(|call| &call.caller)
            .filter(|caller| caller.kind == PeerKind::Service);
        let services = symptoms
            .iter()
            .filter_map(|symptom| symptom.service)
            .chain(callers.map(|caller| &*caller.name));
        Incident {
            service: service.into(),
            root: root.node().into(),
            kind: root.kind(),
            since: symptoms.iter().map(|symptom| symptom.change.since_ms).min().unwrap_or_default(),
            until: until_ms(symptoms),
            services: services.chain([service]).map(String::from).collect(),
            calls: calls.map(|call| [call.caller.name.clone(), call.callee.name.clone()]).collect(),
            text: String::new(),
        }
    }

    fn write(&mut self, graph: &Graph, symptoms: &[Symptom<'_>], descriptions: &[Description<'_>]) {
        let mut sentences = Vec::from_iter(descriptions.iter().map(ToString::to_string));
        for kind in [ChangeKind::Failures, ChangeKind::Slow] {
            // For each service, the part of its change that has this root, and the whole change.
            let mut parts = BTreeMap::<&str, (f64, f64)>::new();
            for Symptom { service, window, finding, .. } in
                symptoms.iter().filter(|symptom| symptom.change.kind == kind)
            {
                let Some(service) = service.filter(|service| *service != self.root) else {
                    continue;
                };
                let own = graph.compare(service, window);
                let whole =
                    if kind == ChangeKind::Slow { own.added_ms() } else { own.added_failures() }
                        .max(0.0);
                let (part, known) = parts.entry(service).or_insert((0.0, whole));
                *part = known.min(*part + finding.share * *known);
            }
            if parts.len() > 1 {
                parts.remove(&*self.service);
            }
            sentences.extend(impact(kind, &parts));
        }
        let mut calls = symptoms
            .iter()
            .flat_map(|symptom| symptom.finding.path.iter().map(move |call| (call, symptom)));
        sentences.extend(calls.find_map(|(call, symptom)| retries(graph, call, &symptom.window)));
        self.text = format!("{}: {}", self.service, sentences.join(" "));
    }
}

#[cfg(test)]
#[path = "incident_test.rs"]
mod tests;
