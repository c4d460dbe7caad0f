//! Finds the cutover of each service, and remembers how far it has searched.
//!
//! 1. The sums of months and days in the aggregates lead to the service's next spans.
//! 2. From there, spans and old calls are compared in periods of ten minutes, until the takeover is
//!    final or the present is reached. Hourly rollups are compared by the hour.
//! 3. Around the period of the takeover they are compared again, window by window. So are the last
//!    minutes, for a service that has not cut over yet.
//!
//! The next query goes on where this one has stopped. A search begins again if spans of its service
//! are deleted. If the tenant has late data, it does so with a backoff, and only for a query that
//! reaches back to the cutover.

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::Mutex;
use tokio::time::Instant;
use tributary_model::{Cutover, Tenant};
use tributary_query::Steps;
use tributary_query::source::SourceError;
use tributary_store::{LATE_BATCH, TimeRange};
use tributary_time::{Millis, Timestamp};

use super::calls::{Calls, CallsByService, calls_at, names};
use super::recent::Recent;
use super::service::Service;
use super::subject::Subject;
use super::takeover::{PERIOD, Rule, Takeover, recent_switch};
use crate::boundaries::Boundaries;
use crate::context::WINDOW;
use crate::shards::open_shards::OpenShards;

/// The old calls of a window are its share of so long a time, since it has too few samples.
const OLD_RATE_RANGE: Millis = Millis::from_mins(5);
/// The lengths of the steps in which the next spans are searched.
const SKIPS: [Millis; 3] = [Millis::from_days(32), Millis::DAY, MIN_STRIDE];
/// No spans are older.
const HISTORY: Millis = Millis::from_days(4096);
/// The limits for the time whose calls are compared in one read.
const MIN_STRIDE: Millis = Millis::from_hours(2);
const MAX_STRIDE: Millis = Millis::from_hours(128);
/// The limits for the backoff between two searches of the whole history. A slow search waits for at
/// least [`BACKOFF_FACTOR`] times as long as it took.
const MIN_BACKOFF: Duration = Duration::from_secs(5);
const MAX_BACKOFF: Duration = Duration::from_secs(6 * 3600);
const BACKOFF_FACTOR: u32 = 50;
/// The backoff begins anew if a search has stayed valid for so much longer.
const CALM: Duration = Duration::from_secs(600);
/// The old calls from a takeover on are compared again after this time, since an import may have added some.
const OLD_CALLS_LIFETIME: Duration = Duration::from_secs(3600);
/// How long a search is remembered if no query goes on with it.
const LIFETIME: Duration = Duration::from_secs(7 * 24 * 3600);

pub(crate) type Cutovers = BTreeMap<Service, ServiceCutover>;

#[derive(Clone, Copy, Debug)]
pub(crate) struct ServiceCutover {
    /// The cutover, or the greatest time if the spans have not taken over.
    pub(crate) time: Timestamp,
    /// A time before which the service has no spans.
    pub(super) no_spans_before: Timestamp,
}

#[derive(Default)]
pub(super) struct KnownCutovers {
    searches: Recent<(Tenant, Subject, Rule, Service), Search>,
    /// The panels of a dashboard ask at the same time, and only one of them has to search.
    locks: Recent<(Tenant, Subject), Arc<Mutex<()>>>,
}

/// The state of the search for one service's cutover.
#[derive(Clone)]
struct Search {
    /// The takeover by periods, up to `searched_to`.
    takeover: Takeover,
    searched_to: Timestamp,
    no_spans_before: Timestamp,
    /// Where the search has last arrived by skipping a time without spans.
    skipped_to: Timestamp,
    /// The period in which the spans take over, with the window in which they do.
    refined: Option<(Timestamp, Timestamp)>,
    /// The cutover, with the time up to which the data was complete when it was found.
    found: Option<(Timestamp, Timestamp)>,
    basis: Basis,
}

/// What the data was like when a search began.
#[derive(Clone, Copy)]
struct Basis {
    /// A hash of the deletes of the service's spans.
    deletes: u64,
    revision: Option<u64>,
    began: Instant,
    backoff: Duration,
}

type Searches<'a> = BTreeMap<&'a Service, Search>;

