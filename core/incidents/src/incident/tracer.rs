//! Follows a change along the calls to where it arises. No IO.
//!
//! Latency and failures pass from callees to their callers, so they are followed down. What a
//! service has added is divided between itself and its calls, and what a call has added between its
//! callee and the way there. So the shares of all roots add up to the whole change. Calls that run
//! in parallel add up to more than their caller has waited, and are scaled down.
//!
//! Traffic passes from callers to their callees, so it is followed up, along the main caller.

use std::collections::BTreeMap;

use tributary_model::PeerKind;

use super::graph::{Call, Graph, added, extra_calls};
use crate::change::ChangeKind::{self, Failures, Slow, Stopped, Traffic};
use crate::statistics::Share;
use crate::totals::{Compared, LEAST_SCORE};

/// The share of a change below which a part of it is not traced further through the call graph.
const LEAST_SHARE: f64 = 0.005;
/// The share of a change in traffic that a caller has to account for, so that the change is traced
/// to that caller.
const FOLLOWED_SHARE: f64 = 0.3;
/// The share of a change from which on one explanation counts as accounting for most of it.
const MOST: f64 = 0.5;
/// The factor from which on a request rate, or the number of calls per request, counts as
/// increased.
const MORE: f64 = 1.5;
/// The number of expected spans that a service without any requests has to lack to count as stopped
/// while a change is traced.
const LEAST_MISSED: f64 = 5.0;
/// The largest number of nodes of the call graph that are visited to trace one change. It also
/// limits the depth of the recursion.
const MAX_VISITS: usize = 100;
/// The largest number of root causes that are kept for the change of one service or call.
const MAX_ROOTS: usize = 8;

/// The root cause of a change, as a reference to a service or to calls in the call graph.
#[derive(Clone, Copy)]
pub(super) enum Origin<'a> {
    /// The change arises in the service itself.
    Service(&'a str, ChangeKind),
    /// The calls are slow or fail, and no spans of the callee explain that. With `Traffic`, the
    /// caller makes more of them.
    Call(&'a Call, ChangeKind),
}

#[derive(Clone)]
pub(super) struct Finding<'a> {
    pub(super) origin: Origin<'a>,
    /// The calls on the way from the traced change to its root cause.
    pub(super) path: Vec<&'a Call>,
    /// The share of the traced change that this root cause accounts for.
    pub(super) share: f64,
}

pub(super) struct Tracer<'a> {
    graph: &'a Graph,
    /// The root causes found for each node and kind of change that was visited. The list is empty
    /// while the node is being traced, which stops the recursion in a cycle of calls.
    visited: BTreeMap<(&'a str, ChangeKind), Vec<Finding<'a>>>,
}

impl<'a> Origin<'a> {
    pub(super) fn kind(self) -> ChangeKind {
        let (Origin::Service(_, kind) | Origin::Call(_, kind)) = self;
        kind
    }

    /// The service, database, queue, model or host that is at fault.
    pub(super) fn name(self) -> &'a str {
        match self {
            Origin::Service(service, _) => service,
            Origin::Call(call, Traffic) => &call.caller.name,
            Origin::Call(call, _) => &call.callee.name,
        }
    }

    fn found(self) -> Vec<Finding<'a>> {
        vec![Finding { origin: self, path: Vec::new(), share: 1.0 }]
    }
}

impl<'a> Tracer<'a> {
    pub(super) fn new(graph: &'a Graph) -> Self {
        Tracer { graph, visited: BTreeMap::new() }
    }

    /// Finds the root causes of a change in the requests of a service, the largest first.
    pub(super) fn service(&mut self, service: &'a str, kind: ChangeKind) -> Vec<Finding<'a>> {
        self.once(service, kind, |tracer| tracer.in_service(service, kind))
    }

    /// Returns the root causes of a node's change. It calls `trace` only at the first visit of the
    /// node, and caches the result.
    fn once(
        &mut self,
        node: &'a str,
        kind: ChangeKind,
        trace: impl FnOnce(&mut Self) -> Vec<Finding<'a>>,
    ) -> Vec<Finding<'a>> {
        if let Some(known) = self.visited.get(&(node, kind)) {
            return known.clone();
        }
        if self.visited.len() >= MAX_VISITS {
            return Vec::new();
        }
        self.visited.insert((node, kind), Vec::new());
        let joined = join(trace(self));
        self.visited.insert((node, kind), joined.clone());
        joined
    }

