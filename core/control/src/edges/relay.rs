//! The relay through which edges learn which traces the others keep (decision 0061).
//!
//! It is in the memory of the core that leads the cluster metadata. Nothing is replicated: edges
//! have their decisions on disk, and publish them again when another relay responds.

use std::collections::{BTreeMap, VecDeque};
use std::iter::repeat;
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use parking_lot::Mutex;
use thiserror::Error;
use tokio::time::{Instant, timeout};
use tributary_metadata::{RaftGroupId, id_text};
use tributary_model::{Limit, LimitExceeded, Tenant};
use tributary_proto::DecisionRelay;
use tributary_proto::link::{ShareDecisions, SharedDecisions};
use tributary_raft::{Cluster, ReplicationError};
use tributary_runtime::{Counter, Metric, metric_specs};

metric_specs! {
    /// Ids of kept traces that a core has dropped early, because its memory for them was full.
    /// Edges that were down miss them.
    Counter "tributary_tail_sampling_relay_evicted_bytes_total" => EVICTED_BYTES;
}

/// The relay's memory limit for decisions. Beyond it, the oldest decisions of the largest tenant
/// are evicted.
const LIMIT_BYTES: usize = 64 << 20;
/// The fixed memory of a publication, the tail sampling decisions that an edge has sent in one
/// request, in bytes. The decisions and their ages come on top.
const OVERHEAD_BYTES: usize = 128;
/// The size limit for the tail sampling decisions in one response, in bytes. The publication that
/// crosses the limit is still included.
const RESPONSE_BYTES: usize = 256 << 10;
/// How long tail sampling decisions are kept beyond the tenant's setting `wait`, so that an edge
/// that was down can still read them.
const KEEP_LONGER: Duration = Duration::from_secs(600);
/// How long the relay keeps the rate of spans that an edge has reported, after that edge's last
/// request.
const RATE_VALID: Duration = Duration::from_secs(30);
/// The timeout for the leader's response. An edge that waits too long for a response leaves its
/// core.
const LEADER_TIMEOUT: Duration = Duration::from_secs(5);

