//! Keeps the [`Feed`] of an edge, and decides when the cores have to hear of it (decision 0109).

use std::collections::HashSet;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::Instant;
use tributary_model::codec::Reader;
use tributary_model::{
    Family, Feed, FeedKind, Field, Group, JOB, Labels, METRIC_NAME, MetricNames, Naming, SampleRow,
    Tenant,
};
use tributary_otlp::{Definition, GroupIndex, GroupNumber, GroupTable, RequestDeltas};
use tributary_time::Millis;

/// The period after which the feed replaces the one that the cores have, and starts empty again. So
/// the cores forget a service one to two periods after its last span.
const PERIOD: Duration = Duration::from_secs(24 * 3600);
/// An unchanged feed is repeated after this time, in case the cluster was restored from a backup.
const REPEAT_EVERY: Duration = Duration::from_secs(3600);
/// The number of groups above which a feed forgets which ones it has, and compares their labels again.
const MAX_SEEN: usize = 1 << 19;

#[derive(Debug, Default)]
pub(crate) struct FeedTracker {
    /// The feed and its reporting state. `None` in an edge that accepts no requests, and in the
    /// built-in edge of a core.
    state: Mutex<Option<State>>,
    grown: Notify,
}

#[derive(Debug)]
struct State {
    feed: Feed,
    began: Instant,
    /// The groups from this number on are not in the feed yet.
    next_group: GroupNumber,
    /// The numbers of the groups that single requests have added.
    seen: HashSet<u32>,
    /// Counts the changes of the feed.
    version: u64,
    /// The version that the cores have confirmed, and when they did.
    confirmed: Option<(u64, Instant)>,
}

pub(crate) struct FeedReport {
    pub(crate) encoded: Vec<u8>,
    /// True if the feed covers a whole period, and so replaces the one that the cores have.
    pub(crate) is_replacement: bool,
    version: u64,
}

impl FeedTracker {
    pub(crate) fn start(&self, max_lag: Option<Millis>) {
        *self.state.lock() = Some(State::new(max_lag));
    }

    /// Adds the tenants and label values of the groups that are new since the last call to the
    /// edge's feed.
    pub(crate) fn add_groups(&self, groups: &GroupTable) {
        let mut state = self.state.lock();
        let groups = groups.read();
        let Some(state) = state.as_mut() else { return };
        if state.next_group >= groups.next_number() {
            return;
        }
        let first = std::mem::replace(&mut state.next_group, groups.next_number());
        let slots = (0..groups.slots() as u32).map(GroupIndex);
        let active = slots.filter(|slot| groups.is_known(*slot)).map(|slot| groups.get(slot));
        let naming = Naming::default();
        for group in active.filter(|group| group.number >= first && !group.tenant.is_system()) {
            self.add_group(state, &group, &naming);
        }
    }

    /// Adds the groups of one request, for a feed that has only some of the edge's groups.
    pub(crate) fn add_request(&self, deltas: &RequestDeltas, groups: &GroupTable) {
        let mut state = self.state.lock();
        let Some(state) = state.as_mut() else { return };
        for cell in &deltas.cells {
            if state.seen.insert(cell.number.0) {
                self.add_group(state, &groups.read().get(cell.slot), &Naming::default());
            }
        }
        if state.seen.len() > MAX_SEEN {
            state.seen = HashSet::new();
        }
    }

    pub(crate) fn add_series(&self, row: &SampleRow<'_>) {
        let mut state = self.state.lock();
        let Some(state) = state.as_mut() else { return };
        if row.tenant.is_system() {
            return;
        }
        let mut labels = Vec::new();
        Labels::read(&mut Reader::new(row.labels), |name, value| labels.push((name, value)))
            .expect("the labels of a row were checked");
        if add_samples(&mut state.feed, row.tenant, labels) {
            self.note_change(state);
        }
    }

    /// Returns the report of the feed that is due now, or `None` if the cores have recently
    /// confirmed the current version.
    pub(crate) fn due_report(&self) -> Option<FeedReport> {
        let mut state = self.state.lock();
        let state = state.as_mut()?;
        let is_known =
            |(version, at): (u64, Instant)| version == state.version && at.elapsed() < REPEAT_EVERY;
        if state.confirmed.is_some_and(is_known) {
            return None;
        }
        state.feed.limit();
        let is_replacement = state.began.elapsed() >= PERIOD;
        Some(FeedReport { encoded: state.feed.encode(), is_replacement, version: state.version })
    }

    /// Records that the cluster has stored this report of the feed. If it was a replacement and the
    /// feed has not changed since, a new period begins with an empty feed.
    pub(crate) fn confirm(&self, report: &FeedReport) {
        let mut state = self.state.lock();
        let Some(state) = state.as_mut() else { return };
        if report.is_replacement && report.version == state.version {
            *state = State::new(state.feed.max_lag);
        } else {
            state.confirmed = Some((report.version, Instant::now()));
        }
    }

    /// Waits until the feed has something that the cores lack.
    pub(crate) async fn await_report(&self) {
        while !self.has_news() {
            self.grown.notified().await;
        }
    }

