//! Shares the threads for rules between tenants.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::{Instant, timeout};
use tracing::debug_span;
use tributary_query::report::TARGET;
use tributary_runtime::{Budget, BudgetMetrics, Permit, Share};
use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};

use super::lane::Lane;

/// The duration above which a query counts as slow the next time that it runs.
const SLOW_QUERY: Duration = Duration::from_secs(2);
/// How long a slow query is remembered after it has last run. Its rule may have been deleted.
const SLOW_FOR: Duration = Duration::from_hours(3);
/// The number of small queries that may run without a slot at the same time. Together they have the
/// memory of one query in a slot.
pub(super) const SMALL_QUERIES: usize = 64;
/// How long it is remembered at most that a query is not small.
const LARGE_FOR: Duration = Duration::from_mins(10);

/// Limits the queries and the templates that run at the same time. A lane holds at most half of the
/// slots, and a free slot goes to the waiting lane that holds the fewest. Slow queries together may
/// use only half of the slots too, so that they cannot delay the others.
///
/// A query that reads through other cores spends most of its time waiting for them, and holds no
/// slot for that. Slots also bound the memory, so it has to be small and quick, or else runs again in
/// a slot.
pub(crate) struct Permits {
    slots: Budget<Lane>,
    slow_slots: Budget<Lane>,
    template_slots: Budget<Lane>,
    /// The hashes of the queries that are slow, with the time at which each has last run.
    slow: Mutex<BTreeMap<u64, Instant>>,
    small_queries: Budget<Lane>,
    /// The hashes of the queries that have failed as small ones, and when this set was last emptied.
    large: Mutex<(BTreeSet<u64>, Instant)>,
}

impl Permits {
    pub(crate) fn new(slots: usize, metrics: Arc<BudgetMetrics>) -> Self {
        Permits {
            slots: Budget::with_metrics(slots, metrics),
            slow_slots: Budget::new(slots.div_ceil(2)),
            template_slots: Budget::new(slots.div_ceil(4)),
            slow: Mutex::default(),
            small_queries: Budget::new(SMALL_QUERIES),
            large: Mutex::new((BTreeSet::new(), Instant::now())),
        }
    }

    /// The number of slots that one lane can hold.
    pub(super) fn slots_of_lane(&self) -> usize {
        self.slots.capacity().div_ceil(2)
    }

    /// Runs a query without a slot, unless it is known to be slow or large. `running` returns `None`
    /// if the query turns out to be large. The result is `None` if the query needs a slot.
    pub(super) async fn try_as_small<T>(
        &self,
        lane: &Lane,
        query: &str,
        running: impl Future<Output = Option<T>>,
    ) -> Option<T> {
        let hash = hash(lane, query);
        if self.slow.lock().contains_key(&hash) || self.is_large(hash) {
            return None;
        }
        let _permit = self.small_queries.acquire_for(lane, Share::Fair, 1).await;
        let outcome = timeout(SLOW_QUERY, running).await.ok()?;
        if outcome.is_none() {
            self.large.lock().0.insert(hash);
        }
        outcome
    }

    pub(crate) async fn run<T>(
        &self,
        lane: &Lane,
        query: &str,
        running: impl Future<Output = T>,
    ) -> T {
        let slow = || self.slow.lock();
        let hash = hash(lane, query);
        let was_slow = slow().contains_key(&hash);
        let waiting = debug_span!(target: TARGET, "wait_for_slot");
        let _slow_slot = if was_slow {
            Some(self.slow_slots.acquire_for(lane, Share::Fair, 1).await)
        } else {
            None
        };
        let _slot = self.slots.acquire_for(lane, Share::Fair, 1).await;
        drop(waiting);
        let began = Instant::now();
        let outcome = running.await;
        if began.elapsed() > SLOW_QUERY {
            slow().retain(|_, ran_at| ran_at.elapsed() < SLOW_FOR);
            slow().insert(hash, Instant::now());
        } else {
            slow().remove(&hash);
        }
        outcome
    }

    pub(super) async fn for_templates(&self, lane: &Lane) -> Permit<Lane> {
        self.template_slots.acquire_for(lane, Share::All, 1).await
    }

    fn is_large(&self, hash: u64) -> bool {
        let (large, emptied_at) = &mut *self.large.lock();
        if emptied_at.elapsed() > LARGE_FOR {
            large.clear();
            *emptied_at = Instant::now();
        }
        large.contains(&hash)
    }
}

fn hash(lane: &Lane, query: &str) -> u64 {
    xxh3_64_with_seed(query.as_bytes(), xxh3_64(lane.tenant.as_str().as_bytes()))
}
