//! The limits on the work that one edge can cause on a core. They delay its requests, and drop no
//! data.

use std::collections::{BTreeSet, VecDeque};
use std::time::Duration;

use parking_lot::Mutex;
use thiserror::Error;
use tokio::sync::{Semaphore, SemaphorePermit};
use tokio::time::{Instant, sleep};
use tributary_access::Rate;
use tributary_proto::{ProducerId, ShardId};
use tributary_raft::Cluster;

/// The bytes that each message of an edge counts toward the rate limit of its scope, in addition to
/// its payload.
pub(super) const MESSAGE_BYTES: usize = 1 << 10;
/// The rate limit for an edge's requests that carry no batches.
const REQUESTS_PER_SECOND: u64 = 1000;
/// The number of requests that one change of the cluster metadata counts as in an edge's request
/// rate limit.
const CHANGE_REQUESTS: u64 = 100;
/// The number of new producers that an edge may register in a burst. The rate of new producers is
/// limited because each start of an edge is one, and the shards remember it long after it is
/// closed.
const NEW_PRODUCERS_AT_ONCE: u32 = 256;
const NEW_PRODUCER_EVERY: Duration = Duration::from_secs(10);
/// The limit for an edge's open producers in a shard. An edge closes its earlier producers before
/// the next one sends, so it needs only one.
const MAX_OPEN_PRODUCERS: usize = 16;
const REMEMBERED_PRODUCERS: usize = 64;
const MAX_LOOKUPS: usize = 8;
/// The longest delay of a request, in seconds. One that would have to wait longer is rejected, so
/// that it frees its memory.
const MAX_WAIT_S: u64 = 5;

#[derive(Debug, Error)]
pub(super) enum Throttled {
    #[error(
        "this edge sends more than its scope allows: see 'tributary ctl edge scope --max-rate'"
    )]
    Bytes,
    #[error("this edge sends too many requests")]
    Requests,
    #[error(
        "this edge has started too often, so a core takes the data of one start every {NEW_PRODUCER_EVERY:?}"
    )]
    NewProducers,
    #[error("this edge has {MAX_OPEN_PRODUCERS} open producers, and has to close one first")]
    OpenProducers,
    #[error("{0}")]
    Unknown(String),
}

/// The limits of one edge.
pub(super) struct Throttle {
    bytes: Mutex<Rate>,
    requests: Mutex<Rate>,
    producers: Mutex<Producers>,
    lookups: Semaphore,
}

/// A running lookup of ids, whose cost counts toward the scope's rate limit when it is dropped. One
/// that fails or is cancelled counts by its time, so an edge cannot have the work done for free.
pub(super) struct Lookup<'a> {
    bytes: &'a Mutex<Rate>,
    max_rate: u64,
    began: Instant,
    cost: Option<u64>,
    _permit: SemaphorePermit<'a>,
}

struct Producers {
    /// The edge's latest producers, each with the shards for which it has been admitted.
    admitted: VecDeque<(ProducerId, BTreeSet<ShardId>)>,
    /// The time at which the edge again has the full burst of [`NEW_PRODUCERS_AT_ONCE`].
    paid_until: Instant,
}

impl Default for Throttle {
    fn default() -> Self {
        let now = Instant::now();
        Throttle {
            bytes: Rate::new(now).into(),
            requests: Rate::new(now).into(),
            producers: Producers { admitted: VecDeque::new(), paid_until: now }.into(),
            lookups: Semaphore::new(MAX_LOOKUPS),
        }
    }
}

impl Throttle {
    /// Waits until the edge may send `bytes` within `max_rate`, the bytes per second that its scope
    /// allows. Fails if that would take too long.
    pub(super) async fn admit_bytes(&self, max_rate: u64, bytes: usize) -> Result<(), Throttled> {
        take(&self.bytes, max_rate, bytes as u64).await.ok_or(Throttled::Bytes)
    }

