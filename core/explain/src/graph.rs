//! The services of a tenant and the calls between them, each with its history and its changes.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use serde::Serialize;
use tributary_model::{Family, PEER, PeerKind, SpanKind};
use tributary_query::Node;
use tributary_store::MatchOp;
use ts_rs::TS;

use crate::change::{Change, ChangeKind};
use crate::history::{History, Timeline, Totals};
use crate::reader::{Reader, Scope};

pub(crate) struct Graph {
    pub(crate) timeline: Timeline,
    /// How far back the earlier period is. `None` if there is no older data.
    pub(crate) offset_ms: Option<i64>,
    /// The services that have requests.
    pub(crate) services: BTreeMap<String, Observed>,
    /// The services that had requests only in the earlier period.
    pub(crate) former_services: BTreeSet<String>,
    /// The calls between services, sorted by the caller's name.
    pub(crate) calls: Vec<Call>,
    /// The indexes of the calls, sorted by the callee's name.
    pub(crate) by_callee: Vec<usize>,
}

/// All calls from one node to another.
pub(crate) struct Call {
    pub(crate) caller: Node,
    pub(crate) callee: Node,
    /// The values of the label `peer` that they have.
    pub(crate) peers: BTreeSet<String>,
    pub(crate) observed: Observed,
}

pub(crate) struct Observed {
    pub(crate) now: History,
    pub(crate) earlier: Option<History>,
    pub(crate) changes: Vec<Change>,
}

/// The steps of a change, and those with which they are compared.
#[derive(Clone, Debug)]
pub(crate) struct Window {
    pub(crate) steps: Vec<usize>,
    pub(crate) usual: Vec<usize>,
    /// Whether the usual steps are those of the earlier period.
    pub(crate) is_earlier: bool,
}

/// The totals of a window.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Compared {
    pub(crate) now: Totals,
    pub(crate) usual: Totals,
}

#[derive(Debug, Serialize, TS)]
#[serde(rename_all = "camelCase")]
pub struct CallSummary {
    pub caller: String,
    pub callee: String,
    pub caller_kind: PeerKind,
    pub callee_kind: PeerKind,
    pub requests: f64,
    pub failures: f64,
    pub mean_ms: f64,
    pub peers: BTreeSet<String>,
    pub changes: Vec<Change>,
}

impl Graph {
    /// Prepares `calls_of` and `calls_to`, after all calls were added.
    pub(crate) fn index_calls(&mut self) {
        self.calls.sort_by(|a, b| a.caller.cmp(&b.caller));
        self.by_callee = (0..self.calls.len()).collect();
        self.by_callee.sort_by_key(|at| &self.calls[*at].callee.name);
    }

    pub(crate) fn calls_to(&self, callee: &str) -> impl Iterator<Item = &Call> + use<'_> {
        let name = |at: &usize| &*self.calls[*at].callee.name;
        let start = self.by_callee.partition_point(|at| name(at) < callee);
        let end = self.by_callee.partition_point(|at| name(at) <= callee);
        self.by_callee[start..end].iter().map(|at| &self.calls[*at])
    }

    pub(crate) fn calls_of(&self, caller: &str) -> impl Iterator<Item = &Call> + use<'_> {
        let start = self.calls.partition_point(|call| *call.caller.name < *caller);
        self.calls[start..self.calls.partition_point(|call| *call.caller.name <= *caller)].iter()
    }

    /// The totals of a service, which are zero if it has no requests.
    pub(crate) fn compare(&self, service: &str, window: &Window) -> Compared {
        self.services.get(service).map(|observed| observed.compare(window)).unwrap_or_default()
    }
}

impl Call {
    /// The groups that have these calls.
    pub(crate) fn scope(&self, reader: &Reader<'_>) -> Scope {
        let is_consumed = self.caller.kind != PeerKind::Service;
        let service = if is_consumed { &self.callee } else { &self.caller };
        let op = if is_consumed { MatchOp::Regex } else { MatchOp::NotRegex };
        Scope::of(Family::Dependencies)
            .with(&reader.naming.service, &service.name)
            .with_any(&reader.naming.kind, op, [SpanKind::Consumer.name()])
            .with_any(PEER, MatchOp::Regex, &self.peers)
    }

