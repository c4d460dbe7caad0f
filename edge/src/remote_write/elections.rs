//! Decides which replica of each HA pair counts at this edge (decision 0071).
//!
//! The cores hold the elections, and the edge keeps a copy of those that it has asked for. It asks
//! again to renew an election, and when the elected replica has not been heard of for 30 seconds.
//! If no core answers, the edge elects by the same rule from the requests that it sees itself. So a
//! network partition can duplicate samples, but it never makes the edge refuse them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::{Instant, timeout};
use tracing::info;
use tributary_model::{Limit, Tenant};
use tributary_proto::ReplicaElector;
use tributary_proto::link::{ElectReplicas, ElectedReplica, HaReplica};

use super::decode::{Verdict, Verdicts};
use super::series_reader::Replica;

const RENEW_AFTER: Duration = ElectedReplica::RENEW_AFTER;
const FAILOVER_AFTER: Duration = ElectedReplica::FAILOVER_AFTER;
/// How long a remote write request waits for the cores to elect a replica of its HA pair, before
/// the edge elects one itself.
const CORE_TIMEOUT: Duration = Duration::from_secs(2);
/// The backoff before the cores are asked again about a replica for which they have not answered.
const BACKOFF: Duration = Duration::from_secs(5);

/// Decides for each HA pair of Prometheus servers that writes to this edge which replica's samples
/// are stored. It caches the elections that the cores hold.
pub(super) struct Elections {
    cores: Arc<dyn ReplicaElector>,
    known: Mutex<Known>,
}

struct Known {
    /// The elections of each tenant, by the name of the pair.
    tenants: BTreeMap<Tenant, BTreeMap<String, Election>>,
    /// When the pairs that have stopped writing are next forgotten.
    forget_at: Instant,
}

struct Election {
    replica: String,
    /// The time from which another replica can be elected. Each request of the elected replica
    /// postpones it.
    expires_at: Instant,
    /// The time from which the next request of the elected replica makes the edge renew the
    /// election with the cores.
    renew_at: Instant,
}

impl Elections {
    pub(super) fn new(cores: Arc<dyn ReplicaElector>) -> Self {
        let known = Known { tenants: BTreeMap::new(), forget_at: Instant::now() };
        Elections { cores, known: Mutex::new(known) }
    }

    /// Records that these replicas are writing, and returns for each whether its series are stored.
    pub(super) async fn decide<'a>(
        &self,
        tenant: &Tenant,
        replicas: BTreeSet<Replica<'a>>,
    ) -> Verdicts<'a> {
        let mut verdicts = Verdicts::default();
        let mut candidates = Vec::new();
        {
            let mut known = self.known.lock();
            let now = Instant::now();
            known.forget_idle_pairs(now);
            for replica in replicas {
                if let Some(verdict) = known.observe(tenant, replica, now) {
                    verdicts.0.insert(replica, verdict);
                } else {
                    candidates.push(replica);
                }
            }
        }
        if candidates.is_empty() {
            return verdicts;
        }
        let mut answers = self.ask_cores(tenant, &candidates).await.into_iter();
        let mut known = self.known.lock();
        let now = Instant::now();
        for replica in candidates {
            let election = known.election(tenant, replica, now);
            let verdict = match answers.next() {
                Some(elected) if elected.replica.is_empty() => Verdict::TooManyPairs,
                Some(elected) => election.follow(elected, replica, now),
                None => election.decide_alone(tenant, replica, now),
            };
            verdicts.0.insert(replica, verdict);
        }
        verdicts
    }

    /// Returns the elected replica for each candidate, or nothing if no core answers.
    async fn ask_cores(&self, tenant: &Tenant, candidates: &[Replica<'_>]) -> Vec<ElectedReplica> {
        let mut request = ElectReplicas { tenant: tenant.to_string(), candidates: Vec::new() };
        for &Replica { pair, name } in candidates {
            request.candidates.push(HaReplica { pair: pair.into(), replica: name.into() });
        }
        match timeout(CORE_TIMEOUT, self.cores.elect(request)).await {
            Ok(Ok(response)) => response.elected,
            // The node's health and the cluster status report the cause.
            Ok(Err(_)) | Err(_) => Vec::new(),
        }
    }
}

impl Known {
    /// Records that a replica is writing, and returns its verdict from the local copy of the
    /// elections. Returns `None` if the cores have to be asked.
    fn observe(&mut self, tenant: &Tenant, replica: Replica<'_>, now: Instant) -> Option<Verdict> {
        if let Some(pairs) = self.tenants.get(tenant)
            && !pairs.contains_key(replica.pair)
            && Limit::HA_CLUSTERS.check(pairs.len() + 1).is_err()
        {
            return Some(Verdict::TooManyPairs);
        }
        let election = self.election(tenant, replica, now);
        if now >= election.expires_at {
            return None;
        }
        if election.replica != replica.name {
            return Some(Verdict::Deduplicate);
        }
        election.expires_at = now + FAILOVER_AFTER;
        if now < election.renew_at {
            return Some(Verdict::Store);
        }
        // The other requests of the replica do not wait while this one renews the election.
        election.renew_at = now + BACKOFF;
        None
    }

    /// Returns the election of a replica's pair. A new pair gets an election that has already
    /// expired, but that counts against the tenant's limit at once.
    fn election(&mut self, tenant: &Tenant, replica: Replica<'_>, now: Instant) -> &mut Election {
        let pairs = self.tenants.entry(tenant.clone()).or_default();
        let new = Election { replica: String::new(), expires_at: now, renew_at: now };
        pairs.entry(replica.pair.to_owned()).or_insert(new)
    }

    /// Removes the elections of pairs that have stopped writing. They have expired, so no verdict
    /// changes.
    fn forget_idle_pairs(&mut self, now: Instant) {
        if now < self.forget_at {
            return;
        }
        self.forget_at = now + FAILOVER_AFTER;
        self.tenants.retain(|_, pairs| {
            pairs.retain(|_, election| now < election.expires_at + FAILOVER_AFTER);
            !pairs.is_empty()
        });
    }
}

impl Election {
    /// Adopts the result of the cores' election, and returns the verdict for `sender`.
    fn follow(&mut self, elected: ElectedReplica, sender: Replica<'_>, now: Instant) -> Verdict {
        let is_elected = elected.replica == sender.name;
        let unheard_for = if is_elected { Duration::ZERO } else { elected.age() };
        self.expires_at = now + FAILOVER_AFTER.saturating_sub(unheard_for);
        self.renew_at = now + RENEW_AFTER.saturating_sub(elected.age());
        self.replica = elected.replica;
        if is_elected { Verdict::Store } else { Verdict::Deduplicate }
    }

    /// Elects a replica locally because no core has responded, and returns the verdict for
    /// `sender`. Another request may have elected one while this request waited.
    fn decide_alone(&mut self, tenant: &Tenant, sender: Replica<'_>, now: Instant) -> Verdict {
        if self.replica != sender.name {
            if now < self.expires_at {
                return Verdict::Deduplicate;
            }
            let Replica { pair, name: replica } = sender;
            info!(%tenant, pair, replica, "no core answers, so the edge elects a replica of an HA pair");
            self.replica = replica.to_owned();
        }
        self.expires_at = now + FAILOVER_AFTER;
        self.renew_at = now + BACKOFF;
        Verdict::Store
    }
}

#[cfg(test)]
#[path = "elections_test.rs"]
mod tests;