impl KnownCutovers {
    pub(super) async fn find(
        &self,
        calls: Calls<'_>,
        services: &[&Service],
        from: Timestamp,
    ) -> Result<Cutovers, SourceError> {
        let context = calls.context;
        let (rule, earliest) = match context.views().tenant.cutover {
            Cutover::At(time) => (Rule::FirstSpan, time),
            Cutover::Disabled | Cutover::FirstSpan => (Rule::KeepsUp, Timestamp::MIN),
        };
        let open = context.shards.open().await?;
        let complete_to = open.watermarks.complete_to.filter(|time| *time > Timestamp::EPOCH);
        let horizon = complete_to.unwrap_or(Timestamp::MAX).min(context.now()).floor(WINDOW);
        let boundaries = context.boundaries().await?;
        let finder = Finder { calls, rule, horizon, boundaries };
        let mut searches = self.resume(&finder, &open, services, from);
        if !searches.values().all(|search| search.is_current(horizon)) {
            let lock = self.lock(calls);
            let _searching = lock.lock().await;
            searches = self.resume(&finder, &open, services, from);
            self.complete(&finder, &mut searches).await?;
        }
        let cutovers = searches.into_iter().map(|(service, search)| {
            let time = match search.found {
                Some((time, _)) if time < Timestamp::MAX => {
                    boundaries.at_or_before(time.max(earliest))
                }
                _ => Timestamp::MAX,
            };
            (service.clone(), ServiceCutover { time, no_spans_before: search.no_spans_before })
        });
        Ok(cutovers.collect())
    }

    /// The remembered search of each service, or a new one.
    fn resume<'a>(
        &self,
        finder: &Finder<'_>,
        open: &OpenShards,
        services: &[&'a Service],
        from: Timestamp,
    ) -> Searches<'a> {
        let revision = open.history_revision();
        let oldest = (finder.horizon - HISTORY).floor(SKIPS[0]).max(Timestamp::EPOCH);
        let mut searches = Searches::new();
        for service in services {
            let mut deletes = DefaultHasher::new();
            for delete in open.deletes().iter().filter(|delete| delete.has(&service.name)) {
                (delete.range.from, delete.range.to).hash(&mut deletes);
            }
            let basis = Basis {
                deletes: deletes.finish(),
                revision,
                began: Instant::now(),
                backoff: MIN_BACKOFF,
            };
            let new = Search::new(finder.rule, oldest, basis);
            let known = self.searches.get(&finder.key(service));
            searches.insert(service, known.map_or(new.clone(), |known| known.updated(new, from)));
        }
        searches
    }

    /// Brings the searches up to the horizon. Their progress is remembered even if the query ends.
    async fn complete(
        &self,
        finder: &Finder<'_>,
        searches: &mut Searches<'_>,
    ) -> Result<(), SourceError> {
        let progress = Progress { known: self, finder, searches, began: Instant::now() };
        loop {
            finder.skip_to_spans(progress.searches).await?;
            if finder.compare_periods(progress.searches).await? {
                return finder.conclude(progress.searches).await;
            }
        }
    }

    fn lock(&self, calls: Calls<'_>) -> Arc<Mutex<()>> {
        let key = (calls.context.tenant().clone(), calls.subject);
        self.locks.get(&key).unwrap_or_else(|| {
            let lock = Arc::<Mutex<()>>::default();
            self.locks.put(key, Arc::clone(&lock), 0, LIFETIME);
            lock
        })
    }
}

/// Remembers some searches when it is dropped.
struct Progress<'a, 'b> {
    known: &'a KnownCutovers,
    finder: &'a Finder<'a>,
    searches: &'a mut Searches<'b>,
    began: Instant,
}

impl Drop for Progress<'_, '_> {
    fn drop(&mut self) {
        for (service, search) in self.searches.iter_mut() {
            let backoff = search.basis.backoff.max(self.began.elapsed() * BACKOFF_FACTOR);
            search.basis.backoff = backoff.min(MAX_BACKOFF);
            let bytes = size_of::<Search>() + service.name.len() + service.namespace.len();
            self.known.searches.put(self.finder.key(service), search.clone(), bytes, LIFETIME);
        }
    }
}

impl Search {
    fn new(rule: Rule, from: Timestamp, basis: Basis) -> Self {
        Search {
            takeover: Takeover::new(rule),
            searched_to: from,
            no_spans_before: from,
            skipped_to: from,
            refined: None,
            found: None,
            basis,
        }
    }

    /// Returns this search if it still holds for the data of `new`, and otherwise one that repeats as
    /// much of it as a query of the time after `from` needs.
    fn updated(self, mut new: Search, from: Timestamp) -> Search {
        let Basis { deletes, revision, began, backoff } = self.basis;
        let age = began.elapsed();
        if deletes != new.basis.deletes {
            return new;
        }
        if age < backoff {
            return self;
        }
        // Late spans can only move a cutover back.
        let is_past = self.takeover.is_final() && self.found.is_some_and(|(time, _)| time <= from);
        if !is_past && (revision.is_none() || revision != new.basis.revision) {
            if age < backoff + CALM {
                new.basis.backoff = 2 * age;
            }
            return new;
        }
        let Some(start) = self.takeover.start().filter(|_| age >= OLD_CALLS_LIFETIME) else {
            return self;
        };
        Search {
            takeover: self.takeover.restarted(start),
            searched_to: start,
            no_spans_before: self.no_spans_before,
            skipped_to: start,
            basis: Basis { revision, ..new.basis },
            ..new
        }
    }

