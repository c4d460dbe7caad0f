//! Follows a change along the calls to where it arises. No IO.
//!
//! Latency and failures pass from callees to their callers, so they are followed down. Traffic
//! passes from callers to their callees, so it is followed up. A step is taken if the next node's
//! totals account for enough of the change.

use std::collections::BTreeMap;

use tributary_model::PeerKind;

use super::graph::{Call, Graph, extra_calls};
use crate::change::ChangeKind::{self, Failures, Slow, Stopped, Traffic};
use crate::totals::Compared;

/// The share of a change from which on a call is followed. A service may have several such calls.
const FOLLOWED_SHARE: f64 = 0.3;
/// The share from which on a change counts as explained.
const MOST: f64 = 0.5;
/// The factor from which on there are more requests, or more calls for each request.
const MORE: f64 = 1.5;
/// The requests that a caller has to miss, so that it counts as stopped.
const LEAST_MISSED: f64 = 5.0;
/// The number of nodes that one change is followed through, which also limits the depth of the
/// recursion.
const MAX_VISITS: usize = 100;
/// The number of roots that the change of one node may have.
const MAX_ROOTS: usize = 4;

/// The root of a change, as a part of the graph.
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
    /// The calls between the symptom and the root.
    pub(super) path: Vec<&'a Call>,
    /// The share of the symptom that the root accounts for.
    pub(super) share: f64,
}

pub(super) struct Tracer<'a> {
    graph: &'a Graph,
    /// The findings for each node that was visited. They are empty while it is being traced, so a
    /// cycle of calls ends.
    visited: BTreeMap<(&'a str, ChangeKind), Vec<Finding<'a>>>,
}

impl<'a> Origin<'a> {
    pub(super) fn kind(self) -> ChangeKind {
        let (Origin::Service(_, kind) | Origin::Call(_, kind)) = self;
        kind
    }

