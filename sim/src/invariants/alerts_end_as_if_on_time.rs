//! Recorded series and alerts end up as the rules of each time would have made them if all data had been
//! on time. Each failure is notified, and promptly unless its own data was late. An alert is sent without
//! a failure, or resolved during one, only where nothing could tell missing data from an outage.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use tributary_model::{METRIC_NAME, Tenant};
use tributary_query::parse_selector;
use tributary_query::source::{Selection, SeriesSource};
use tributary_time::{Millis, Timestamp};

use super::rules_run_once::ReceivedAlert;
use super::{Violation, violated};
use crate::alerts::Story;
use crate::alerts::rules::{DAYS, QUIET_BELOW, RECENT, Version};
use crate::alerts::site::{Disturbance, Lateness, Site, WINDOW, Window};
use crate::clock::now;

const RESULTS: &str = "results are those of data on time";
const NOTIFIED: &str = "each failure is notified";
const NO_FALSE_PAGE: &str = "only failures are notified";
const SELECTOR: &str =
    "{__name__=~'.*_version|requests|failures|total|days|ALERTS', alertstate!='pending'}";
/// The time within which an alert is sent and resolved if nothing disturbs its data or the cores.
const PROMPTLY: Millis = Millis::MINUTE;
/// The time after a disturbance for which it may still delay an alert.
const AFTEREFFECT: Millis = Millis::from_mins(2);
/// The same after the replacement of an edge, which has to be noticed, and then holds alerts for as long
/// as it was missing.
const AFTER_REPLACEMENT: Millis = Millis::from_mins(6);
/// For how long a query finds a sample. So much later can an alert on late samples fire.
const LOOKBACK: Millis = Millis::from_secs(310);

type Values = BTreeMap<Timestamp, f64>;
/// The stored values by the name of their metric or alert, and by their service.
type Stored = BTreeMap<(String, String), Values>;

/// A period in which an alert fires: from `from` until just before `to`.
#[derive(Clone, Copy, Debug)]
struct Episode {
    from: Timestamp,
    to: Timestamp,
}

/// All notifications of one alert that have the same start.
#[derive(Debug)]
struct Notified {
    episode: Episode,
    is_past: bool,
    first_at: Timestamp,
    resolved_at: Timestamp,
    /// When an Alertmanager resolves the alert unless it is sent again.
    expires_at: Timestamp,
    /// Whether a notification came only after the one before had expired.
    has_expired: bool,
}

/// The checks for one site.
struct Check<'a> {
    story: &'a Story,
    site: &'a Site,
    stored: &'a Stored,
    period: &'a RangeInclusive<Timestamp>,
}

pub(crate) async fn alerts_end_as_if_on_time(
    story: &Story,
    period: RangeInclusive<Timestamp>,
) -> Result<(), Violation> {
    let stored = read(story).await;
    let records = versions(story, &stored, "records_version")?;
    let alerts = versions(story, &stored, "alerts_version")?;
    for site in &story.sites {
        let check = Check { story, site, stored: &stored, period: &period };
        let recent = |time| check.count(time, RECENT, |window| window.healthy + window.failed);
        let failures = |time| check.count(time, RECENT, |window| window.failed);
        let requests = |time| records.get(&time).map(|version| version.factor * recent(time));
        check.values("requests", |time| requests(time).map(|count| count as f64))?;
        check
            .values("failures", |time| Some(failures(time) as f64).filter(|count| *count > 0.0))?;
        check.days()?;
        check.total()?;

        let rules = &story.rules;
        let is_failing = |time| failures(time) > alerts[&time].threshold;
        let is_down = |time| site.windows.borrow().get(&time).is_some_and(|window| !window.is_up);
        let times = || alerts.keys().copied().take_while(|time| time <= period.end());
        check.alert("Failing", &episodes(times(), is_failing, rules.pending, rules.keep_firing))?;
        let at_once =
            |holds: &dyn Fn(_) -> bool| episodes(times(), holds, Millis::ZERO, Millis::ZERO);
        check.alert("Quiet", &at_once(&|time| recent(time) < QUIET_BELOW))?;
        check.alert("Down", &at_once(&is_down))?;
    }
    let healings = story
        .cores
        .retry(|core| async move { Ok::<_, ()>(core.rules.backfills(&Tenant::default())) });
    match healings.await.iter().find(|healing| !healing.errors.is_empty()) {
        Some(failed) => violated(RESULTS, format!("a healing has failed: {:?}", failed.errors)),
        None => Ok(()),
    }
}

