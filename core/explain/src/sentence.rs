//! Says what happened at the root of an incident.

use std::collections::BTreeMap;
use std::fmt;

use tributary_model::{Labels, PEER_KIND, PeerKind};
use tributary_query::source::SourceError;

use crate::causes::{Cause, Question};
use crate::change::Change;
use crate::change::ChangeKind::{self, Failures, Slow, Stopped, Traffic};
use crate::graph::{Call, Compared, Graph, Observed, Window};
use crate::history::LEVELS_MS;
use crate::reader::{Period, Reader};
use crate::text::{self, count, duration, number, percent};
use crate::tracer::{Root, are_retries};

const STOPPED: &str = ". Its own spans have stopped, so it is down or unreachable.";

pub(crate) struct Description<'a> {
    graph: &'a Graph,
    root: Root<'a>,
    observed: &'a Observed,
    window: Window,
    since_ms: i64,
    /// The requests or calls that account for the change.
    cause: Option<Cause>,
    operation: Option<String>,
    /// The other labels of the cause. `None` unless they were searched.
    labels: Option<Labels>,
    /// Whether an earlier sentence has said where the time is lost.
    is_consequence: bool,
}

impl<'a> Description<'a> {
    /// The change and its window are those of a symptom. They stand in if the root's own change was
    /// too small to be detected.
    pub(crate) fn new(graph: &'a Graph, root: Root<'a>, change: &Change, window: &Window) -> Self {
        let observed = match root {
            Root::Service(service, _) => &graph.services[service],
            Root::Call(call, _) => &call.observed,
        };
        let own = observed.change_during(root.kind(), window);
        let window = own.map_or_else(|| window.clone(), |own| observed.window(own, graph.timeline));
        let since_ms = own.unwrap_or(change).since_ms;
        Description {
            graph,
            root,
            observed,
            window,
            since_ms,
            cause: None,
            operation: None,
            labels: None,
            is_consequence: false,
        }
    }

    /// The latency of a service that makes more calls for each request. Its labels can name the
    /// version that does so.
    pub(crate) fn of_slowed_caller(
        graph: &'a Graph,
        caller: &'a str,
        change: &Change,
        window: &Window,
    ) -> Self {
        Description {
            is_consequence: true,
            ..Self::new(graph, Root::Service(caller, Slow), change, window)
        }
    }

    pub(crate) async fn search_labels(&mut self, reader: &Reader<'_>) -> Result<(), SourceError> {
        let Some(question) = self.question() else { return Ok(()) };
        self.cause = match self.root {
            Root::Service(service, _) => question.ask_service(reader, service).await?,
            Root::Call(call, _) => question.ask(reader, &call.scope(reader)).await?,
        };
        let named =
            self.cause.iter().flat_map(|cause| cause.labels.iter().chain(cause.implied.iter()));
        let mut labels = Labels::from_pairs(named);
        labels.retain(|name| name != reader.naming.kind && name != PEER_KIND);
        self.operation = labels.remove(&reader.naming.span_name);
        self.labels = Some(labels);
        if matches!(self.root, Root::Call(call, _) if call.callee.kind == PeerKind::Database) {
            self.operation = self
                .operation
                .take()
                .or(self.cause.as_ref().and_then(|cause| cause.only_operation.clone()));
        }
        Ok(())
    }

    fn question(&self) -> Option<Question> {
        let Description { graph, observed, window, .. } = self;
        let kind = self.root.kind();
        // The last of the steps that follow each other.
        let period = |steps: &[usize]| {
            let run = steps.chunk_by(|step, next| step + 1 == *next).next_back()?;
            Some(Period {
                start_ms: graph.timeline.time_ms(*run.first()?),
                end_ms: graph.timeline.time_ms(run.last()? + 1),
            })
        };
        let (usual, usual_steps) =
            matches!(kind, Slow | Failures).then(|| observed.usual(window))?;
        let uses_earlier = window.is_earlier && observed.earlier.is_some();
        let offset_ms = if uses_earlier { graph.offset_ms } else { None };
        let level = || observed.now.separating_level(&window.steps, (usual, &usual_steps));
        let unseen = if kind == Slow { observed.now.unseen } else { observed.now.unseen_failures };
        Some(Question {
            kind,
            slower_than_ms: (kind == Slow).then(|| LEVELS_MS[level()]),
            now: period(&window.steps)?,
            earlier: period(&usual_steps)?.earlier_by(offset_ms.unwrap_or(0)),
            seen_share: 1.0 - unseen,
        })
    }

    /// The requests or calls that have changed.
    fn subject(&self) -> String {
        let subject = match (self.root, &self.operation) {
            (Root::Service(..), None) => "Requests".into(),
            (Root::Service(..), Some(operation)) => format!("`{operation}`"),
            (Root::Call(call, _), None) if call.callee.kind == PeerKind::Service => {
                format!("Calls from {}", call.caller.name)
            }
            (Root::Call(call, _), Some(operation)) if call.callee.kind == PeerKind::Service => {
                format!("`{operation}` from {}", call.caller.name)
            }
            (Root::Call(call, _), None) => format!("Calls to {}", callee(call)),
            (Root::Call(call, _), Some(operation)) => format!("`{operation}` in {}", callee(call)),
        };
        match self.labels.as_ref().filter(|labels| !labels.is_empty()) {
            Some(labels) => format!("{subject} with {}", text::labels([labels])),
            None => subject,
        }
    }

