//! Divides heavy aggregations among the cores, although this one could read all shards itself
//! (decision 0090).
//!
//! The cost of a query is not known beforehand. So an aggregation begins here, and begins again on
//! all cores if it takes long. Dashboards and rules repeat their queries, which are then shared from
//! the start.

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::time::Duration;

use futures::FutureExt;
use parking_lot::Mutex;
use tokio::time::{Instant, timeout};
use tracing::debug;

use super::SpanSeries;
use super::nodes::with_retries;
use crate::source::{AggregateRequest, Aggregation, Grouping, Selection, SourceError};

/// The most aggregations that are remembered. Beyond that, all are tried anew.
const MAX_REMEMBERED: usize = 4096;
/// Sharing costs two round trips, and has to save more than that.
const ROUND_TRIPS_TO_SAVE: u32 = 4;
/// How long an aggregation stays on this core after it has failed on several.
const AVOIDED_FOR: Duration = Duration::from_secs(600);
/// A shared run that is cancelled after this time has failed, since another core may hang.
const SUSPECT_AFTER: Duration = Duration::from_secs(5);

/// What is known about the heavy aggregations, by their hashes.
#[derive(Default)]
pub(super) struct HeavyAggregations(Mutex<BTreeMap<u64, LastRun>>);

#[derive(Clone, Copy)]
enum LastRun {
    Heavy,
    /// For example, its partial sums have needed too much memory.
    FailedAt(Instant),
}

/// Records how a shared run has ended, also if its query is cancelled.
struct SharedRun<'a> {
    heavy: &'a HeavyAggregations,
    key: u64,
    began: Instant,
    has_ended: bool,
}

impl SpanSeries {
    /// Reads an aggregate of span metrics.
    pub(super) async fn read_sums<T, F: Future<Output = Result<T, SourceError>> + Send>(
        &self,
        request: &AggregateRequest,
        read: impl Fn(SpanSeries) -> F,
    ) -> Result<T, SourceError> {
        self.read_on_best_cores(request.selection(), request.aggregation.as_ref(), read).await
    }

    /// Runs a read, and shares it with the other cores if it is a heavy aggregation. Without an
    /// aggregation, sending the series would cost as much as reading them.
    pub(super) async fn read_on_best_cores<T, F: Future<Output = Result<T, SourceError>> + Send>(
        &self,
        selection: Selection,
        aggregation: Option<&Aggregation>,
        read: impl Fn(SpanSeries) -> F,
    ) -> Result<T, SourceError> {
        let read = |source| read(source).boxed();
        let here = || with_retries(|| read(self.clone()));
        let round_trip = self.others.as_ref().and_then(|others| others.round_trip());
        let Some((round_trip, aggregation)) = round_trip.zip(aggregation) else {
            return here().await;
        };
        let heavy_after = self.options.heavy_after + ROUND_TRIPS_TO_SAVE * round_trip;
        let key = key_of(&selection, aggregation);
        match self.heavy.get(key) {
            Some(LastRun::FailedAt(then)) if then.elapsed() < AVOIDED_FOR => {
                return here().await;
            }
            None if !self.options.heavy_after.is_zero() => {
                if let Ok(done) = timeout(heavy_after, here()).await {
                    return done;
                }
            }
            _ => {}
        }
        let run = self.heavy.begin(key);
        match read(SpanSeries { is_shared: true, ..self.clone() }).await {
            Ok(answer) => {
                // Three cores are at most three times as fast as one.
                let work = run.began.elapsed().saturating_sub(2 * round_trip);
                run.end((3 * work >= heavy_after).then_some(LastRun::Heavy));
                Ok(answer)
            }
            Err(error) => {
                debug!(%error, "a shared aggregation has failed, and runs on this core");
                run.end(Some(LastRun::FailedAt(Instant::now())));
                here().await
            }
        }
    }
}

impl SharedRun<'_> {
    fn end(mut self, outcome: Option<LastRun>) {
        self.has_ended = true;
        self.heavy.set(self.key, outcome);
    }
}

impl Drop for SharedRun<'_> {
    fn drop(&mut self) {
        if !self.has_ended && self.began.elapsed() >= SUSPECT_AFTER {
            self.heavy.set(self.key, Some(LastRun::FailedAt(Instant::now())));
        }
    }
}

impl HeavyAggregations {
    fn begin(&self, key: u64) -> SharedRun<'_> {
        self.set(key, Some(LastRun::Heavy));
        SharedRun { heavy: self, key, began: Instant::now(), has_ended: false }
    }

    fn get(&self, key: u64) -> Option<LastRun> {
        self.0.lock().get(&key).copied()
    }

    fn set(&self, key: u64, outcome: Option<LastRun>) {
        let mut all = self.0.lock();
        all.remove(&key);
        if all.len() == MAX_REMEMBERED {
            all.clear();
        }
        all.extend(outcome.map(|outcome| (key, outcome)));
    }
}

/// The hash of an aggregation. It does not depend on the time, and is equal for ranges of about the
/// same length.
fn key_of(
    Selection { tenant, matchers, start, end }: &Selection,
    aggregation: &Aggregation,
) -> u64 {
    let mut hasher = DefaultHasher::new();
    matchers.iter().for_each(|matcher| (matcher.name(), matcher.value()).hash(&mut hasher));
    let (Grouping::By(labels) | Grouping::Without(labels)) = &aggregation.grouping;
    (tenant, labels, end.abs_diff(*start).as_ms().checked_ilog2()).hash(&mut hasher);
    hasher.finish()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn only_a_run_that_is_cancelled_late_counts_as_failed() {
        let heavy = HeavyAggregations::default();
        drop(heavy.begin(1));
        let hanging = heavy.begin(2);
        let slow = heavy.begin(3);
        tokio::time::advance(SUSPECT_AFTER).await;
        drop(hanging);
        slow.end(Some(LastRun::Heavy));
        let is_shared = |key| matches!(heavy.get(key), Some(LastRun::Heavy));
        assert_eq!([1, 2, 3].map(is_shared), [true, false, true]);
    }
}