#[derive(Debug, Error)]
pub(crate) enum RelayError {
    #[error(transparent)]
    Limit(#[from] LimitExceeded),
    #[error("the cores do not know the tenant")]
    UnknownTenant,
    #[error("the cores have no leader")]
    NoLeader,
    #[error("the leader of the cores does not answer")]
    Timeout,
    #[error(transparent)]
    Leader(#[from] ReplicationError),
}

/// Serves the requests through which edges share their tail sampling decisions. It passes them to
/// the relay on the leader of the cluster metadata, and owns the relay for the time when this core
/// is that leader.
pub struct RelayService {
    cluster: Cluster,
    relay: Mutex<Relay>,
}

struct Relay {
    id: u64,
    next_position: u64,
    tenants: BTreeMap<Tenant, TenantDecisions>,
    evicted_bytes: Counter,
}

#[derive(Default)]
struct TenantDecisions {
    publications: VecDeque<Publication>,
    bytes: usize,
    /// The spans per second of each sender, and when it reported them.
    rates: BTreeMap<String, (f64, Instant)>,
}

struct Publication {
    position: u64,
    arrived: Instant,
    expires: Instant,
    decisions: Bytes,
    /// The age of each tail sampling decision when it arrived at the relay.
    ages_seconds: Box<[u32]>,
    /// The edge that has published these decisions, if they have to be skipped when it reads. That
    /// is so if it was still reading older publications, and so will reach this one. It would
    /// otherwise take its own decisions for new ones, and store them for another wait.
    hidden_from: Option<Box<str>>,
}

#[async_trait]
impl DecisionRelay for RelayService {
    async fn share(&self, request: ShareDecisions) -> Result<SharedDecisions, String> {
        let request = ShareDecisions { sender: id_text(self.cluster.id()), ..request };
        self.share_at_leader(request).await.map_err(|error| error.to_string())
    }
}

impl RelayService {
    pub(crate) fn new(cluster: Cluster) -> Self {
        RelayService { cluster, relay: Mutex::new(Relay::new(rand::random())) }
    }

    /// The id of the core whose relay is in use.
    pub fn relay_core(&self) -> Option<u64> {
        self.cluster.leader(RaftGroupId::METADATA)
    }

    pub(crate) fn expire(&self) {
        self.relay.lock().expire();
    }

    pub(crate) fn metric(&self) -> Metric {
        self.relay.lock().metric()
    }

    pub(crate) async fn share_at_leader(
        &self,
        request: ShareDecisions,
    ) -> Result<SharedDecisions, RelayError> {
        let leader = self.relay_core().ok_or(RelayError::NoLeader)?;
        if leader == self.cluster.id() {
            return self.share_here(request);
        }
        let asked = self.cluster.ask(leader, request);
        Ok(timeout(LEADER_TIMEOUT, asked).await.map_err(|_| RelayError::Timeout)??)
    }

    pub(crate) fn share_here(
        &self,
        request: ShareDecisions,
    ) -> Result<SharedDecisions, RelayError> {
        Limit::DECISION_BYTES.check(request.decisions.len())?;
        let registry = self.cluster.access().tenant_registry();
        let tenant = Tenant::new(&request.tenant).ok().filter(|tenant| registry.has_tenant(tenant));
        let tenant = tenant.ok_or(RelayError::UnknownTenant)?;
        let wait =
            registry.sampling(&tenant).map_or(Duration::ZERO, |sampling| sampling.wait.get());
        Ok(self.relay.lock().share(tenant, request, wait))
    }
}

impl Relay {
    fn new(id: u64) -> Self {
        Relay { id, next_position: 0, tenants: BTreeMap::new(), evicted_bytes: Counter::default() }
    }

    fn share(
        &mut self,
        tenant: Tenant,
        request: ShareDecisions,
        wait: Duration,
    ) -> SharedDecisions {
        let held = self.tenants.entry(tenant).or_default();
        let now = Instant::now();
        let others = held.rates.iter().filter(|(sender, _)| **sender != request.sender);
        let spans_per_second = others.map(|(_, (rate, _))| rate).sum();
        held.rates.insert(request.sender.clone(), (request.spans_per_second.max(0.0), now));
        let position = if request.relay == self.id { request.position } else { 0 };
        let mut response = held.read(position, &request.sender);
        if !request.decisions.is_empty() {
            let count = request.decisions.len() / ShareDecisions::BYTES_PER_DECISION;
            let publication = Publication {
                position: self.next_position,
                arrived: now,
                expires: now + wait + KEEP_LONGER,
                // Otherwise it would keep the buffer of the whole request.
                decisions: Bytes::copy_from_slice(&request.decisions),
                ages_seconds: request
                    .ages_seconds
                    .iter()
                    .copied()
                    .chain(repeat(0))
                    .take(count)
                    .collect(),
                hidden_from: response.has_more.then(|| request.sender.as_str().into()),
            };
            held.bytes += publication.memory_bytes();
            held.publications.push_back(publication);
            self.next_position += 1;
            self.evict();
        }
        if !response.has_more {
            response.position = self.next_position;
        }
        SharedDecisions { relay: self.id, spans_per_second, ..response }
    }

    fn expire(&mut self) {
        let now = Instant::now();
        self.tenants.retain(|_, held| {
            while held.publications.front().is_some_and(|oldest| oldest.expires <= now) {
                held.remove_oldest();
            }
            held.rates.retain(|_, (_, said)| now < *said + RATE_VALID);
            !held.publications.is_empty() || !held.rates.is_empty()
        });
    }

    fn metric(&self) -> Metric {
        EVICTED_BYTES.read(&[], &self.evicted_bytes)
    }

    fn evict(&mut self) {
        while self.tenants.values().map(|held| held.bytes).sum::<usize>() > LIMIT_BYTES
            && let Some(largest) = self.tenants.values_mut().max_by_key(|held| held.bytes)
        {
            self.evicted_bytes.add(largest.remove_oldest() as u64);
        }
    }
}

impl TenantDecisions {
    /// Returns the tail sampling decisions from `position` on, for the edge `reader`. If they do
    /// not all fit in one response, it has the position at which the reader continues.
    fn read(&self, position: u64, reader: &str) -> SharedDecisions {
        let first = self.publications.partition_point(|older| older.position < position);
        let mut response = SharedDecisions::default();
        let mut bytes = 0;
        let unread = self.publications.range(first..);
        for publication in unread.filter(|unread| unread.hidden_from.as_deref() != Some(reader)) {
            if bytes >= RESPONSE_BYTES {
                return SharedDecisions {
                    has_more: true,
                    position: publication.position,
                    ..response
                };
            }
            bytes += publication.decisions.len();
            response.decisions.push(publication.decisions.clone());
            let held_seconds = publication.arrived.elapsed().as_secs() as u32;
            let ages = publication.ages_seconds.iter().map(|age| age.saturating_add(held_seconds));
            response.ages_seconds.extend(ages);
        }
        response
    }

    fn remove_oldest(&mut self) -> usize {
        let oldest = self.publications.pop_front();
        let bytes = oldest.map_or(0, |oldest| oldest.memory_bytes());
        self.bytes -= bytes;
        bytes
    }
}

impl Publication {
    fn memory_bytes(&self) -> usize {
        let sender_bytes = self.hidden_from.as_deref().map_or(0, str::len);
        OVERHEAD_BYTES + self.decisions.len() + size_of_val(&*self.ages_seconds) + sender_bytes
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn share(
        relay: &mut Relay,
        tenant: &str,
        sender: &str,
        decisions: &[u8],
        last: &SharedDecisions,
    ) -> SharedDecisions {
        let request = ShareDecisions {
            tenant: tenant.into(),
            decisions: decisions.to_vec().into(),
            relay: last.relay,
            position: last.position,
            spans_per_second: 10.0,
            sender: sender.into(),
            ages_seconds: Vec::new(),
        };
        relay.share(Tenant::new(tenant).unwrap(), request, Duration::ZERO)
    }

    #[test]
    fn an_edge_gets_each_decision_of_the_others_once_and_all_of_a_new_relay() {
        let mut relay = Relay::new(1);
        let none = SharedDecisions::default();
        share(&mut relay, "shop", "north", b"1", &none);
        share(&mut relay, "bank", "west", b"2", &none);
        let first = share(&mut relay, "shop", "south", b"3", &none);
        share(&mut relay, "shop", "east", b"4", &none);
        let second = share(&mut relay, "shop", "south", b"", &first);
        let anew = share(
            &mut relay,
            "shop",
            "south",
            b"",
            &SharedDecisions { relay: 2, ..second.clone() },
        );
        assert_eq!(second.spans_per_second, 20.0);
        assert_eq!(
            [first, second, anew].map(|response| response.decisions.concat()),
            [&b"1"[..], b"4", b"134"]
        );
    }

    #[test]
    fn an_edge_that_catches_up_does_not_get_its_own_decisions_back() {
        let mut relay = Relay::new(1);
        let none = SharedDecisions::default();
        let north = share(&mut relay, "shop", "north", &vec![0; RESPONSE_BYTES], &none);
        let north = share(&mut relay, "shop", "north", b"1", &north);

        let first = share(&mut relay, "shop", "south", b"2", &none);
        assert!(first.has_more);
        assert_eq!(share(&mut relay, "shop", "south", b"3", &first).decisions.concat(), b"1");
        assert_eq!(share(&mut relay, "shop", "north", b"", &north).decisions.concat(), b"23");
    }

    #[test]
    fn a_flood_of_one_tenant_displaces_only_its_own_decisions() {
        let mut relay = Relay::new(1);
        let mut last = SharedDecisions::default();
        share(&mut relay, "quiet", "north", b"1", &last);
        for _ in 0..300 {
            share(&mut relay, "noisy", "north", &vec![0; RESPONSE_BYTES], &last);
        }
        assert_eq!(share(&mut relay, "quiet", "south", b"", &last).decisions, [&b"1"[..]]);
        let responses = (1..).find(|_| {
            last = share(&mut relay, "noisy", "south", b"", &last);
            !last.has_more
        });
        let ages_bytes = 4 * (RESPONSE_BYTES / ShareDecisions::BYTES_PER_DECISION);
        assert_eq!(responses, Some(LIMIT_BYTES / (RESPONSE_BYTES + ages_bytes + OVERHEAD_BYTES)));
    }

    #[tokio::test(start_paused = true)]
    async fn each_decision_has_one_age_which_grows_in_the_relay() {
        let mut relay = Relay::new(1);
        for ages_seconds in [vec![200, 100], vec![], vec![u32::MAX, 5, 6, 7]] {
            let decisions = vec![0; 2 * ShareDecisions::BYTES_PER_DECISION].into();
            let request = ShareDecisions { decisions, ages_seconds, ..Default::default() };
            relay.share(Tenant::new("shop").unwrap(), request, Duration::ZERO);
            tokio::time::sleep(Duration::from_secs(10)).await;
        }
        let response = share(&mut relay, "shop", "south", b"", &SharedDecisions::default());
        assert_eq!(response.ages_seconds, [230, 130, 20, 20, u32::MAX, 15]);
    }
}
