//! The services of a slice and the calls between them, in one period and in the time before it.

use std::collections::BTreeMap;

use tributary_model::PeerKind;
use tributary_reader::Node;
use tributary_time::Millis;

use crate::change::ChangeKind;
use crate::totals::Compared;

/// The services of an environment and region and the calls between them, each with its totals in
/// one period and its baseline before it.
pub(crate) struct Graph {
    pub(crate) services: BTreeMap<String, Compared>,
    /// All calls, sorted by the caller's name.
    calls: Vec<Call>,
    /// The indexes of the calls, sorted by the callee's name.
    by_callee: Vec<usize>,
    /// For each callee, the latency in milliseconds and the failures that the calls to it have
    /// beyond their baselines.
    added_by_calls: BTreeMap<String, [f64; 2]>,
}

/// An edge of the call graph: all calls from one service or queue to one callee.
pub(crate) struct Call {
    pub(crate) caller: Node,
    pub(crate) callee: Node,
    pub(crate) totals: Compared,
}

impl Graph {
    /// Builds the graph. The flag of a call is true if its callee is a new address that may still
    /// get a name.
    pub(crate) fn new(services: BTreeMap<String, Compared>, calls: Vec<(Call, bool)>) -> Self {
        let (new, mut calls): (Vec<_>, Vec<_>) = calls.into_iter().partition(|(_, is_new)| *is_new);
        calls.sort_by(|a, b| a.0.caller.name.cmp(&b.0.caller.name));
        let calls = calls.into_iter().map(|(call, _)| call).collect();
        let mut graph =
            Graph { services, calls, by_callee: Vec::new(), added_by_calls: BTreeMap::new() };
        let unnamed: Vec<_> =
            new.into_iter().filter_map(|(call, _)| graph.add_to_likely_callee(call)).collect();
        graph.calls.extend(unnamed);
        graph.calls.sort_by(|a, b| a.caller.name.cmp(&b.caller.name));
        graph.by_callee = (0..graph.calls.len()).collect();
        graph.by_callee.sort_by_key(|at| &graph.calls[*at].callee.name);
        for Call { callee, totals, .. } in &graph.calls {
            let [time_ms, failures] = graph.added_by_calls.entry(callee.name.clone()).or_default();
            *time_ms += totals.added_ms().max(0.0);
            *failures += totals.added_failures().max(0.0);
        }
        graph
    }

    pub(super) fn added_by_calls_to(&self, callee: &str, kind: ChangeKind) -> f64 {
        self.added_by_calls
            .get(callee)
            .map_or(0.0, |added| added[usize::from(kind != ChangeKind::Slow)])
    }

    pub(crate) fn calls_to(&self, callee: &str) -> impl Iterator<Item = &Call> + use<'_> {
        let name = |at: &usize| &*self.calls[*at].callee.name;
        let start = self.by_callee.partition_point(|at| name(at) < callee);
        let end = self.by_callee.partition_point(|at| name(at) <= callee);
        self.by_callee[start..end].iter().map(|at| &self.calls[*at])
    }

    pub(crate) fn calls_of(&self, caller: &str) -> impl Iterator<Item = &Call> + use<'_> {
        self.calls[self.range_of(caller)].iter()
    }

    /// The totals of a service's requests and their baseline. Both are zero if the graph lacks the
    /// service.
    pub(crate) fn compare(&self, service: &str) -> Compared {
        self.services.get(service).copied().unwrap_or_default()
    }

    fn range_of(&self, caller: &str) -> std::ops::Range<usize> {
        let start = self.calls.partition_point(|call| *call.caller.name < *caller);
        start..self.calls.partition_point(|call| *call.caller.name <= *caller)
    }

    /// Merges the calls to a new, unnamed address into the calls to the service that is likely
    /// behind it: the one to which the same caller has lost the most calls, if those are more than
    /// half as many as the new ones. Returns `new` if there is no such service. This is needed
    /// because it takes minutes until the addresses of a new version's pods are mapped to their
    /// service.
    fn add_to_likely_callee(&mut self, new: Call) -> Option<Call> {
        let caller = self.compare(&new.caller.name);
        let range = self.range_of(&new.caller.name);
        let lost = |call: &Call| -extra_calls(call.totals, caller);
        let named =
            self.calls[range].iter_mut().filter(|call| call.callee.kind == PeerKind::Service);
        let likely = named.max_by(|a, b| lost(a).total_cmp(&lost(b)));
        match likely.filter(|call| 2.0 * lost(call) > new.totals.now.requests) {
            Some(call) => call.totals.now += new.totals.now.lasting(Millis::ZERO),
            None => return Some(new),
        }
        None
    }
}

impl Call {
    pub(super) fn names(&self) -> [String; 2] {
        [self.caller.name.clone(), self.callee.name.clone()]
    }
}

/// What `totals` have beyond their baseline: the added latency in milliseconds for `Slow`, and the
/// added failures for all other kinds.
pub(super) fn added(totals: Compared, kind: ChangeKind) -> f64 {
    if kind == ChangeKind::Slow { totals.added_ms() } else { totals.added_failures() }
}

/// The number of calls beyond those that the caller's requests would usually make.
pub(super) fn extra_calls(calls: Compared, caller: Compared) -> f64 {
    if caller.usual.requests > 0.0 {
        calls.now.requests
            - calls.usual.per_second() / caller.usual.per_second() * caller.now.requests
    } else {
        calls.added_requests()
    }
}