    /// Waits for one of the edge's slots for looking up the labels of ids in a shard, which the
    /// check of its scope needs. The lookup's cost counts toward `max_rate`.
    pub(super) async fn begin_lookup(&self, max_rate: u64) -> Lookup<'_> {
        let _permit = self.lookups.acquire().await.expect("it is never closed");
        Lookup { bytes: &self.bytes, max_rate, began: Instant::now(), cost: None, _permit }
    }

    pub(super) async fn admit_request(&self) -> Result<(), Throttled> {
        take(&self.requests, REQUESTS_PER_SECOND, 1).await.ok_or(Throttled::Requests)
    }

    /// Admits a request that may write to the cluster metadata or to the states of rules.
    pub(super) async fn admit_change(&self) -> Result<(), Throttled> {
        take(&self.requests, REQUESTS_PER_SECOND, CHANGE_REQUESTS).await.ok_or(Throttled::Requests)
    }

    pub(super) async fn admit_producer(
        &self,
        cluster: &Cluster,
        shard: ShardId,
        producer: ProducerId,
    ) -> Result<(), Throttled> {
        if self.producers.lock().shards_of(producer)?.contains(&shard) {
            return Ok(());
        }
        let known = match cluster.store().view(shard) {
            Some(view) if cluster.is_current(shard) => view.producers_of(producer.edge),
            _ => {
                let listed = tributary_proto::Shards::producers(cluster, shard, producer.edge);
                listed.await.map_err(Throttled::Unknown)?
            }
        };
        let is_open = known.open.iter().any(|open| open.id(producer.edge) == producer);
        if !is_open && known.open.len() >= MAX_OPEN_PRODUCERS {
            return Err(Throttled::OpenProducers);
        }
        self.producers.lock().shards_of(producer)?.insert(shard);
        Ok(())
    }
}

impl Lookup<'_> {
    pub(super) fn finish(mut self, cost_bytes: u64) {
        self.cost = Some(cost_bytes);
    }
}

impl Drop for Lookup<'_> {
    fn drop(&mut self) {
        let by_time = self.max_rate as f64 * self.began.elapsed().as_secs_f64().min(1.0);
        self.bytes.lock().fill(self.cost.unwrap_or(by_time as u64));
    }
}

impl Producers {
    fn shards_of(&mut self, producer: ProducerId) -> Result<&mut BTreeSet<ShardId>, Throttled> {
        if let Some(position) = self.admitted.iter().position(|(known, _)| *known == producer) {
            return Ok(&mut self.admitted[position].1);
        }
        let now = Instant::now();
        let paid_until = self.paid_until.max(now) + NEW_PRODUCER_EVERY;
        if paid_until > now + NEW_PRODUCERS_AT_ONCE * NEW_PRODUCER_EVERY {
            return Err(Throttled::NewProducers);
        }
        self.paid_until = paid_until;
        self.admitted.truncate(REMEMBERED_PRODUCERS - 1);
        self.admitted.push_front((producer, BTreeSet::new()));
        Ok(&mut self.admitted[0].1)
    }
}

/// Waits until a rate limit allows `amount`, and counts it. Returns `None` without counting if the
/// wait would exceed [`MAX_WAIT_S`].
async fn take(rate: &Mutex<Rate>, per_second: u64, amount: u64) -> Option<()> {
    let wait_s = {
        let mut rate = rate.lock();
        let wait_s = rate.wait_s(Some(per_second), Instant::now());
        if wait_s > Some(MAX_WAIT_S) {
            return None;
        }
        rate.fill(amount);
        wait_s
    };
    if let Some(wait_s) = wait_s {
        sleep(Duration::from_secs(wait_s)).await;
    }
    Some(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn edge_that_keeps_trying_gets_the_rate_of_its_scope() {
        let throttle = Throttle::default();
        let began = Instant::now();
        let mut admitted = 0;
        while began.elapsed() < Duration::from_secs(100) {
            let attempts = (0..50).map(|_| throttle.admit_bytes(1000, 500));
            admitted += 500 * futures::future::join_all(attempts).await.iter().flatten().count();
        }
        assert!((100_000..120_000).contains(&admitted), "{admitted}");
    }
}