async fn read(story: &Story) -> Stored {
    let found = story.cores.retry(|core| async move {
        let matchers = parse_selector(SELECTOR).expect("valid");
        let selection =
            Selection { tenant: Tenant::default(), matchers, start: Timestamp::EPOCH, end: now() };
        core.series.query(Default::default()).select(&selection).await.map(|found| found.series)
    });
    let mut stored = Stored::new();
    for series in found.await {
        let label = |name| series.labels.get(name).map(String::from);
        let name = label("alertname").or(label(METRIC_NAME)).unwrap_or_default();
        let points = series.times.iter().copied().zip(series.values.iter().copied());
        let values = stored.entry((name, label("service_name").unwrap_or_default())).or_default();
        values.extend(points.filter(|(_, value)| !value.is_nan()));
    }
    stored
}

/// The version of the rules at each timestamp, as a rule group has recorded it.
fn versions(
    story: &Story,
    stored: &Stored,
    metric: &str,
) -> Result<BTreeMap<Timestamp, Version>, Violation> {
    let known = story.rules.versions.borrow();
    let mut versions = BTreeMap::<Timestamp, Version>::new();
    for (&time, &number) in stored.get(&(metric.into(), String::new())).into_iter().flatten() {
        let version = known[number as usize];
        if time <= version.after {
            return violated(
                RESULTS,
                format!("{metric} is {number} at {time:?}, before that edit"),
            );
        }
        if let Some((&last, _)) =
            versions.last_key_value().filter(|(last, _)| **last + WINDOW < time)
        {
            return violated(RESULTS, format!("{metric} has no value after {last:?}"));
        }
        versions.insert(time, version);
    }
    Ok(versions)
}

/// The periods in which an alert fires whose condition `holds` at some of the timestamps.
fn episodes(
    times: impl Iterator<Item = Timestamp>,
    holds: impl Fn(Timestamp) -> bool,
    pending: Millis,
    keep_firing: Millis,
) -> Vec<Episode> {
    let mut episodes = Vec::new();
    let mut active_at = None;
    let mut fired_at = None;
    let mut gone_at = None;
    for time in times {
        if holds(time) {
            gone_at = None;
            if time - *active_at.get_or_insert(time) >= pending {
                fired_at.get_or_insert(time);
            }
        } else if fired_at.is_none() || time - *gone_at.get_or_insert(time) >= keep_firing {
            episodes.extend(fired_at.take().map(|from| Episode { from, to: time }));
            active_at = None;
            gone_at = None;
        }
    }
    episodes.extend(fired_at.map(|from| Episode { from, to: Timestamp::MAX }));
    episodes
}

impl Episode {
    fn overlaps(self, from: Timestamp, to: Timestamp) -> bool {
        self.from <= to && from <= self.to
    }
}

