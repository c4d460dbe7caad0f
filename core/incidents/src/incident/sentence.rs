//! Says what happened at the root of an incident, with the figures that were tested.

use tributary_model::PeerKind;
use tributary_reader::Node;

use super::graph::{Call, Graph};
use super::root::Root;
use super::tracer::{Origin, are_retries};
use crate::causes::{Cause, NEARLY_ALL, Question};
use crate::change::ChangeKind::{Failures, Slow, Stopped, Traffic};
use crate::change::{Change, is_geometric};
use crate::reader::Period;
use crate::subject::{Slice, Target};
use crate::text::{self, count, duration, number, percent};
use crate::totals::{Compared, Totals};

/// Whether a tenant has several environments and regions, so that sentences have to name them.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct SliceNames {
    pub(crate) has_environments: bool,
    pub(crate) has_regions: bool,
}

/// The facts from which the sentence about an incident's root cause is written.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Description {
    root: Root,
    /// The text that names the environment and region, as in " in eu-1". It may be empty.
    place: String,
    period: Period,
    pub(super) totals: Compared,
    /// The totals of the faulty service's own requests, if the root cause was found in calls.
    /// `None` if it was found in a service, or if the faulty node sends no spans.
    requests: Option<Compared>,
    /// A sentence that lists the candidates for the root cause if the evidence is close. It is
    /// empty otherwise.
    pub(super) candidates: String,
}

impl SliceNames {
    pub(super) fn text(self, Slice { environment, region }: &Slice) -> String {
        let names = [(self.has_environments, environment), (self.has_regions, region)];
        let names =
            names.into_iter().filter_map(|(is_needed, name)| name.as_deref().filter(|_| is_needed));
        let names: Vec<_> = names.filter(|name| !name.is_empty()).collect();
        if names.is_empty() { String::new() } else { format!(" in {}", names.join(", ")) }
    }
}

impl Description {
    /// Collects the facts about a root cause in the period of `change`, the change that was traced
    /// to it. That period is used because the root cause's own change may be too small to be
    /// detected.
    pub(super) fn new(
        graph: &Graph,
        origin: Origin<'_>,
        root: Root,
        place: String,
        change: &Change,
    ) -> Self {
        let (totals, requests) = match origin {
            Origin::Service(service, _) => (graph.compare(service), None),
            Origin::Call(call, _) => (call.totals, graph.services.get(root.name()).copied()),
        };
        let period = Period { start: change.since, end: change.last_seen };
        Description { root, place, period, totals, requests, candidates: String::new() }
    }

    /// The input for the search for the labels that account for the root cause's failures or
    /// latency. `None` for a change in traffic.
    pub(crate) fn question(&self) -> Option<Question> {
        let kind = self.root.kind;
        matches!(kind, Slow | Failures)
            .then(|| Question::for_change(kind, self.period, self.totals))
    }

    pub(crate) fn sentence(&self, cause: Option<&Cause>) -> String {
        self.change(cause) + &self.candidates
    }

    fn change(&self, cause: Option<&Cause>) -> String {
        let mut at = text::time_of_day(self.period.start);
        let Compared { now, usual } = self.totals;
        let mut labels = labels(cause);
        if let Some(cause) = cause
            && let Some(version) = &cause.new_version
        {
            at += &format!(", with the new version {version} of {}", self.root.target.service());
            if cause.requests >= NEARLY_ALL * now.requests {
                labels.clear();
            }
        }
        let only_operation = cause.and_then(|cause| cause.only_operation.as_deref());
        let subject = subject(&self.root, only_operation, &self.place);
        let place = &self.place;
        let [rate, usual_rate] = [now, usual].map(|totals| number(totals.per_second()));
        match (&self.root.target, self.root.kind) {
            (_, Slow) => {
                let is_geometric = is_geometric(self.totals);
                let figure = if is_geometric { Totals::geometric_mean_ms } else { Totals::mean_ms };
                let [before, after] = [usual, now].map(|totals| duration(figure(totals)));
                let measure = if is_geometric { "Geometric mean" } else { "Mean" };
                let rest = self.location() + &labels;
                format!("{measure} latency{subject} rose from {before} to {after} at {at}{rest}")
            }
            (_, Failures) => {
                let outcome =
                    cause.map(|cause| &cause.outcome).filter(|outcome| !outcome.is_empty());
                let outcome = outcome
                    .map_or(String::new(), |outcome| format!(", with {}", text::labels([outcome])));
                let [share, before] = [now, usual].map(|totals| percent(totals.failed_share()));
                let [failed, total] = [now.failures, now.requests].map(count);
                let noun = if self.root.target.is_service() { "requests" } else { "calls" };
                let rest = self.location() + &labels;
                format!(
                    "Error rate{subject} rose from {before} to {share} ({failed} of {total} {noun}) at {at}{outcome}{rest}"
                )
            }
            (Target::Service(_), Traffic) => {
                let verb = if now.per_second() > usual.per_second() { "rose" } else { "fell" };
                format!("Requests{place} {verb} from {usual_rate} to {rate} per second at {at}.")
            }
            (Target::Service(_), Stopped) => format!(
                "It has served no request{place} since {at}, and usually serves {usual_rate} per second."
            ),
            (Target::Calls { callee, .. }, Traffic | Stopped) => {
                let callee = name(callee);
                let caller = self.requests.unwrap_or_default();
                let per_request = per_request(self.totals, caller);
                let per_request =
                    per_request.map_or(String::new(), |text| format!(": it makes {text}"));
                let mut text = format!(
                    "Its calls to {callee}{place} rose from {usual_rate} to {rate} per second at {at}{per_request}."
                );
                if caller.is_slower() {
                    let [before, after] =
                        [caller.usual, caller.now].map(|totals| duration(totals.mean_ms()));
                    text += &format!(" Its mean latency rose from {before} to {after}.");
                }
                text
            }
        }
    }