    pub(crate) fn has_news(&self) -> bool {
        let is_news =
            |state: &State| state.confirmed.map(|(known, _)| known) != Some(state.version);
        self.state.lock().as_ref().is_some_and(is_news)
    }

    fn add_group(&self, state: &mut State, group: &Definition<'_>, naming: &Naming) {
        let mut labels = Vec::new();
        let family = Group::read_fields(group.encoded, |field, value| match field {
            Field::Service => labels.push((Feed::SERVICE.into(), value)),
            Field::External(_) | Field::Label(_) => labels.push((naming.label(field), value)),
            _ => {}
        });
        let labels: Vec<_> = labels.iter().map(|(name, value)| (name.as_str(), *value)).collect();
        let has_grown = match family {
            Ok(Family::Otlp) => add_samples(&mut state.feed, group.tenant, labels),
            _ => state.feed.add(group.tenant, FeedKind::Spans, &labels),
        };
        if has_grown {
            self.note_change(state);
        }
    }

    fn note_change(&self, state: &mut State) {
        state.version += 1;
        self.grown.notify_one();
    }
}

/// Adds a series that is not made from spans here, and returns whether the feed has changed.
fn add_samples(feed: &mut Feed, tenant: &Tenant, mut labels: Vec<(&str, &str)>) -> bool {
    let get = |label| labels.iter().find(|(name, _)| *name == label).map(|(_, value)| *value);
    // The label reveals the span metrics under a tenant's own names.
    let is_old = get("span_kind").is_some()
        || get(METRIC_NAME).is_some_and(|name| MetricNames::default().naming_of(name).is_some());
    let in_job = get(JOB).map(|job| job.split_once('/').map_or(job, |(_, service)| service));
    let service = get(Feed::SERVICE).or(get("service")).or(in_job).unwrap_or_default();
    let (mark, service) = if is_old { ("true", service) } else { ("", "") };
    labels.splice(..0, [(Feed::IS_OLD, mark), (Feed::OLD_SERVICE, service)]);
    feed.add(tenant, FeedKind::Samples, &labels)
}

impl State {
    fn new(max_lag: Option<Millis>) -> Self {
        let mut feed = Feed::default();
        feed.max_lag = max_lag;
        let began = Instant::now();
        State {
            feed,
            began,
            next_group: GroupNumber(0),
            seen: HashSet::new(),
            version: 0,
            confirmed: None,
        }
    }
}

#[cfg(test)]
mod tests {
    use tributary_model::codec::Writer;

    use super::*;

    fn add_service(groups: &GroupTable, service: &str) {
        let group = Group { service: service.into(), ..Group::default() };
        let mut w = Writer::new();
        group.encode(&mut w);
        let tenant = Tenant::default();
        let encoded = w.into_bytes();
        groups.intern_all(&tenant, [(group.id(&tenant), &encoded[..])].into_iter(), |_, _| {});
    }

    /// The services in the report that is due, and whether it is a replacement.
    fn report(tracker: &FeedTracker, groups: &GroupTable) -> Option<(String, bool)> {
        tracker.add_groups(groups);
        let report = tracker.due_report()?;
        tracker.confirm(&report);
        let feed = Feed::decode(&report.encoded).unwrap();
        let series = feed.series(&Tenant::default(), FeedKind::Spans);
        let services = series.flat_map(|series| series.get(Feed::SERVICE).unwrap());
        Some((services.map(String::as_str).collect::<Vec<_>>().join(" "), report.is_replacement))
    }

    #[test]
    fn span_metrics_of_another_system_are_marked_with_their_services() {
        let tenant = Tenant::default();
        let mut feed = Feed::default();
        for (name, label, value) in [
            ("node_load1", "service_name", "node"),
            ("traces_spanmetrics_calls_total", "service", "cart"),
            ("traces_span_metrics_duration_milliseconds_bucket", "job", "shop/pay"),
        ] {
            add_samples(&mut feed, &tenant, vec![(METRIC_NAME, name), (label, value)]);
        }
        let values = |label| feed.values(&tenant, FeedKind::Samples, label);
        assert_eq!(values(Feed::IS_OLD), Some(["", "true"].into()));
        assert_eq!(values(Feed::OLD_SERVICE), Some(["", "cart", "pay"].into()));
    }

    #[tokio::test(start_paused = true)]
    async fn service_is_reported_until_it_was_absent_for_a_whole_period() {
        let tracker = FeedTracker::default();
        tracker.start(Some(Millis::from_secs(12)));
        let groups = GroupTable::new(10);
        add_service(&groups, "cart");
        assert_eq!(report(&tracker, &groups), Some(("cart".into(), false)));
        assert_eq!(report(&tracker, &groups), None);
        groups.retire(|_| false);
        add_service(&groups, "pay");
        tokio::time::advance(PERIOD).await;
        assert_eq!(report(&tracker, &groups), Some(("cart pay".into(), true)));
        assert_eq!(report(&tracker, &groups), Some(("pay".into(), false)));
        tokio::time::advance(PERIOD).await;
        assert_eq!(report(&tracker, &groups), Some(("pay".into(), true)));
    }
}