    fn is_current(&self, horizon: Timestamp) -> bool {
        self.found.is_some_and(|(_, found_at)| found_at >= horizon || self.takeover.is_final())
    }

    /// The end of the next time whose calls are compared. A long comparison takes ever longer
    /// strides, so it reads at most about twice as much as it needs.
    fn next_stop(&self) -> Timestamp {
        let mut stride = MIN_STRIDE;
        while stride < MAX_STRIDE && 2 * stride <= self.searched_to - self.skipped_to {
            stride = 2 * stride;
        }
        (self.searched_to + stride).floor(stride)
    }
}

/// The reads that advance the searches of one query. Services that are at the same point share them.
struct Finder<'a> {
    calls: Calls<'a>,
    rule: Rule,
    /// The time up to which the spans are complete.
    horizon: Timestamp,
    boundaries: Boundaries,
}

impl Finder<'_> {
    fn key(&self, service: &Service) -> (Tenant, Subject, Rule, Service) {
        (self.calls.context.tenant().clone(), self.calls.subject, self.rule, service.clone())
    }

    /// The end of the last period that only late data can change.
    fn settled(&self) -> Timestamp {
        (self.horizon - LATE_BATCH).floor(PERIOD)
    }

    /// Whether the time after `from` is a whole hour, of which only an hourly rollup is left.
    fn has_only_hours(&self, from: Timestamp) -> bool {
        let to = from + Millis::HOUR;
        from.floor(Millis::HOUR) == from
            && to <= self.boundaries.cutoffs.minutes.min(self.settled())
    }

    /// Moves each search that has no attempt to the hours of its next spans.
    async fn skip_to_spans(&self, searches: &mut Searches<'_>) -> Result<(), SourceError> {
        let settled = self.settled();
        let idle = grouped(searches, |search| {
            let is_far = settled - search.searched_to > MIN_STRIDE;
            (is_far && !search.takeover.has_attempt()).then_some((search.searched_to, settled))
        });
        let mut waiting: Vec<_> = idle.into_iter().collect();
        while let Some(((from, to), services)) = waiting.pop() {
            let step = SKIPS.into_iter().find(|step| *step < to - from).unwrap_or(MIN_STRIDE);
            let steps = Steps { start: from + step, end: to + step - Millis::ONE, step };
            let senders = self.calls.by_sender(&names(&services), steps, step).await?;
            let mut closer = BTreeMap::<_, Vec<_>>::new();
            for service in services {
                let next = first_step(&senders, service).map(|index| steps.at(index) - step);
                if let Some(next) = next.filter(|_| step > MIN_STRIDE) {
                    closer.entry((next, to.min(next + step))).or_default().push(service);
                    continue;
                }
                let search = searches.get_mut(service).expect("it was grouped from them");
                let next = next.unwrap_or(to);
                if search.no_spans_before == search.searched_to {
                    search.no_spans_before = next;
                }
                if search.searched_to < next {
                    search.searched_to = next;
                    search.skipped_to = next;
                }
            }
            waiting.extend(closer);
        }
        Ok(())
    }

    /// Compares the next periods of each search. Returns whether none had any left.
    async fn compare_periods(&self, searches: &mut Searches<'_>) -> Result<bool, SourceError> {
        let settled = self.settled();
        let unfinished = grouped(searches, |search| {
            let is_finished = search.takeover.is_final() || search.searched_to >= settled;
            let mut to = search.next_stop().min(settled);
            if self.has_only_hours(search.searched_to) {
                to = to.min(self.boundaries.cutoffs.minutes);
            }
            (!is_finished).then_some((search.searched_to, to))
        });
        for (&(from, to), services) in &unfinished {
            let length = if self.has_only_hours(from) { Millis::HOUR } else { PERIOD };
            let steps = Steps { start: from + length, end: to, step: length };
            let spans = self.calls.spans(services, steps, length).await?;
            let mut active = services.clone();
            active.retain(|one| spans.contains_key(*one) || searches[one].takeover.has_attempt());
            let old = self.old_calls(&active, steps, length).await?;
            for service in services {
                let search = searches.get_mut(service).expect("it was grouped from them");
                for (step, end) in steps.iter().enumerate() {
                    let period = TimeRange { from: end - length, to: end };
                    let old_calls = calls_at(&old, service, step);
                    search.takeover.add(period, calls_at(&spans, service, step), old_calls);
                }
                search.searched_to = to;
                search.found = None;
            }
        }
        Ok(unfinished.is_empty())
    }

    /// Finds the window of each cutover.
    async fn conclude(&self, searches: &mut Searches<'_>) -> Result<(), SourceError> {
        let unrefined = grouped(searches, |search| {
            let refined = search.refined.map(|(period, _)| period);
            search.takeover.start().filter(|start| refined != Some(*start))
        });
        for (start, services) in unrefined {
            // If the old system was turned off at the cutover, only the time after a window shows it.
            let around = TimeRange { from: start - PERIOD, to: start + PERIOD };
            let windows = if self.has_only_hours(start) {
                services.iter().map(|service| (*service, None)).collect()
            } else {
                self.compare_windows(&services, around, OLD_RATE_RANGE).await?
            };
            for (service, window) in windows {
                let search = searches.get_mut(service).expect("it was grouped from them");
                search.refined = Some((start, window.unwrap_or(start)));
            }
        }
        let mut pending = Vec::new();
        for (service, search) in searches.iter_mut() {
            match search.refined.filter(|_| search.takeover.start().is_some()) {
                Some((_, window)) => search.found = Some((window, self.horizon)),
                None if !search.is_current(self.horizon) => pending.push(*service),
                None => {}
            }
        }
        let lately = TimeRange { from: self.settled() - PERIOD, to: self.horizon };
        for (service, window) in self.compare_windows(&pending, lately, Millis::ZERO).await? {
            let search = searches.get_mut(service).expect("it was taken from them");
            search.found = Some((window.unwrap_or(Timestamp::MAX), self.horizon));
        }
        Ok(())
    }

    /// Returns the start of the window in a range from which on the spans of each service have taken
    /// over. The old rate of a window is that of the time which ends `ahead` after it.
    async fn compare_windows<'a>(
        &self,
        services: &[&'a Service],
        range: TimeRange,
        ahead: Millis,
    ) -> Result<Vec<(&'a Service, Option<Timestamp>)>, SourceError> {
        let steps = Steps { start: range.from + WINDOW, end: range.to, step: WINDOW };
        let spans = self.calls.spans(services, steps, WINDOW).await?;
        let mut active = services.to_vec();
        active.retain(|service| spans.contains_key(*service));
        let old_steps = Steps { start: steps.start + ahead, end: steps.end + ahead, ..steps };
        let old = self.old_calls(&active, old_steps, OLD_RATE_RANGE).await?;
        let share = WINDOW.as_secs_f64() / OLD_RATE_RANGE.as_secs_f64();
        let starts = services.iter().map(|service| {
            let all_steps = 0..steps.count();
            let spans: Vec<_> =
                all_steps.clone().map(|step| calls_at(&spans, service, step)).collect();
            let old: Vec<_> = all_steps.map(|step| share * calls_at(&old, service, step)).collect();
            if range.to == self.horizon
                && let Some(step) = recent_switch(&spans, &old)
            {
                return (*service, Some(steps.at(step) - WINDOW));
            }
            let mut takeover = Takeover::new(self.rule);
            for (step, end) in steps.iter().enumerate() {
                takeover.add(TimeRange { from: end - WINDOW, to: end }, spans[step], old[step]);
            }
            (*service, takeover.start())
        });
        Ok(starts.collect())
    }

    async fn old_calls(
        &self,
        services: &[&Service],
        steps: Steps,
        range: Millis,
    ) -> Result<CallsByService, SourceError> {
        match self.rule {
            Rule::KeepsUp => self.calls.old(services, steps, range).await,
            Rule::FirstSpan => Ok(CallsByService::new()),
        }
    }
}

/// Groups the services by a key of their searches. Those without one are left out.
fn grouped<'a, K: Ord>(
    searches: &Searches<'a>,
    key: impl Fn(&Search) -> Option<K>,
) -> BTreeMap<K, Vec<&'a Service>> {
    let mut groups = BTreeMap::<K, Vec<_>>::new();
    for (service, search) in searches {
        if let Some(key) = key(search) {
            groups.entry(key).or_default().push(*service);
        }
    }
    groups
}

/// The first step with spans that may replace the old series of a service.
fn first_step(senders: &CallsByService, service: &Service) -> Option<usize> {
    let namesakes = senders.range(Service::new(&service.name, "")..);
    namesakes
        .take_while(|(sender, _)| sender.name == service.name)
        .filter(|(sender, _)| {
            service.namespace.is_empty() || sender.namespace.is_empty() || *sender == service
        })
        .filter_map(|(_, calls)| calls.iter().position(|calls| *calls > 0.0))
        .min()
}