    fn in_service(&mut self, service: &'a str, kind: ChangeKind) -> Vec<Finding<'a>> {
        let own = self.graph.compare(service);
        let (mut found, mut rest) = match kind {
            Slow | Failures => self.in_dependencies(service, kind, own),
            Traffic if own.added_requests() > 0.0 => with_rest(self.more_traffic(service, own)),
            Traffic | Stopped => with_rest(self.less_traffic(service, own)),
        };
        // A request that waits too long for a call may fail although the call does not.
        if kind == Failures && rest > MOST && self.has_change(service, Slow) {
            let (slow_call_findings, own_share) = self.in_dependencies(service, Slow, own);
            found.extend(scaled(rest, slow_call_findings));
            rest *= own_share;
        }
        if matches!(kind, Slow | Failures) && rest > MOST && self.is_flooded(service) {
            let (flood_findings, own_share) = with_rest(self.service(service, Traffic));
            found.extend(scaled(rest, flood_findings));
            rest *= own_share;
        }
        if rest > LEAST_SHARE && self.graph.services.contains_key(service) {
            found.extend(scaled(rest, Origin::Service(service, kind).found()));
        }
        found
    }

    /// Finds the root causes of calls that are slow or fail, the largest first.
    pub(super) fn call(&mut self, call: &'a Call, kind: ChangeKind) -> Vec<Finding<'a>> {
        let name = &*call.callee.name;
        let inside = self.share_inside(name, kind);
        let mut found = Vec::new();
        if inside > LEAST_SHARE {
            // The search ends here in a cycle, and after too many visits.
            let mut in_callee = self.service(name, kind);
            if in_callee.is_empty() {
                in_callee = Origin::Service(name, kind).found();
            }
            found = scaled(inside, in_callee);
        }
        let outside = 1.0 - inside;
        if outside > LEAST_SHARE {
            let on_the_way = match kind {
                // The caller gives up waiting.
                Failures if self.has_change(name, Slow) => self.service(name, Slow),
                Slow if self.waits_for_failures(call) => self.service(name, Failures),
                // The callee's overload shows only in its queue.
                _ if self.is_flooded(name) => self.service(name, Traffic),
                Slow if self.is_late_at_caller(call) => {
                    let caller = Origin::Service(&call.caller.name, Slow).found();
                    return join([through(call, 1.0, found), scaled(outside, caller)].concat());
                }
                _ => Origin::Call(call, kind).found(),
            };
            found.extend(scaled(outside, on_the_way));
        }
        join(through(call, 1.0, found))
    }

    /// Whether a root cause has a statistically significant change of its own.
    pub(super) fn is_evident(&mut self, origin: Origin<'a>) -> bool {
        match origin {
            Origin::Service(name, kind) => {
                let largest = self.service(name, kind).into_iter().next();
                self.has_change(name, kind)
                    && largest.is_some_and(|finding| finding.origin.name() == name)
            }
            Origin::Call(call, Slow) => call.totals.is_slower(),
            Origin::Call(call, Failures) => call.totals.fails_more(),
            Origin::Call(call, _) => call.totals.is_busier(),
        }
    }

    /// The share of the added latency or failures of all calls to a node that also shows in the
    /// node's own spans. The rest arises on the way to it.
    fn share_inside(&self, node: &str, kind: ChangeKind) -> f64 {
        let added_by_calls = self.graph.added_by_calls_to(node, kind);
        let own = added(self.graph.compare(node), kind).max(0.0);
        if own > 0.0 { own / own.max(added_by_calls) } else { 0.0 }
    }

    /// Traces a service's added latency or failures into the calls that it makes. Returns the root
    /// causes found there, and the share of the change that arises in the service itself.
    fn in_dependencies(
        &mut self,
        service: &'a str,
        kind: ChangeKind,
        own: Compared,
    ) -> (Vec<Finding<'a>>, f64) {
        let mut in_service = added(own, kind);
        let mut parts = Vec::new();
        for call in self.graph.calls_of(service).filter(|call| call.callee.name != service) {
            if self.is_inside_model_call(call, kind) {
                continue;
            }
            let calls = call.totals;
            let is_new = calls.usual.requests == 0.0;
            let changed = if is_new && kind == Slow { 0.0 } else { added(calls, kind) };
            in_service -= changed;
            parts.push((changed, call, kind));
            if kind == Slow {
                let each_ms = if is_new { calls.now } else { calls.usual }.mean_ms();
                let more_ms = extra_calls(calls, own) * each_ms;
                in_service -= more_ms;
                // Which routes were called varies by chance, and is nobody's fault.
                if makes_more_calls(calls, own) || more_ms > MOST * own.added_ms() {
                    let cause = if are_retries(calls, own) { Failures } else { Traffic };
                    parts.push((more_ms, call, cause));
                }
            }
        }
        let whole = in_service.max(0.0) + parts.iter().map(|part| part.0.max(0.0)).sum::<f64>();
        if added(own, kind) <= 0.0 || whole <= 0.0 {
            return (Vec::new(), 1.0);
        }
        parts.retain(|(part, ..)| *part > LEAST_SHARE * whole);
        // The largest parts come first, since the number of visits is limited.
        parts.sort_by(|a, b| b.0.total_cmp(&a.0));
        let mut found = Vec::new();
        for (part, call, cause) in parts {
            let next = match cause {
                Traffic => Origin::Call(call, Traffic).found(),
                _ => self.call(call, cause),
            };
            found.extend(through(call, part / whole, next));
        }
        (found, in_service.max(0.0) / whole)
    }

    fn more_traffic(&mut self, node: &'a str, own: Compared) -> Vec<Finding<'a>> {
        let Some(call) = self.main_caller(node, own.added_requests()) else { return Vec::new() };
        let name = &*call.caller.name;
        let calls = call.totals;
        let caller = self.graph.compare(name);
        let found = if call.caller.kind != PeerKind::Service {
            self.once(name, Traffic, |tracer| tracer.more_traffic(name, calls))
        } else if extra_calls(calls, caller) < MOST * calls.added_requests() {
            self.service(name, Traffic)
        } else if are_retries(calls, caller) && !self.is_flooded(node) {
            self.call(call, Failures)
        } else {
            Origin::Call(call, Traffic).found()
        };
        through(call, 1.0, found)
    }

    fn less_traffic(&mut self, node: &'a str, own: Compared) -> Vec<Finding<'a>> {
        let is_refused = |call: &&Call| {
            call.totals.added_failures() > -FOLLOWED_SHARE * own.added_requests().min(0.0)
        };
        if let Some(call) = self.graph.calls_to(node).find(is_refused) {
            return self.call(call, Failures);
        }
        let Some(call) = self.main_caller(node, own.added_requests()) else { return Vec::new() };
        let name = &*call.caller.name;
        let calls = call.totals;
        let found = match [Stopped, Failures, Slow, Traffic]
            .into_iter()
            .find(|kind| self.has_change(name, *kind))
        {
            Some(kind) => self.service(name, kind),
            None if call.caller.kind != PeerKind::Service => {
                self.once(name, Traffic, |tracer| tracer.less_traffic(name, calls))
            }
            None => Vec::new(),
        };
        through(call, 1.0, found)
    }

    /// The calls that account for most of the requests that a node has gained or lost.
    fn main_caller(&self, node: &str, added: f64) -> Option<&'a Call> {
        let calls = self.graph.calls_to(node);
        let shares = calls.map(|call| (call, call.totals.added_requests() / added));
        shares
            .filter(|(_, share)| *share >= FOLLOWED_SHARE)
            .max_by(|a, b| a.1.total_cmp(&b.1))
            .map(|(call, _)| call)
    }

    /// Whether the service handles clearly more successful requests than usual. Only successes
    /// count, so that retries of failed requests do not look like a flood.
    fn is_flooded(&self, service: &str) -> bool {
        let Compared { now, usual } = self.graph.compare(service);
        let [now, usual] =
            [now, usual].map(|totals| totals.per_second() * (1.0 - totals.failed_share()));
        self.has_change(service, Traffic) && now > MORE * usual
    }

    /// Whether slow calls are explained by a rise in the callee's failures. That holds if these
    /// calls fail more too, or if the callee gets more requests than its callers send, as when a
    /// proxy retries the failed attempts. Failures of other requests explain no latency.
    fn waits_for_failures(&self, call: &Call) -> bool {
        let name = &*call.callee.name;
        let callee = self.graph.compare(name);
        let sent: f64 = self.graph.calls_to(name).map(|call| call.totals.added_requests()).sum();
        self.has_change(name, Failures)
            && (call.totals.fails_more()
                || callee.added_requests() - sent >= MOST * callee.added_failures())
    }

    /// Whether the latency that a call adds outside its callee is the caller's fault, because the
    /// caller's other calls are late too. A process that lacks CPU time reads all responses late,
    /// and a slow network interface also delays the calls to it. It is not enough if only calls to
    /// databases, or only calls to models, are late, since those may share a server.
    fn is_late_at_caller(&self, call: &Call) -> bool {
        let least_ms = self.delay_ms(call) / 4.0;
        // How many more of a node's other calls are late than are not, and which.
        let late_at = |node: &str| {
            let calls = self.graph.calls_of(node).chain(self.graph.calls_to(node));
            let others = calls.filter(|other| !std::ptr::eq(*other, call));
            let known = others
                .filter(|other| other.totals.now.requests * other.totals.usual.requests > 0.0);
            let (late, timely): (Vec<_>, Vec<_>) = known.partition(|other| {
                self.delay_ms(other) > least_ms.max(other.totals.usual.mean_ms() / 4.0)
            });
            (late.len() as i64 - timely.len() as i64, late)
        };
        let (at_caller, late) = late_at(&call.caller.name);
        let is_independent = |other: &&Call| {
            let kinds = [call, other].map(|call| call.callee.kind);
            let is_one_model = kinds.contains(&PeerKind::Model) && kinds.contains(&PeerKind::Host);
            kinds[1] == PeerKind::Service || (kinds[0] != kinds[1] && !is_one_model)
        };
        at_caller >= 0
            && at_caller > late_at(&call.callee.name).0
            && late.iter().any(is_independent)
    }

    /// The mean time that a call has added outside its callee, in milliseconds.
    fn delay_ms(&self, call: &Call) -> f64 {
        let Compared { now, usual } = call.totals;
        (now.mean_ms() - usual.mean_ms()) * (1.0 - self.share_inside(&call.callee.name, Slow))
    }

    /// Whether calls to a host only repeat the change of the caller's calls to a model. The HTTP
    /// request of a call to a model often has a span of its own, with the same change.
    pub(super) fn is_inside_model_call(&self, call: &Call, kind: ChangeKind) -> bool {
        let added = |call: &Call| added(call.totals, kind);
        let models = self
            .graph
            .calls_of(&call.caller.name)
            .filter(|other| other.callee.kind == PeerKind::Model);
        call.callee.kind == PeerKind::Host
            && models.map(added).sum::<f64>() > FOLLOWED_SHARE * added(call)
    }

    fn has_change(&self, service: &str, kind: ChangeKind) -> bool {
        let totals @ Compared { now, usual } = self.graph.compare(service);
        match kind {
            Failures => totals.fails_more(),
            Slow => totals.is_slower(),
            Traffic => totals.is_busier() || totals.is_quieter(),
            Stopped => {
                now.requests == 0.0 && -totals.added_requests() * usual.seen_share() >= LEAST_MISSED
            }
        }
    }
}

/// Whether the caller is retrying: it makes more calls per request than usual, and about one extra
/// call for each added failure.
pub(super) fn are_retries(calls: Compared, caller: Compared) -> bool {
    let extra = extra_calls(calls, caller);
    calls.now.requests > MORE * (calls.now.requests - extra)
        && extra <= MORE * calls.added_failures()
}

/// Whether the caller makes significantly more calls per request than usual.
fn makes_more_calls(calls: Compared, caller: Compared) -> bool {
    let usual = calls.now.requests - extra_calls(calls, caller);
    let now = Share { count: calls.now.requests, total: usual.max(f64::MIN_POSITIVE) };
    let before = Share { count: calls.usual.requests, total: calls.usual.requests.max(1.0) };
    now.exceeds(before, MORE) >= LEAST_SCORE
}

/// Returns the root causes in `found` together with the share of the change that they leave
/// unexplained.
fn with_rest(found: Vec<Finding<'_>>) -> (Vec<Finding<'_>>, f64) {
    let rest = 1.0 - found.iter().map(|finding| finding.share).sum::<f64>();
    (found, rest)
}

fn scaled(share: f64, mut found: Vec<Finding<'_>>) -> Vec<Finding<'_>> {
    for finding in &mut found {
        finding.share *= share;
    }
    found
}

/// Adds `call` to the path of each root cause in `found`, and multiplies their shares of the change
/// by `share`.
fn through<'a>(call: &'a Call, share: f64, mut found: Vec<Finding<'a>>) -> Vec<Finding<'a>> {
    for finding in &mut found {
        finding.path.push(call);
    }
    scaled(share, found)
}

/// Merges the root causes that blame the same node by adding their shares. Returns at most
/// `MAX_ROOTS`, the largest first.
fn join(mut found: Vec<Finding<'_>>) -> Vec<Finding<'_>> {
    let by_share = |a: &Finding<'_>, b: &Finding<'_>| b.share.total_cmp(&a.share);
    found.sort_by(by_share);
    let mut joined = Vec::<Finding<'_>>::new();
    for finding in found {
        match joined.iter_mut().find(|other| other.origin.name() == finding.origin.name()) {
            Some(larger) => {
                larger.share += finding.share;
                larger.path.extend(finding.path);
            }
            None => joined.push(finding),
        }
    }
    joined.sort_by(by_share);
    joined.truncate(MAX_ROOTS);
    for Finding { path, .. } in &mut joined {
        path.sort_by_key(|call| std::ptr::from_ref(*call));
        path.dedup_by(|a, b| std::ptr::eq(*a, *b));
    }
    joined
}

#[cfg(test)]
#[path = "tracer_test.rs"]
mod tests;
