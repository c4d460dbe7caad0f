//! HA deduplication: chooses which of several Prometheus servers that write the same series counts
//! (decision 0066).
//!
//! The choice for each pair is a document among the states of rules, which all cores have. It names
//! the **elected** replica, and when that was last seen. Edges ask for it, the built-in one too.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use thiserror::Error;
use tokio::time::timeout;
use tracing::info;
use tributary_metadata::{DocumentChanges, RuleChange};
use tributary_model::{Limit, LimitExceeded, Tenant};
use tributary_proto::ReplicaElector;
use tributary_proto::link::{ElectReplicas, ElectedReplica, ElectedReplicas, HaReplica};
use tributary_raft::{ChangeError, Cluster};
use tributary_time::Timestamp;

/// An HA pair of Prometheus servers that has not written for this long is forgotten when its tenant
/// gets a new pair.
const FORGET_AFTER: Duration = Duration::from_secs(3600);
/// How long a request waits for the cores to store the election of an HA pair's replica, or its
/// renewal.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(1);

/// The elections of the HA pairs of all tenants.
#[derive(Clone)]
pub struct HaPairs(pub Cluster);

#[derive(Debug, Error)]
enum ElectionError {
    #[error(transparent)]
    Limit(#[from] LimitExceeded),
    #[error("the cores do not know the tenant")]
    UnknownTenant,
    #[error(transparent)]
    Unavailable(#[from] ChangeError),
    #[error("the cores have not stored the election within {CHANGE_TIMEOUT:?}")]
    Timeout,
}

#[async_trait]
impl ReplicaElector for HaPairs {
    async fn elect(&self, request: ElectReplicas) -> Result<ElectedReplicas, String> {
        self.decide(request).await.map_err(|error| error.to_string())
    }
}

impl HaPairs {
    async fn decide(&self, request: ElectReplicas) -> Result<ElectedReplicas, ElectionError> {
        let tenant = self.check(&request)?;
        let now = self.0.now();
        let states = self.changes(&tenant, &request.candidates, now);
        if !states.is_empty() {
            let change = RuleChange::PutStates { evaluator: None, states };
            let stored = timeout(CHANGE_TIMEOUT, self.0.change_rule_states(&change)).await;
            stored.map_err(|_| ElectionError::Timeout)??;
        }
        // Another core may have elected another replica at the same time, and the later election
        // holds.
        let known = self.0.rule_states();
        let elected = request.candidates.iter().map(|candidate| {
            let document = known.states.get(&key(&tenant, &candidate.pair));
            document.and_then(|document| read(document, now)).unwrap_or_default()
        });
        Ok(ElectedReplicas { elected: elected.collect() })
    }

    /// Checks the limits and the tenant of a request to elect the replicas of HA pairs. The edge
    /// has checked the limits already, but it may be compromised.
    fn check(&self, request: &ElectReplicas) -> Result<Tenant, ElectionError> {
        Limit::WRITE_HA_REPLICAS.check(request.candidates.len())?;
        for HaReplica { pair, replica } in &request.candidates {
            Limit::LABEL_VALUE_LENGTH.check(pair.len().max(replica.len()))?;
        }
        let registry = self.0.access().tenant_registry();
        let tenant = Tenant::new(&request.tenant).ok().filter(|tenant| registry.has_tenant(tenant));
        tenant.ok_or(ElectionError::UnknownTenant)
    }

    /// Returns the changes that the writing replicas in `candidates` cause to the stored elections
    /// of a tenant's HA pairs. A new pair beyond the tenant's limit gets no election.
    fn changes(
        &self,
        tenant: &Tenant,
        candidates: &[HaReplica],
        now: Timestamp,
    ) -> DocumentChanges {
        let known = self.0.rule_states();
        let mut changes = DocumentChanges::new();
        let mut in_use = BTreeSet::new();
        let is_new =
            |candidate: &HaReplica| !known.states.contains_key(&key(tenant, &candidate.pair));
        if candidates.iter().any(is_new) {
            let prefix = key(tenant, "");
            let documents = known.states.range(prefix.clone()..);
            for (key, document) in documents.take_while(|(key, _)| key.starts_with(&*prefix)) {
                if read(document, now).is_some_and(|elected| elected.age() < FORGET_AFTER) {
                    in_use.insert(key.clone());
                } else {
                    changes.insert(key.clone(), None);
                }
            }
        }
        for HaReplica { pair, replica } in candidates {
            let key = key(tenant, pair);
            let document = changes.get(&key).map_or(known.states.get(&key), Option::as_ref);
            let elected = document.and_then(|document| read(document, now));
            let wins = match &elected {
                Some(own) if own.replica == *replica => own.age() >= ElectedReplica::RENEW_AFTER,
                Some(other) => other.age() >= ElectedReplica::FAILOVER_AFTER,
                None => Limit::HA_CLUSTERS.check(in_use.len() + 1).is_ok(),
            };
            if !wins {
                continue;
            }
            if elected.is_none_or(|elected| elected.replica != *replica) {
                info!(%tenant, pair, replica, "electing a replica of an HA pair");
            }
            in_use.insert(key.clone());
            changes.insert(key, Some(format!("{} {replica}", now.as_ms()).into()));
        }
        changes
    }
}

fn key(tenant: &Tenant, pair: &str) -> Arc<str> {
    format!("ha/{tenant}/{pair}").into()
}

/// Decodes the election document of a pair. A time in the future also counts as an age, so that a
/// wrong clock cannot prevent a failover.
fn read(document: &Bytes, now: Timestamp) -> Option<ElectedReplica> {
    let (seen_ms, replica) = str::from_utf8(document).ok()?.split_once(' ')?;
    let age_ms = now.as_ms().abs_diff(seen_ms.parse().ok()?);
    Some(ElectedReplica { replica: replica.to_owned(), age_ms })
}
