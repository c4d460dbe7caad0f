//! Remembers which aggregations are so heavy that all cores should compute them, although this one
//! could read all shards itself (decision 0090).
//!
//! The cost of a query is not known beforehand. So an aggregation begins here, and begins again on
//! all cores if it takes long. Dashboards and rules repeat their queries, which are then shared from
//! the start.

use std::collections::BTreeMap;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

/// The most aggregations that are remembered. Beyond that, all are tried anew.
const MAX_REMEMBERED: usize = 4096;
/// A shared attempt that is cancelled after this time has failed, since another core may hang.
const SUSPECT_AFTER: Duration = Duration::from_secs(5);

/// What is known about the heavy aggregations, by their hashes.
#[derive(Default)]
pub(crate) struct HeavyAggregations(Mutex<BTreeMap<u64, Outcome>>);

/// How the last attempt to share an aggregation has ended.
#[derive(Clone, Copy)]
pub(super) enum Outcome {
    Heavy,
    /// The attempt has failed, for example because its partial sums needed too much memory.
    FailedAt(Instant),
}

/// Records how a shared attempt has ended, also if its query is cancelled.
pub(super) struct SharedAttempt<'a> {
    heavy: &'a HeavyAggregations,
    key: u64,
    pub(super) began: Instant,
    has_ended: bool,
}

impl HeavyAggregations {
    pub(super) fn begin(&self, key: u64) -> SharedAttempt<'_> {
        self.set(key, Some(Outcome::Heavy));
        SharedAttempt { heavy: self, key, began: Instant::now(), has_ended: false }
    }

    pub(super) fn get(&self, key: u64) -> Option<Outcome> {
        self.0.lock().get(&key).copied()
    }

    fn set(&self, key: u64, outcome: Option<Outcome>) {
        let mut all = self.0.lock();
        all.remove(&key);
        if all.len() == MAX_REMEMBERED {
            all.clear();
        }
        all.extend(outcome.map(|outcome| (key, outcome)));
    }
}

impl SharedAttempt<'_> {
    /// With `None`, the aggregation was light, and is forgotten.
    pub(super) fn end(mut self, outcome: Option<Outcome>) {
        self.has_ended = true;
        self.heavy.set(self.key, outcome);
    }
}

impl Drop for SharedAttempt<'_> {
    fn drop(&mut self) {
        if !self.has_ended && self.began.elapsed() >= SUSPECT_AFTER {
            self.heavy.set(self.key, Some(Outcome::FailedAt(Instant::now())));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn only_an_attempt_that_is_cancelled_late_counts_as_failed() {
        let heavy = HeavyAggregations::default();
        drop(heavy.begin(1));
        let hanging = heavy.begin(2);
        let slow = heavy.begin(3);
        tokio::time::advance(SUSPECT_AFTER).await;
        drop(hanging);
        slow.end(Some(Outcome::Heavy));
        let is_shared = |key| matches!(heavy.get(key), Some(Outcome::Heavy));
        assert_eq!([1, 2, 3].map(is_shared), [true, false, true]);
    }
}
