//! Generated counts of a few services, and a watcher that examines them.

use std::collections::BTreeMap;
use std::ops::Range;

use async_trait::async_trait;
use tributary_model::PeerKind;
use tributary_query::source::SourceError;
use tributary_reader::Node;
use tributary_time::{Millis, Timestamp};

use crate::timeline::every;
use crate::{
    Aggregates, Gap, Incident, Names, Period, Present, Priority, Progress, Query, Record, Row,
    STEP, Slice, Target, Targets, Totals, Watcher,
};

/// A midnight. The tests give their times in minutes after it.
const TODAY: Timestamp = Timestamp::EPOCH.saturating_add(Millis::from_days(20_000));
pub(super) const HOUR: i64 = 60;
pub(super) const DAY: i64 = 24 * HOUR;

/// The requests that a service gets from outside in a second, and its own milliseconds. Names in
/// capitals are databases. A node calls only later ones.
pub(super) const NODES: [(&str, f64, f64); 8] = [
    ("gateway", 20.0, 5.0),
    ("orders", 0.0, 25.0),
    ("search", 10.0, 177.0),
    ("reports", 10.0, 37.0),
    ("spelling", 0.0, 7.0),
    ("POSTGRES", 0.0, 4.0),
    ("REDIS", 0.0, 0.6),
    ("ARCHIVE", 0.0, 20.0),
];
/// The calls for each request.
const CALLS: [(&str, &str, f64); 5] = [
    ("gateway", "orders", 1.0),
    ("orders", "POSTGRES", 1.0),
    ("search", "spelling", 1.0),
    ("reports", "REDIS", 3.0),
    ("reports", "ARCHIVE", 0.002),
];
const USUAL_FAILURES: f64 = 0.002;

/// A node in one step.
pub(super) struct State {
    pub(super) minute: i64,
    pub(super) environment: &'static str,
    pub(super) region: &'static str,
    pub(super) node: &'static str,
    pub(super) per_second: f64,
    pub(super) own_ms: f64,
    pub(super) failing: f64,
}

/// An environment and a region, with their share of the traffic.
pub(super) type Place = (&'static str, &'static str, f64);