    fn is(self, other: Self) -> bool {
        self.kind() == other.kind()
            && match (self, other) {
                (Origin::Service(own, _), Origin::Service(other, _)) => own == other,
                (Origin::Call(own, _), Origin::Call(other, _)) => std::ptr::eq(own, other),
                _ => false,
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

    /// The roots of a change in the requests of a service.
    pub(super) fn service(&mut self, service: &'a str, kind: ChangeKind) -> Vec<Finding<'a>> {
        self.once(service, kind, |tracer| tracer.in_service(service, kind))
    }

    /// Traces a node unless that was done before, and joins the findings that have the same root.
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
        let mut joined = Vec::<Finding<'a>>::new();
        for finding in trace(self) {
            let Some(same) = joined.iter_mut().find(|other| other.origin.is(finding.origin)) else {
                joined.push(finding);
                continue;
            };
            same.share = (same.share + finding.share).min(1.0);
            same.path.extend(finding.path);
        }
        joined.sort_by(|a, b| b.share.total_cmp(&a.share));
        joined.truncate(MAX_ROOTS);
        for Finding { path, .. } in &mut joined {
            path.sort_by_key(|call| std::ptr::from_ref(*call));
            path.dedup_by(|a, b| std::ptr::eq(*a, *b));
        }
        self.visited.insert((node, kind), joined.clone());
        joined
    }

    fn in_service(&mut self, service: &'a str, kind: ChangeKind) -> Vec<Finding<'a>> {
        let own = self.graph.compare(service);
        let mut found = match kind {
            Slow | Failures => self.in_dependencies(service, kind, own),
            Traffic if own.added_requests() > 0.0 => self.more_traffic(service, own),
            Traffic | Stopped => self.less_traffic(service, own),
        };
        if found.is_empty() && kind == Failures && self.has_change(service, Slow) {
            // A request that waits too long for a call may fail although the call does not.
            found = self.in_dependencies(service, Slow, own);
        }
        if found.is_empty() && matches!(kind, Slow | Failures) && self.is_flooded(service) {
            found = self.service(service, Traffic);
        }
        let rest = 1.0 - found.iter().map(|finding| finding.share).sum::<f64>();
        if rest > MOST && self.graph.services.contains_key(service) {
            found.push(Finding {
                origin: Origin::Service(service, kind),
                path: Vec::new(),
                share: rest,
            });
        }
        found
    }

    /// The roots of calls that are slow or fail.
    pub(super) fn call(&mut self, call: &'a Call, kind: ChangeKind) -> Vec<Finding<'a>> {
        let name = &*call.callee.name;
        let calls = call.totals;
        let callee = self.graph.compare(name);
        let found = match kind {
            Slow if callee.added_ms() > MOST * calls.added_ms().max(0.0) => {
                self.service(name, Slow)
            }
            Failures if callee.added_failures() > MOST * calls.added_failures().max(0.0) => {
                self.service(name, Failures)
            }
            // The caller gives up waiting.
            Failures if self.has_change(name, Slow) => self.service(name, Slow),
            // The caller waits for a proxy that tries again, or the callee's overload shows only in
            // its queue.
            Slow if self.has_change(name, Failures) => self.service(name, Failures),
            _ if self.is_flooded(name) => self.service(name, Traffic),
            Slow if self.is_stalled(&call.caller.name) => {
                return Origin::Service(&call.caller.name, Slow).found();
            }
            _ => Origin::Call(call, kind).found(),
        };
        through(call, 1.0, found)
    }

    fn in_dependencies(
        &mut self,
        service: &'a str,
        kind: ChangeKind,
        own: Compared,
    ) -> Vec<Finding<'a>> {
        let mut found = Vec::new();
        for call in self.graph.calls_of(service).filter(|call| call.callee.name != service) {
            let calls = call.totals;
            let is_new = calls.usual.requests == 0.0;
            let slower_ms = if is_new { 0.0 } else { calls.added_ms() };
            let more_ms =
                extra_calls(calls, own) * if is_new { calls.now } else { calls.usual }.mean_ms();
            let (added, of) = match kind {
                Slow => (slower_ms + more_ms, own.added_ms()),
                _ => (calls.added_failures(), own.added_failures()),
            };
            if of <= 0.0 || added < FOLLOWED_SHARE * of || self.is_inside_model_call(call, kind) {
                continue;
            }
            let next = if kind == Failures || (more_ms > slower_ms && are_retries(calls, own)) {
                self.call(call, Failures)
            } else if more_ms > slower_ms {
                Origin::Call(call, Traffic).found()
            } else {
                self.call(call, Slow)
            };
            found.extend(through(call, (added / of).min(1.0), next));
        }
        found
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

    /// Whether the service handles more requests than usual with success. Retries of failures do
    /// not do that.
    fn is_flooded(&self, service: &str) -> bool {
        let Compared { now, usual } = self.graph.compare(service);
        let [now, usual] =
            [now, usual].map(|totals| totals.per_second() * (1.0 - totals.failed_share()));
        self.has_change(service, Traffic) && now > MORE * usual
    }

    /// Whether nearly all calls of a service take longer than their callees explain. A process that
    /// lacks CPU time reads its responses late. Databases alone, or models alone, may rather share
    /// a server.
    fn is_stalled(&self, service: &str) -> bool {
        let calls = self.graph.calls_of(service);
        let calls = calls.map(|call| (call, call.totals));
        let calls = Vec::from_iter(
            calls.filter(|(_, calls)| calls.now.requests > 0.0 && calls.usual.requests > 0.0),
        );
        let delayed = Vec::from_iter(calls.iter().filter_map(|(call, Compared { now, usual })| {
            let callee = self.graph.compare(&call.callee.name);
            let explained_ms = (callee.now.mean_ms() - callee.usual.mean_ms()).max(0.0);
            (now.mean_ms() - explained_ms > 2.0 * usual.mean_ms()).then_some(call.callee.kind)
        }));
        let are_independent = delayed.contains(&PeerKind::Service)
            || delayed.windows(2).any(|pair| pair[0] != pair[1]);
        self.has_change(service, Slow)
            && are_independent
            && delayed.len() > 1
            && 4 * delayed.len() >= 3 * calls.len()
    }

    /// The HTTP request of a call to a model often has a span of its own, with the same change.
    pub(super) fn is_inside_model_call(&self, call: &Call, kind: ChangeKind) -> bool {
        let added = |call: &Call| {
            let calls = call.totals;
            if kind == Slow { calls.added_ms() } else { calls.added_failures() }
        };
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

/// Whether the caller makes more calls, and about one for each that has failed.
pub(super) fn are_retries(calls: Compared, caller: Compared) -> bool {
    let extra = extra_calls(calls, caller);
    calls.now.requests > MORE * (calls.now.requests - extra)
        && extra <= MORE * calls.added_failures()
}

/// Adds a call to the paths of findings.
fn through<'a>(call: &'a Call, share: f64, mut found: Vec<Finding<'a>>) -> Vec<Finding<'a>> {
    for finding in &mut found {
        finding.path.push(call);
        finding.share *= share;
    }
    found
}

#[cfg(test)]
#[path = "tracer_test.rs"]
mod tests;