    pub(crate) fn summary(&self) -> CallSummary {
        let Call { caller, callee, peers, observed } = self;
        let totals = observed.now.totals(observed.now.active());
        CallSummary {
            caller: caller.name.clone(),
            callee: callee.name.clone(),
            caller_kind: caller.kind,
            callee_kind: callee.kind,
            requests: totals.requests,
            failures: totals.failures,
            mean_ms: totals.mean_ms(),
            peers: peers.clone(),
            changes: observed.changes.clone(),
        }
    }
}

impl Observed {
    /// The window of one of its changes. It lacks the steps in which the change began and ended,
    /// and those that are not complete, as long as others remain.
    pub(crate) fn window(&self, change: &Change, timeline: Timeline) -> Window {
        let Range { mut start, mut end } = change.steps;
        if timeline.complete >= start + 2 {
            end = end.min(timeline.complete);
        }
        let inner = start + 1..end.saturating_sub(change.until_ms.is_some().into());
        let has_requests = |steps| self.now.totals(steps).requests > 0.0;
        if end - start > 2 && (has_requests(inner.clone()) || !has_requests(start..end)) {
            Range { start, end } = inner;
        }
        let is_calm = |step: &usize| {
            self.changes
                .iter()
                .all(|other| !(other.steps.start..other.steps.end + 2).contains(&(step + 1)))
        };
        // The first step of a service is partly empty.
        let before = self.now.active().start..change.steps.start;
        let mut usual = Vec::from_iter(before.clone().skip(1).filter(is_calm));
        match &self.earlier {
            // Traffic changes with the time of day.
            Some(earlier)
                if earlier.totals(start..end).requests
                    >= self.now.totals(start..end).requests / 10.0 =>
            {
                usual = (start..end).collect();
            }
            Some(earlier) => usual = earlier.active().collect(),
            None if usual.is_empty() => usual = before.collect(),
            None => {}
        }
        Window { steps: (start..end).collect(), usual, is_earlier: self.earlier.is_some() }
    }

    /// The history that shows what is usual for a window, with its steps. Calls may lack an earlier
    /// period although their caller has one, because the callee had other addresses then. They are
    /// compared with their own steps before the window.
    pub(crate) fn usual(&self, window: &Window) -> (&History, Vec<usize>) {
        match (&self.earlier, window.is_earlier) {
            (_, false) => (&self.now, window.usual.clone()),
            (Some(earlier), true) => (earlier, window.usual.clone()),
            (None, true) => {
                let end = window.steps.first().map_or(0, |first| first.saturating_sub(1));
                (&self.now, (self.now.active().start..end).collect())
            }
        }
    }

    pub(crate) fn compare(&self, window: &Window) -> Compared {
        let (usual, steps) = self.usual(window);
        Compared { now: self.now.totals(window.steps.iter().copied()), usual: usual.totals(steps) }
    }

    pub(crate) fn change_during(&self, kind: ChangeKind, window: &Window) -> Option<&Change> {
        let overlaps =
            |change: &Change| window.steps.iter().any(|step| change.steps.contains(step));
        self.changes.iter().find(|change| change.kind == kind && overlaps(change))
    }
}

impl Compared {
    /// How much longer all requests took together than they usually would have.
    pub(crate) fn added_ms(self) -> f64 {
        self.now.sum_ms - self.usual.mean_ms() * self.now.requests
    }

    pub(crate) fn added_failures(self) -> f64 {
        self.now.failures - self.usual.failed_share() * self.now.requests
    }

    /// Negative if requests are missing.
    pub(crate) fn added_requests(self) -> f64 {
        self.now.requests - self.usual.per_step() * self.now.steps
    }
}