    /// Where the time is lost or the failures arise.
    fn place(&self) -> String {
        let is_unexplained =
            self.operation.is_none() && self.labels.as_ref().is_some_and(Labels::is_empty);
        let unexplained = if is_unexplained { " No label explains the change." } else { "" };
        match self.root {
            _ if self.is_consequence => ".".into(),
            Root::Service(_, Slow) => format!(", in the service itself.{unexplained}"),
            Root::Service(..) => format!(".{unexplained}"),
            Root::Call(call, kind) if self.graph.services.contains_key(&call.callee.name) => {
                let Compared { now, usual } = self.graph.compare(&call.callee.name, &self.window);
                if now.per_step() <= usual.per_step() / 10.0 {
                    STOPPED.into()
                } else if kind == Slow {
                    format!(
                        ". Its own spans take {}, so the time is lost in the network, in a proxy, or before it accepts a request.",
                        duration(now.mean_ms())
                    )
                } else {
                    ". Its own spans show no such failures, so the calls do not reach it, time out, or get a status of 4xx.".into()
                }
            }
            Root::Call(call, _) if self.graph.former_services.contains(&call.callee.name) => {
                STOPPED.into()
            }
            Root::Call(..) => ".".into(),
        }
    }
}

impl fmt::Display for Description<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let timeline = self.graph.timeline;
        let at = text::time(self.since_ms, timeline.period.end_ms - 1);
        let calls @ Compared { now, usual } = self.observed.compare(&self.window);
        let subject = self.subject();
        let [rate, usual_rate] =
            [now, usual].map(|totals| number(totals.per_step() * 1000.0 / timeline.step_ms as f64));
        match (self.root, self.root.kind()) {
            (_, Slow) => {
                let means =
                    self.cause.as_ref().and_then(|cause| cause.earlier_mean_ms.zip(cause.mean_ms));
                let (before, after) = means.unwrap_or((usual.mean_ms(), now.mean_ms()));
                write!(
                    f,
                    "{subject} went from {} to {} at {at}{}",
                    duration(before),
                    duration(after),
                    self.place()
                )
            }
            (_, Failures) => {
                let (failed, all, before) = match &self.cause {
                    Some(cause) if cause.earlier_requests > 0.0 => {
                        (cause.count, cause.requests, cause.earlier_count / cause.earlier_requests)
                    }
                    Some(cause) => (cause.count, cause.requests, usual.failed_share()),
                    None => (now.failures, now.requests, usual.failed_share()),
                };
                let outcome = self
                    .cause
                    .iter()
                    .map(|cause| &cause.outcome)
                    .find(|outcome| !outcome.is_empty());
                let outcome = outcome
                    .map_or(String::new(), |outcome| format!(" ({})", text::labels([outcome])));
                write!(
                    f,
                    "{subject} began to fail at {at}{outcome}: {} of {}, before {}{}",
                    percent(failed / all.max(1.0)),
                    count(all),
                    percent(before),
                    self.place()
                )
            }
            (Root::Service(..), Traffic) => {
                write!(f, "Requests went from {usual_rate} to {rate} per second at {at}.")
            }
            (Root::Service(..), Stopped) => write!(
                f,
                "It has served no request since {at}, and usually serves {usual_rate} per second."
            ),
            (Root::Call(call, _), Traffic | Stopped) => {
                write!(
                    f,
                    "Its calls to {} went from {usual_rate} to {rate} per second at {at}",
                    callee(call)
                )?;
                match per_request(calls, self.graph.compare(&call.caller.name, &self.window)) {
                    Some(per_request) => write!(f, ": it makes {per_request}."),
                    None => f.write_str("."),
                }
            }
        }
    }
}

/// `parts` has for each service the part of its change that the root accounts for, and the whole
/// change.
pub(crate) fn impact(kind: ChangeKind, parts: &BTreeMap<&str, (f64, f64)>) -> Option<String> {
    let (part, whole) = parts.values().fold((0.0, 0.0), |sum, own| (sum.0 + own.0, sum.1 + own.1));
    let what = if kind == Slow { "latency" } else { "failures" };
    let services = text::list(&Vec::from_iter(parts.keys().copied()));
    (whole > 0.0).then(|| {
        format!("It accounts for {} of the added {what} of {services}.", percent(part / whole))
    })
}

pub(crate) fn retries(graph: &Graph, call: &Call, window: &Window) -> Option<String> {
    let calls = call.observed.compare(window);
    let caller = graph.compare(&call.caller.name, window);
    let per_request = per_request(calls, caller)?;
    if !are_retries(calls, caller) {
        return None;
    }
    Some(format!(
        "{} retries its calls to {}: it makes {per_request}.",
        call.caller.name,
        callee(call)
    ))
}

fn per_request(calls: Compared, caller: Compared) -> Option<String> {
    let [now, usual] = [
        calls.now.requests / caller.now.requests,
        calls.usual.per_step() / caller.usual.per_step(),
    ];
    (now.is_finite() && usual.is_finite())
        .then(|| format!("{} for each request, before {}", number(now), number(usual)))
}

fn callee(call: &Call) -> String {
    match call.callee.kind {
        kind @ (PeerKind::Model | PeerKind::Queue) => {
            format!("the {} {}", kind.name(), call.callee.name)
        }
        _ => call.callee.name.clone(),
    }
}