impl Check<'_> {
    /// The spans of the service in the range that ends at `time`.
    fn count(&self, time: Timestamp, range: Millis, spans: impl Fn(&Window) -> u64) -> u64 {
        let windows = self.site.windows.borrow();
        windows.range(time - range + Millis::ONE..=time).map(|(_, window)| spans(window)).sum()
    }

    fn stored(&self, name: &str, time: Timestamp) -> Option<f64> {
        self.stored.get(&(name.into(), self.site.region.into()))?.get(&time).copied()
    }

    fn times(&self, step: Millis) -> impl Iterator<Item = Timestamp> {
        let first = self.period.start().ceil(step);
        (0..).map(move |index| first + index * step).take_while(|time| time <= self.period.end())
    }

    /// Whether a disturbance of one of these kinds overlaps a period, with its aftereffect.
    fn is_disturbed(&self, kinds: &[Lateness], period: Episode) -> bool {
        self.site.disturbances.borrow().iter().any(|&Disturbance { kind, from, to }| {
            let after = if kind == Lateness::Lost { AFTER_REPLACEMENT } else { AFTEREFFECT };
            // The edge had not sent the last two windows yet.
            kinds.contains(&kind) && period.overlaps(from - 2 * WINDOW, to.saturating_add(after))
        })
    }

    fn is_lost(&self, from: Timestamp, to: Timestamp) -> bool {
        self.is_disturbed(&[Lateness::Lost], Episode { from, to })
    }

    fn values(
        &self,
        name: &str,
        expected: impl Fn(Timestamp) -> Option<f64>,
    ) -> Result<(), Violation> {
        let mut times = self.times(WINDOW).filter(|time| !self.is_lost(*time, *time));
        times.try_for_each(|time| self.value(name, time, expected(time)))
    }

    fn value(&self, name: &str, time: Timestamp, expected: Option<f64>) -> Result<(), Violation> {
        let found = self.stored(name, time);
        if found == expected {
            return Ok(());
        }
        let region = self.site.region;
        let at_s = (time - *self.period.start()).as_secs();
        let before = |name| {
            let times = (0..12).rev().map(|steps| time - steps * WINDOW);
            times.map(|time| self.stored(name, time).unwrap_or(0.0)).collect::<Vec<_>>()
        };
        let seen = format!(
            "{name} of {region} is {found:?}, not {expected:?}, {at_s} s into the faults; its last values are {:?}, and those of failures {:?}",
            before(name),
            before("failures")
        );
        violated(RESULTS, seen)
    }

    fn days(&self) -> Result<(), Violation> {
        let spans = |time| self.count(time, DAYS, |window| window.healthy + window.failed) as f64;
        let mut times =
            self.times(Millis::MINUTE).filter(|time| !self.is_lost(*time - DAYS, *time));
        times.try_for_each(|time| self.value("days", time, Some(spans(time))))
    }

    /// Checks the rule that reads its own results.
    fn total(&self) -> Result<(), Violation> {
        self.values("total", |time| {
            let before = self.stored("total", time - WINDOW).unwrap_or(0.0);
            Some(before + self.stored("requests", time)?)
        })
    }

    fn alert(&self, name: &str, episodes: &[Episode]) -> Result<(), Violation> {
        // An alert that has begun while data was lost may have another state for as long as it lasts.
        let is_uncertain = |time: Timestamp| {
            let mut near = episodes.iter().filter(|own| own.overlaps(time, time));
            near.any(|own| self.is_lost(own.from, own.to))
        };
        self.values(name, |time| {
            let is_firing = episodes.iter().any(|own| (own.from..own.to).contains(&time));
            if is_uncertain(time) { self.stored(name, time) } else { is_firing.then_some(1.0) }
        })?;
        let notified = self.notified(name);
        let shift = if name == "Down" { LOOKBACK } else { WINDOW };
        let seen = |problem: &str, episode: Episode| {
            let [from_s, to_s] = [episode.from, episode.to]
                .map(|time| time.saturating_since(*self.period.start()).as_secs());
            format!(
                "{name} of {}, {from_s} to {to_s} s into the faults, {problem}",
                self.site.region
            )
        };
        for &episode in episodes.iter().filter(|own| own.from >= *self.period.start()) {
            let Episode { from, to } = episode;
            if self.is_lost(from, to) || self.has_core_outage(episode) {
                continue;
            }
            let until = to.saturating_add(shift);
            let own: Vec<_> =
                notified.iter().filter(|own| own.episode.overlaps(from, until)).collect();
            if own.is_empty() {
                return violated(NOTIFIED, seen("was never sent", episode));
            }
            let is_prompt = |own: &&Notified| {
                !own.is_past
                    && own.first_at <= from + PROMPTLY
                    && own.resolved_at <= to.saturating_add(PROMPTLY)
            };
            let with_pending = Episode { from: from - self.story.rules.pending, to };
            let kinds = [Lateness::Known, Lateness::Unknown];
            if !self.is_disturbed(&kinds, with_pending) && !own.iter().any(is_prompt) {
                return violated(NOTIFIED, seen("was sent or resolved late", episode));
            }
        }
        for own in notified.iter().filter(|own| own.episode.from >= *self.period.start()) {
            let Episode { from, to } = own.episode;
            let is_unknown = self.is_disturbed(&[Lateness::Unknown], own.episode);
            let is_lost = self.is_lost(from, to);
            let mut causes = episodes.iter().filter(|true_one| true_one.overlaps(from - shift, to));
            let problem = match causes.next_back() {
                None if !(is_unknown && name == "Quiet") => "has no cause",
                _ if is_lost => continue,
                _ if to == Timestamp::MAX => "is never resolved",
                _ if own.has_expired => "has expired in the Alertmanager",
                Some(cause) if own.is_past && self.has_paged(&notified, *cause, own) => {
                    "is sent twice"
                }
                Some(cause)
                    if !own.is_past
                        && !is_unknown
                        && to + WINDOW < cause.to
                        && !self.has_begun_unseen(*cause, own)
                        && name == "Failing" =>
                {
                    "is resolved during its failure"
                }
                _ => continue,
            };
            return violated(NO_FALSE_PAGE, seen(problem, own.episode));
        }
        Ok(())
    }

    /// Whether an episode has begun while its data was late, and the alert of an earlier one was held.
    /// That alert is resolved when its own end is known.
    fn has_begun_unseen(&self, episode: Episode, held: &Notified) -> bool {
        let start = Episode { to: episode.from, ..episode };
        held.episode.from < episode.from && self.is_disturbed(&[Lateness::Known], start)
    }

    /// Whether an episode had been notified while it lasted, before its `past` alert was sent.
    fn has_paged(&self, notified: &[Notified], episode: Episode, past: &Notified) -> bool {
        let is_within = |time| (episode.from..episode.to).contains(&time);
        let mut earlier = notified.iter().filter(|own| own.first_at < past.first_at);
        is_within(past.episode.from) && earlier.any(|own| is_within(own.episode.from))
    }

    /// A new evaluator notifies only the state at the end of the timestamps that it catches up on.
    fn has_core_outage(&self, episode: Episode) -> bool {
        let outages = self.story.core_outages.borrow();
        outages.iter().any(|(from, to)| episode.overlaps(*from - 3 * WINDOW, *to + PROMPTLY))
    }

    fn notified(&self, name: &str) -> Vec<Notified> {
        let mut by_start = BTreeMap::new();
        let received = self.story.cores.surroundings.observed.delivered.received();
        for alert in
            received.iter().filter(|own| own.name == name && own.service == self.site.region)
        {
            let &ReceivedAlert { starts, ends, is_resolved, is_past, received_at, .. } = alert;
            let to = if is_past { starts } else { Timestamp::MAX };
            let known = by_start.entry((starts, is_past)).or_insert(Notified {
                episode: Episode { from: starts, to },
                is_past,
                first_at: received_at,
                resolved_at: Timestamp::MAX,
                expires_at: Timestamp::MAX,
                has_expired: false,
            });
            if !is_past && known.resolved_at == Timestamp::MAX {
                known.has_expired |= known.expires_at < received_at;
                known.expires_at = ends;
            }
            if is_resolved && !is_past {
                known.episode.to = ends;
                known.resolved_at = known.resolved_at.min(received_at);
            }
        }
        by_start.into_values().collect()
    }
}
