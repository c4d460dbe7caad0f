//! What an edge reads from Kafka for each tenant, and whether that is behind (decision 0146).
//!
//! The edge's own watermark goes on while a broker is down, since its other inputs are on time. So
//! the Kafka sources of a tenant get a feed and a watermark of their own, which the cores treat like
//! those of a further edge.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::{Instant, sleep};
use tributary_model::Tenant;
use tributary_proto::link::{SourceReport, SourceReports};
use tributary_runtime::Clock;
use tributary_time::{Millis, Timestamp};

use crate::feed_tracker::{FeedReport, FeedTracker};

/// The usual lag of a source, which confirms every five seconds what it had five seconds earlier.
const MAX_LAG: Millis = Millis::from_secs(12);
/// The least change of a held watermark that is reported, since each report is a Raft entry.
const MIN_STEP: Millis = Millis::from_secs(10);
const CHECK_INTERVAL: Duration = Duration::from_millis(500);

/// Returns the time up to which a source has counted all that its topics had. `None` if it has not
/// done so for any time since the edge has started.
pub type CompleteAt = Box<dyn Fn() -> Option<Instant> + Send + Sync>;

/// `None` until the sources have started. A report without them would remove their feeds and watermarks.
#[derive(Default)]
pub struct SourceFeeds(Mutex<Option<BTreeMap<Tenant, TenantSources>>>);

struct TenantSources {
    feed: Arc<FeedTracker>,
    sources: Vec<CompleteAt>,
    /// The watermark of a source that has not been complete yet.
    first_watermark: Timestamp,
    /// The held watermark that the cores have confirmed.
    reported: Option<Timestamp>,
}

/// A report that the cores have not confirmed yet.
pub struct PendingSources {
    pub reports: SourceReports,
    sent: Vec<(Tenant, Option<Timestamp>, Option<FeedReport>)>,
}

impl SourceFeeds {
    /// Returns the state of all sources, with the feeds that the cores lack. `None` before their start.
    pub fn report(&self, now: Timestamp) -> Option<PendingSources> {
        let mut pending = PendingSources { reports: SourceReports::default(), sent: Vec::new() };
        for (tenant, sources) in self.0.lock().as_ref()? {
            let held_at = sources.held_at(now);
            let feed = sources.feed.due_report();
            pending.reports.sources.push(SourceReport {
                tenant: tenant.to_string(),
                held_ms: held_at.map(Timestamp::as_ms),
                feed: feed.as_ref().map(|feed| feed.encoded.clone().into()),
                replaces_feed: feed.as_ref().is_some_and(|feed| feed.is_replacement),
            });
            pending.sent.push((tenant.clone(), held_at, feed));
        }
        Some(pending)
    }

    /// Records that the cluster has stored a report.
    pub fn confirm(&self, pending: PendingSources) {
        let mut all = self.0.lock();
        for (tenant, held_at, feed) in pending.sent {
            let sources = all.as_mut().and_then(|all| all.get_mut(&tenant));
            let sources = sources.expect("sources are never removed");
            sources.reported = held_at;
            if let Some(feed) = feed {
                sources.feed.confirm(&feed);
            }
        }
    }

    /// Waits until there is something that the cores lack.
    pub async fn await_report(&self, clock: &dyn Clock) {
        let is_news = |sources: &TenantSources| {
            sources.held_at(clock.now()) != sources.reported || sources.feed.has_news()
        };
        loop {
            sleep(CHECK_INTERVAL).await;
            if self.0.lock().iter().flat_map(BTreeMap::values).any(is_news) {
                return;
            }
        }
    }

    pub(crate) fn start(&self, sources: Vec<(Tenant, CompleteAt)>, first_watermark: Timestamp) {
        let mut all = BTreeMap::new();
        for (tenant, source) in sources {
            let sources = all.entry(tenant).or_insert_with(|| {
                let feed = Arc::<FeedTracker>::default();
                feed.start(Some(MAX_LAG));
                TenantSources { feed, sources: Vec::new(), first_watermark, reported: None }
            });
            sources.sources.push(source);
        }
        *self.0.lock() = Some(all);
    }

    /// The feed of a tenant's sources, if it has any.
    pub(crate) fn feed(&self, tenant: &Tenant) -> Option<Arc<FeedTracker>> {
        self.0.lock().as_ref()?.get(tenant).map(|sources| Arc::clone(&sources.feed))
    }
}

impl TenantSources {
    /// The watermark, if it is further behind than usual.
    fn held_at(&self, now: Timestamp) -> Option<Timestamp> {
        let watermark = |source: &CompleteAt| {
            source().map_or(self.first_watermark, |at| now - Millis::from_duration(at.elapsed()))
        };
        let watermark = self.sources.iter().map(watermark).min()?;
        let is_near =
            |reported: &Timestamp| (watermark - *reported).max(*reported - watermark) < MIN_STEP;
        (now - watermark > MAX_LAG).then(|| self.reported.filter(is_near).unwrap_or(watermark))
    }
}

impl std::fmt::Debug for SourceFeeds {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_list().entries(self.0.lock().iter().flat_map(BTreeMap::keys)).finish()
    }
}

#[cfg(test)]
mod tests {
    use tributary_runtime::testing::TokioClock;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn slowest_source_of_a_tenant_holds_the_watermark_until_it_has_caught_up() {
        let clock = TokioClock::starting_at(Timestamp::from_secs(1000).into());
        let feeds = SourceFeeds::default();
        let complete_at = Arc::new(Mutex::new(None));
        let slow = Arc::clone(&complete_at);
        assert!(feeds.report(clock.now()).is_none());
        let sources: [CompleteAt; 2] =
            [Box::new(move || *slow.lock()), Box::new(|| Some(Instant::now()))];
        feeds.start(sources.map(|own| (Tenant::default(), own)).into(), Timestamp::from_secs(900));
        let next = async || {
            feeds.await_report(&clock).await;
            let pending = feeds.report(clock.now()).expect("they have started");
            let held_s = pending.reports.sources[0].held_ms.map(|ms| ms / 1000);
            feeds.confirm(pending);
            (clock.now().as_secs(), held_s)
        };
        assert_eq!(next().await, (1000, Some(900)), "it has not connected yet");
        *complete_at.lock() = Some(Instant::now());
        assert_eq!(next().await, (1001, None));
        assert_eq!(next().await, (1013, Some(1000)));
        let quiet = tokio::time::timeout(Duration::from_secs(600), next());
        assert!(quiet.await.is_err(), "a source that is down causes no further reports");
    }
}
