//! Chooses which of several Prometheus servers that write the same series counts (decision 0066).
//!
//! The choice for each pair is a document among the states of rules, which all cores have. It names
//! the **elected** replica, and when that was last seen.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use thiserror::Error;
use tokio::time::timeout;
use tracing::info;
use tributary_metadata::{DocumentChanges, RuleChange};
use tributary_model::{Limit, LimitExceeded, Tenant};
use tributary_raft::{ChangeError, Cluster};

/// How often the time of the elected replica is renewed, and how old it has to be for another one
/// to take over.
const RENEW_AFTER_MS: i64 = 15_000;
const FAILOVER_AFTER_MS: i64 = 30_000;
/// A pair that has not written for this long is forgotten when its tenant has the next election.
const FORGET_AFTER_MS: i64 = 3_600_000;
/// How long a request waits for an election or a renewal. Meanwhile it holds a slot that other
/// tenants need.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(1);

#[derive(Clone)]
pub struct HaPairs(pub Cluster);

#[derive(Debug, Error)]
pub enum ElectionError {
    #[error(transparent)]
    Limit(#[from] LimitExceeded),
    #[error("cannot elect a replica of the HA pair: {0}")]
    Unavailable(#[from] ChangeError),
    #[error("the election of a replica of the HA pair is not finished: try again")]
    Timeout,
}

impl HaPairs {
    /// Whether the samples of a replica count. It is elected if its pair has no other one that is
    /// writing.
    pub async fn counts(
        &self,
        tenant: &Tenant,
        pair: &str,
        replica: &str,
        now_ms: i64,
    ) -> Result<bool, ElectionError> {
        Limit::LABEL_VALUE_LENGTH.check(pair.len().max(replica.len()))?;
        let prefix = format!("ha/{tenant}/");
        let key = Arc::<str>::from(format!("{prefix}{pair}"));
        let known = self.0.rule_states();
        let mut states = DocumentChanges::from([(
            key.clone(),
            Some(Bytes::from(format!("{now_ms} {replica}"))),
        )]);
        let put = async |states| {
            self.0.change_rule_states(&RuleChange::PutStates { evaluator: None, states }).await
        };
        match known.states.get(&key).and_then(elected) {
            Some((seen_ms, elected)) if elected == replica => {
                if seen_ms.abs_diff(now_ms) >= RENEW_AFTER_MS as u64 {
                    // The replica's samples are accepted even if the renewal fails.
                    let _ = timeout(CHANGE_TIMEOUT, put(states)).await;
                }
                return Ok(true);
            }
            Some((seen_ms, _)) if seen_ms.abs_diff(now_ms) < FAILOVER_AFTER_MS as u64 => {
                return Ok(false);
            }
            _ => {}
        }
        let others =
            known.states.iter().filter(|(other, _)| other.starts_with(&prefix) && **other != key);
        let is_in_use = |(_, document): &(_, &Bytes)| {
            elected(document).is_some_and(|(seen_ms, _)| now_ms - seen_ms < FORGET_AFTER_MS)
        };
        let (in_use, idle): (Vec<_>, Vec<_>) = others.partition(is_in_use);
        Limit::HA_CLUSTERS.check(in_use.len() + 1)?;
        states.extend(idle.into_iter().map(|(key, _)| (key.clone(), None)));
        timeout(CHANGE_TIMEOUT, put(states)).await.map_err(|_| ElectionError::Timeout)??;
        info!(%tenant, pair, replica, "a replica of an HA pair was elected");
        // Another core may have elected the other replica at the same time, and the later election
        // holds.
        Ok(self
            .0
            .rule_states()
            .states
            .get(&key)
            .and_then(elected)
            .is_none_or(|(_, elected)| elected == replica))
    }
}

/// When the elected replica was last seen, and its name.
fn elected(document: &Bytes) -> Option<(i64, &str)> {
    let (seen_ms, replica) = str::from_utf8(document).ok()?.split_once(' ')?;
    Some((seen_ms.parse().ok()?, replica))
}