pub(super) struct Company {
    start: Timestamp,
    rows: Vec<(Slice, Target, Vec<Totals>)>,
    /// A region whose spans of some minutes have not arrived.
    pub(super) hidden: Option<(&'static str, Range<i64>)>,
    /// Whether a read exceeds the limit of points.
    pub(super) refuses: fn(Query<'_>) -> bool,
}

pub(super) struct Watch {
    pub(super) company: Company,
    pub(super) watcher: Watcher,
    now: Timestamp,
    /// Whether the cores know that the hidden spans are missing.
    pub(super) knows_gap: bool,
}

pub(super) fn at(minute: i64) -> Timestamp {
    TODAY + Millis::from_mins(minute)
}

pub(super) fn minute(time: Timestamp) -> i64 {
    (time.floor(Millis::MINUTE) - TODAY) / Millis::MINUTE
}

impl Company {
    /// Has one environment and region. `change` alters the usual state of each node in each step.
    pub(super) fn new(minutes: Range<i64>, change: impl Fn(&mut State)) -> Self {
        Company::in_places(&[("", "", 1.0)], minutes, change)
    }

    pub(super) fn in_places(
        places: &[Place],
        minutes: Range<i64>,
        change: impl Fn(&mut State),
    ) -> Self {
        let start = at(minutes.start);
        let mut rows = Vec::new();
        for &(environment, region, share) in places {
            let mut columns = BTreeMap::<(&str, &str), Column>::new();
            for time in every(STEP, start..at(minutes.end)) {
                let mut states = NODES.map(|(node, per_second, own_ms)| {
                    let minute = minute(time);
                    let per_second = share * per_second;
                    State {
                        minute,
                        environment,
                        region,
                        node,
                        per_second,
                        own_ms,
                        failing: USUAL_FAILURES,
                    }
                });
                for state in &mut states {
                    change(state);
                }
                add_step(states, &mut columns);
            }
            let slice =
                Slice { environment: Some(environment.into()), region: Some(region.into()) };
            for (ends, column) in columns {
                rows.push((slice.clone(), target(ends), column.steps));
            }
        }
        Company { start, rows, hidden: None, refuses: |_| false }
    }

    /// Begins to watch at a time, with all data before it as history.
    pub(super) async fn watched_from(self, minute: i64) -> Watch {
        let watcher = Watcher::new(Vec::new(), Progress::default(), 1 << 20);
        let mut watch = Watch { company: self, watcher, now: at(minute), knows_gap: false };
        watch.catch_up().await;
        watch.examine_history().await;
        watch
    }

    fn totals(
        &self,
        (slice, _, steps): &(Slice, Target, Vec<Totals>),
        start: Timestamp,
        end: Timestamp,
    ) -> Totals {
        let index =
            |time: Timestamp| ((time - self.start) / STEP).clamp(0, steps.len() as i64) as usize;
        let hidden =
            self.hidden.as_ref().filter(|(region, _)| slice.region.as_deref() == Some(region));
        let hidden =
            hidden.map_or(0..0, |(_, minutes)| index(at(minutes.start))..index(at(minutes.end)));
        (index(start)..index(end))
            .filter(|step| !hidden.contains(step))
            .map(|step| steps[step])
            .sum()
    }
}

#[async_trait]
impl Aggregates for Company {
    async fn read(
        &self,
        query: Query<'_>,
        _: &mut Names,
        visit: &mut (dyn for<'r> FnMut(Row<'r>) + Send),
    ) -> Result<(), SourceError> {
        if (self.refuses)(query) {
            return Err(SourceError::TooMuch("too many points".into()));
        }
        for row @ (slice, target, _) in &self.rows {
            if !matches!(query.targets, Targets::One(wanted) if wanted != target) {
                let steps = (0..query.steps).map(|step| {
                    let start = query.start + step as i64 * query.step;
                    (step, self.totals(row, start, start + query.range))
                });
                let steps: Vec<_> = steps.filter(|(_, totals)| totals.requests > 0.0).collect();
                visit(Row { slice, target, steps: &steps });
            }
        }
        Ok(())
    }

    async fn requests(&self, period: Period, step: Millis) -> Result<Vec<f64>, SourceError> {
        let services = self.rows.iter().filter(|(_, target, _)| target.is_service());
        let requests_in_step = |start| {
            services.clone().map(|row| self.totals(row, start, start + step).requests).sum()
        };
        Ok(every(step, period.start..period.end).map(requests_in_step).collect())
    }
}

impl Watch {
    /// Follows the present step by step.
    pub(super) async fn until(&mut self, minute: i64) {
        while self.now < at(minute) {
            self.now += STEP;
            self.catch_up().await;
        }
    }

    pub(super) async fn examine_history(&mut self) {
        for priority in Priority::ALL {
            self.replay(priority, usize::MAX).await;
        }
    }

    /// Looks for late data until it has settled, and examines up to so many blocks of it.
    pub(super) async fn replay(&mut self, priority: Priority, mut blocks: usize) {
        for _ in 0..2 {
            self.watcher.check_history(&self.company, priority, None, self.now).await.unwrap();
        }
        while blocks > 0 && self.watcher.can_replay(priority) {
            self.watcher.replay(&self.company, priority).await.unwrap();
            blocks -= 1;
        }
    }

    pub(super) fn pending(&self) -> Vec<[i64; 2]> {
        let always = Period { start: Timestamp::EPOCH, end: Timestamp::MAX };
        let pending = self.watcher.progress().examination(always).pending;
        pending.into_iter().map(|period| period.map(Timestamp::from_ms).map(minute)).collect()
    }

