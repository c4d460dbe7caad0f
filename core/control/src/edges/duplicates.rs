//! Finds requests that two edges have counted, in the samples of their fingerprints (decision
//! 0090).
//!
//! ```text
//! edge ── Hello ──▶ its core ── CompareRequests ──▶ the leader of the cluster metadata
//! ```

use std::collections::BTreeMap;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::{Instant, timeout};
use tracing::warn;
use tributary_metadata::RaftGroupId;
use tributary_model::Tenant;
use tributary_proto::link::{CompareRequests, SampledRequests};
use tributary_raft::Cluster;
use tributary_runtime::{Counter, Metric, metric_specs};

metric_specs! {
    /// Requests that two edges have both counted, among the one in 256 that is sampled. Only the
    /// leader of the cluster metadata counts them.
    Counter "tributary_cluster_sampled_duplicates_total" => DUPLICATES;
}

/// A fingerprint is remembered for at least this long, since exporters give up after five minutes.
const ROTATE_EVERY: Duration = Duration::from_secs(300);
/// The number of fingerprints in each of the two generations, which then takes about 5 MB. That is
/// five minutes of 40,000 requests a second. With more, fingerprints are forgotten earlier.
const MAX_REMEMBERED: usize = 50_000;
/// The maximum number of sampled request fingerprints that a core queues for the leader of the
/// cluster metadata. Further ones are dropped.
const MAX_WAITING: usize = 4 * SampledRequests::MAX_FINGERPRINTS;
const SEND_TIMEOUT: Duration = Duration::from_secs(1);
const LOG_EVERY: Duration = Duration::from_secs(60);

pub struct DuplicateFinder {
    cluster: Cluster,
    /// The request fingerprints that each edge has last reported to this core, until they are sent
    /// to the leader of the cluster metadata.
    waiting: Mutex<BTreeMap<String, Vec<SampledRequests>>>,
    seen: Mutex<SeenRequests>,
    duplicates: Counter,
}

/// The fingerprints seen lately, in two generations. Each has the name of the first edge that
/// reported it, or `None` once a second edge has. So a repeated report counts once.
struct SeenRequests {
    recent: BTreeMap<u64, Option<String>>,
    earlier: BTreeMap<u64, Option<String>>,
    recent_since: Instant,
    log_at: Instant,
}

impl DuplicateFinder {
    pub(crate) fn new(cluster: Cluster) -> Self {
        let seen = Mutex::new(SeenRequests::new());
        DuplicateFinder { cluster, waiting: Mutex::default(), seen, duplicates: Counter::default() }
    }

    /// Queues an edge's sample of request fingerprints for the leader. An invalid sample is
    /// ignored.
    pub fn add(&self, edge: String, mut sample: Vec<SampledRequests>) {
        sample.retain(|requests| {
            !requests.fingerprints.is_empty() && Tenant::new(&requests.tenant).is_ok()
        });
        let mut waiting = self.waiting.lock();
        if (1..=SampledRequests::MAX_FINGERPRINTS).contains(&count(&sample))
            && waiting.values().map(|sample| count(sample)).sum::<usize>() < MAX_WAITING
        {
            for requests in &mut sample {
                requests.edge.clone_from(&edge);
            }
            waiting.insert(edge, sample);
        }
    }

    /// Sends the queued request fingerprints to the leader of the cluster metadata, which looks for
    /// duplicates among them. A failed send is not retried, since it only makes the sample smaller.
    pub(crate) async fn send_to_leader(&self) {
        let waiting = std::mem::take(&mut *self.waiting.lock());
        let request = CompareRequests { samples: waiting.into_values().flatten().collect() };
        match self.cluster.leader(RaftGroupId::METADATA) {
            Some(leader) if leader != self.cluster.id() && !request.samples.is_empty() => {
                let _ = timeout(SEND_TIMEOUT, self.cluster.ask(leader, request)).await;
            }
            _ => self.compare(&request),
        }
    }

    pub(crate) fn compare(&self, request: &CompareRequests) {
        let mut seen = self.seen.lock();
        for SampledRequests { tenant, fingerprints, edge } in &request.samples {
            for fingerprint in fingerprints {
                let Some(other) = seen.add(*fingerprint, edge) else { continue };
                self.duplicates.add(1);
                if Instant::now() >= seen.log_at {
                    seen.log_at = Instant::now() + LOG_EVERY;
                    warn!(
                        tenant,
                        "{other} and {edge} have both counted the same request: make the load balancer keep each client on one edge"
                    );
                }
            }
        }
    }

    pub(crate) fn metric(&self) -> Metric {
        DUPLICATES.read(&[], &self.duplicates)
    }
}

impl SeenRequests {
    fn new() -> Self {
        let now = Instant::now();
        SeenRequests {
            recent: BTreeMap::new(),
            earlier: BTreeMap::new(),
            recent_since: now,
            log_at: now,
        }
    }

    /// Records that `edge` has counted the request with this fingerprint. Returns the name of
    /// another edge that has counted it before, but only once for each request.
    fn add(&mut self, fingerprint: u64, edge: &str) -> Option<String> {
        if self.recent.len() == MAX_REMEMBERED || self.recent_since.elapsed() >= ROTATE_EVERY {
            self.earlier = std::mem::take(&mut self.recent);
            self.recent_since = Instant::now();
        }
        let earlier = self.earlier.remove(&fingerprint);
        let first = self.recent.entry(fingerprint);
        let first = first.or_insert_with(|| earlier.unwrap_or_else(|| Some(edge.to_owned())));
        first.take_if(|first| first != edge)
    }
}

fn count(sample: &[SampledRequests]) -> usize {
    sample.iter().map(|requests| requests.fingerprints.len()).sum()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_request_at_a_second_edge_counts_once_until_it_is_forgotten() {
        let mut seen = SeenRequests::new();
        let others = ["eu-1", "eu-1", "eu-2", "eu-1"].map(|edge| seen.add(0, edge));
        assert_eq!(others, [None, None, Some("eu-1".into()), None]);
        let most = MAX_REMEMBERED as u64;
        for fingerprint in 1..=2 * most {
            seen.add(fingerprint, "eu-1");
        }
        assert_eq!([0, most + 1].map(|old| seen.add(old, "eu-3").is_some()), [false, true]);
    }
}
