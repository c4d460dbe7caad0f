//! Divides heavy aggregations among the cores, although this one could read all shards itself
//! (decision 0090).
//!
//! The cost of a query is not known beforehand. So an aggregation begins here, and begins again on
//! all cores if it takes long. Dashboards and rules repeat their queries, which are then shared from
//! the start.

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::time::Duration;

use futures::future::BoxFuture;
use parking_lot::Mutex;
use tokio::time::{Instant, timeout};
use tracing::debug;

use super::SpanSeries;
use super::nodes::with_retries;
use crate::source::{Aggregation, Grouping, Selection, SourceError};

/// The most aggregations that are remembered. Beyond that, all are tried anew.
const MAX_REMEMBERED: usize = 4096;
/// Sharing costs two round trips, and has to save more than that.
const ROUND_TRIPS_TO_SAVE: u32 = 4;
/// How long an aggregation stays on this core after it has failed on several.
const AVOIDED_FOR: Duration = Duration::from_secs(600);

/// What is known about the heavy aggregations, by their hashes.
#[derive(Default)]
pub(super) struct HeavyAggregations(Mutex<BTreeMap<u64, Experience>>);

#[derive(Clone, Copy)]
enum Experience {
    Heavy,
    /// For example, its partial sums have needed too much memory.
    FailedAt(Instant),
}

impl SpanSeries {
    /// Runs a read, and shares it with the other cores if it is a heavy aggregation. Without an
    /// aggregation, sending the series would cost as much as reading them.
    pub(super) async fn read_on_best_cores<'a, T>(
        &self,
        selection: Selection,
        aggregation: Option<&Aggregation>,
        read: impl Fn(SpanSeries) -> BoxFuture<'a, Result<T, SourceError>>,
    ) -> Result<T, SourceError> {
        let here = || with_retries(|| read(self.clone()));
        let round_trip = self.others.as_ref().and_then(|others| others.round_trip());
        let Some((round_trip, aggregation)) = round_trip.zip(aggregation) else {
            return here().await;
        };
        let heavy_after = self.options.heavy_after + ROUND_TRIPS_TO_SAVE * round_trip;
        let key = key_of(&selection, aggregation);
        match self.heavy.get(key) {
            Some(Experience::FailedAt(then)) if then.elapsed() < AVOIDED_FOR => {
                return here().await;
            }
            None if !self.options.heavy_after.is_zero() => {
                if let Ok(done) = timeout(heavy_after, here()).await {
                    return done;
                }
            }
            _ => {}
        }
        let began = Instant::now();
        // This also stays if the query times out, because another core hangs.
        self.heavy.set(key, Some(Experience::FailedAt(began)));
        match read(SpanSeries { is_shared: true, ..self.clone() }).await {
            Ok(answer) => {
                // Three cores are at most three times as fast as one.
                let work = began.elapsed().saturating_sub(2 * round_trip);
                self.heavy.set(key, (3 * work >= heavy_after).then_some(Experience::Heavy));
                Ok(answer)
            }
            Err(error) => {
                debug!(%error, "a shared aggregation has failed, and runs on this core");
                here().await
            }
        }
    }
}

impl HeavyAggregations {
    fn get(&self, key: u64) -> Option<Experience> {
        self.0.lock().get(&key).copied()
    }

    fn set(&self, key: u64, experience: Option<Experience>) {
        let mut all = self.0.lock();
        all.remove(&key);
        if all.len() == MAX_REMEMBERED {
            all.clear();
        }
        all.extend(experience.map(|experience| (key, experience)));
    }
}

/// The same aggregation has the same hash at any time, and with about the same range.
fn key_of(
    Selection { tenant, matchers, start, end }: &Selection,
    aggregation: &Aggregation,
) -> u64 {
    let mut hasher = DefaultHasher::new();
    matchers.iter().for_each(|matcher| (matcher.name(), matcher.value()).hash(&mut hasher));
    let (Grouping::By(labels) | Grouping::Without(labels)) = &aggregation.grouping;
    (tenant, labels, end.abs_diff(*start).checked_ilog2()).hash(&mut hasher);
    hasher.finish()
}