    /// The end of the first sentence, which says where the time is lost or the failures arise.
    fn location(&self) -> String {
        let Some(Compared { now, usual }) = self.requests else {
            let is_own_time = self.root.target.is_service() && self.root.kind == Slow;
            return if is_own_time { ", in the service itself." } else { "." }.into();
        };
        if now.per_second() <= usual.per_second() / 5.0 {
            ". Its own spans have stopped, so it is down or unreachable.".into()
        } else if self.root.kind == Slow {
            format!(
                ". Its own spans take {}, so the time is lost in the network, in a proxy, or before it accepts a request.",
                duration(now.mean_ms())
            )
        } else {
            ". Its own spans show no such failures, so the calls do not reach it, time out, or get a status of 4xx.".into()
        }
    }
}

/// Writes the sentence about a drift, a slow rise of the latency or error rate. The totals are
/// those of its root cause in the latest hour.
pub(super) fn drift(
    root: &Root,
    place: &str,
    Compared { now, usual }: Compared,
    change: &Change,
) -> String {
    let subject = subject(root, None, place);
    let since = text::date_and_time(change.since);
    if root.kind == Slow {
        let [before, after] = [usual, now].map(|totals| duration(totals.mean_ms()));
        format!("Mean latency{subject} has drifted from {before} to {after} since {since}.")
    } else {
        let [before, after] = [usual, now].map(|totals| percent(totals.failed_share()));
        format!("Error rate{subject} has drifted from {before} to {after} since {since}.")
    }
}

pub(super) fn retries(graph: &Graph, call: &Call) -> Option<String> {
    let caller = graph.compare(&call.caller.name);
    if !are_retries(call.totals, caller) {
        return None;
    }
    let per_request = per_request(call.totals, caller)?;
    let callee = name(&call.callee);
    Some(format!("{} retries its calls to {callee}: it makes {per_request}.", call.caller.name))
}

/// Writes a sentence that lists the likeliest root causes with their shares of the change. `None`
/// unless there are several.
pub(super) fn candidates<'a>(roots: impl Iterator<Item = (&'a str, f64)>) -> Option<String> {
    let named: Vec<_> = roots.map(|(name, share)| format!("{name} ({})", percent(share))).collect();
    let list = text::list(&named.iter().map(String::as_str).collect::<Vec<_>>(), "roots");
    (named.len() > 1).then(|| format!(" The evidence is close: the candidates are {list}."))
}

/// Writes the phrase that says which requests or calls have changed, as in " of calls to postgres
/// in eu-1".
fn subject(root: &Root, only_operation: Option<&str>, place: &str) -> String {
    match (&root.target, only_operation) {
        (Target::Service(_), _) => place.into(),
        (Target::Calls { caller, callee }, _) if callee.kind == PeerKind::Service => {
            format!(" of calls from {}{place}", caller.name)
        }
        (Target::Calls { callee, .. }, Some(operation)) if callee.kind == PeerKind::Database => {
            format!(" of `{operation}` in {}{place}", callee.name)
        }
        (Target::Calls { callee, .. }, _) => format!(" of calls to {}{place}", name(callee)),
    }
}

/// Writes a sentence about the labels that account for the change, with their share of it. It is
/// empty if no labels stand out.
fn labels(cause: Option<&Cause>) -> String {
    let Some(cause) = cause.filter(|cause| !cause.selection.is_empty()) else {
        return String::new();
    };
    let figures = match cause.earlier_mean_ms.zip(cause.mean_ms) {
        Some((before, after)) => format!("from {} to {}", duration(before), duration(after)),
        None => format!("an error rate of {}", percent(cause.count / cause.requests)),
    };
    format!(" {} of the change is in {}: {figures}.", percent(cause.share), cause.selection)
}

fn per_request(calls: Compared, caller: Compared) -> Option<String> {
    let now = calls.now.requests / caller.now.requests;
    let usual = calls.usual.per_second() / caller.usual.per_second();
    (now.is_finite() && usual.is_finite())
        .then(|| format!("{} per request, up from {}", number(now), number(usual)))
}

fn name(callee: &Node) -> String {
    match callee.kind {
        kind @ (PeerKind::Model | PeerKind::Queue) => {
            format!("the {} {}", kind.name(), callee.name)
        }
        _ => callee.name.clone(),
    }
}