    /// Another evaluator continues at a time, from what was stored.
    pub(super) async fn fail_over(&mut self, minute: i64) {
        let records =
            self.watcher.records().map(|record| Record::from_message(record.to_message()));
        let progress = Progress::from_message(self.watcher.progress().to_message());
        self.watcher = Watcher::new(records.collect(), progress, 1 << 20);
        self.now = at(minute);
        self.catch_up().await;
    }

    /// All incidents: ongoing ones first, and then by their impact.
    pub(super) fn incidents(&self) -> Vec<Incident> {
        let mut records: Vec<_> = self.watcher.records().collect();
        records.sort_by(|a, b| a.order(b));
        records.into_iter().map(|record| record.incident.clone()).collect()
    }

    /// The root, the kind, the first minute and the end of each incident.
    pub(super) fn outline(&self) -> Vec<String> {
        self.incidents()
            .into_iter()
            .map(|Incident { root, kind, since, until, .. }| {
                let until = until.map(|until| minute(until).to_string());
                format!("{root} {} {}..{}", kind.name(), minute(since), until.unwrap_or_default())
            })
            .collect()
    }

    async fn catch_up(&mut self) {
        let end = self.now;
        let gaps = self
            .company
            .hidden
            .iter()
            .filter(|(_, minutes)| self.knows_gap && at(minutes.start) < end)
            .map(|(region, minutes)| Gap {
                region: (*region).into(),
                since: at(minutes.start),
                until: end,
                services: None,
            })
            .collect();
        let present = Present { end, gaps };
        while !self.watcher.has_reached(&present) {
            self.watcher.follow(&self.company, &present).await.unwrap();
        }
    }
}

/// The steps of one target. Fractions of requests are carried into the next step.
#[derive(Default)]
struct Column {
    steps: Vec<Totals>,
    requests: f64,
    failures: f64,
}

impl Column {
    fn add(&mut self, per_second: f64, mean_ms: f64, failing: f64) {
        let take_whole = |carried: &mut f64, more: f64| {
            let whole = (*carried + more).floor();
            *carried += more - whole;
            whole
        };
        let requests = take_whole(&mut self.requests, per_second * STEP.as_secs_f64());
        let failures = take_whole(&mut self.failures, failing * requests).min(requests);
        let halves =
            [0.6, 1.4].map(|factor| Totals::uniform(requests / 2.0, factor * mean_ms, false));
        self.steps.push(Totals { failures, seen_failures: failures, ..halves[0] + halves[1] });
    }
}

/// Requests pass down the calls, and latency and failures beyond the usual pass up.
fn add_step(
    mut states: [State; NODES.len()],
    columns: &mut BTreeMap<(&'static str, &'static str), Column>,
) {
    let index = |name: &str| NODES.iter().position(|(node, ..)| *node == name).unwrap();
    let calls =
        CALLS.map(|(caller, callee, per_request)| (index(caller), index(callee), per_request));
    for (caller, callee, per_request) in calls {
        states[callee].per_second += per_request * states[caller].per_second;
    }
    for (caller, callee, per_request) in calls.into_iter().rev() {
        let State { node, own_ms, failing, .. } = states[callee];
        let caller = &mut states[caller];
        caller.own_ms += per_request * own_ms;
        caller.failing = (caller.failing + per_request * (failing - USUAL_FAILURES)).min(1.0);
        columns.entry((caller.node, node)).or_default().add(
            per_request * caller.per_second,
            own_ms,
            failing,
        );
    }
    for state in states.iter().filter(|state| !is_database(state.node)) {
        columns.entry((state.node, "")).or_default().add(
            state.per_second,
            state.own_ms,
            state.failing,
        );
    }
}

fn is_database(name: &str) -> bool {
    name.starts_with(char::is_uppercase)
}

fn target((service, callee): (&str, &str)) -> Target {
    let node = |name: &str| {
        let kind = if is_database(name) { PeerKind::Database } else { PeerKind::Service };
        Node { name: name.into(), kind }
    };
    match callee {
        "" => Target::Service(service.into()),
        _ => Target::Calls { caller: node(service), callee: node(callee) },
    }
}
