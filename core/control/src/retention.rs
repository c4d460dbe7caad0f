//! The retention task: tells all shards which data of each tenant has expired.
//!
//! ```text
//! policies ─┐
//! clock ────┼─▶ RetentionTask ─ SetRetention{tenant, cutoffs by resolution} ─▶ every shard
//! tenants ──┘      │              every hour; a minute after a shard did not respond
//!                  └───────────── then removes series without data, and producers closed for more than a year
//! ```
//!
//! Cutoffs only move forward, by whole days, so setting one is idempotent. The task therefore keeps
//! no state: each round sends the cutoffs of all tenants. The shards hide and delete the expired
//! data.
//!
//! Expired data cannot be brought back, so no single core and no single clock decides. The policies
//! are those in the latest cluster metadata, and the time is that of the deletion clock, which does
//! not follow a jump (decision 0099).

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures::future::join_all;
use tokio::time::sleep;
use tracing::{info, warn};
use tributary_metadata::{MetadataCommand, RetentionPolicy};
use tributary_model::Tenant;
use tributary_proto::{Ack, ShardId};
use tributary_raft::{Cluster, DeletionTime};
use tributary_runtime::Shutdown;
use tributary_store::{RetentionCutoffs, SetRetention, ShardCommand, View};
use tributary_time::{Millis, Timestamp};

const ROUND_EVERY: Duration = Duration::from_secs(3600);
/// The backoff before the next round if a shard did not respond.
const RETRY_BACKOFF: Duration = Duration::from_secs(60);
/// The delay before the deletion clock is read again.
const CLOCK_POLL_INTERVAL: Duration = Duration::from_secs(1);
/// How long closed producers are remembered. An edge may be offline for this long and then deliver
/// data of its earlier processes.
const PRODUCER_RETENTION: Millis = Millis::from_days(400);

pub struct RetentionTask {
    cluster: Cluster,
}

/// The effective policies of all tenants.
struct Policies {
    /// The policy of tenants that are not in `tenants`.
    policy: RetentionPolicy,
    tenants: BTreeMap<Tenant, RetentionPolicy>,
}

impl RetentionTask {
    pub fn new(cluster: Cluster) -> Self {
        RetentionTask { cluster }
    }

    /// Runs a round at once, at every interval, after each change of a policy, and when an operator
    /// has confirmed a jump of the clock.
    pub async fn run(self, shutdown: Shutdown) {
        let work = Box::pin(async {
            loop {
                let (policies, now) = self.agreed().await;
                let pause =
                    if self.run_round(&policies, now).await { ROUND_EVERY } else { RETRY_BACKOFF };
                tokio::select! {
                    () = sleep(pause) => {}
                    () = self.await_other_policies(&policies) => {}
                    _ = self.await_deletion_time(now.timestamp() + Millis::DAY) => {}
                }
            }
        });
        tokio::select! {
            () = work => {}
            () = shutdown.requested() => {}
        }
    }

    /// Returns the latest policies and the time of the deletion clock, once the cores' clocks
    /// agree. It catches up with the cluster metadata first, since a core that was down may have
    /// old settings.
    async fn agreed(&self) -> (Policies, DeletionTime) {
        loop {
            let now = self.await_deletion_time(Timestamp::MIN).await;
            if self.cluster.is_alone()
                || self.cluster.change(MetadataCommand::Barrier).await.is_ok()
            {
                return (self.policies(), now);
            }
            sleep(CLOCK_POLL_INTERVAL).await;
        }
    }

    /// Waits until the deletion clock, by which data expires, has reached `least`. Returns its
    /// time.
    async fn await_deletion_time(&self, least: Timestamp) -> DeletionTime {
        loop {
            match self.cluster.deletion_time() {
                Some(now) if now.timestamp() >= least => return now,
                _ => sleep(CLOCK_POLL_INTERVAL).await,
            }
        }
    }

    fn policies(&self) -> Policies {
        let usual = self.cluster.membership().settings.retention;
        let state = self.cluster.metadata();
        let own = state
            .tenant_registry
            .tenants
            .iter()
            .map(|(tenant, spec)| (tenant.clone(), usual.effective(spec.retention)));
        Policies { policy: usual.effective(Default::default()), tenants: own.collect() }
    }

    async fn await_other_policies(&self, known: &Policies) {
        let mut registries = self.cluster.access().subscribe();
        loop {
            let settings = self.cluster.membership().settings;
            let Policies { policy, mut tenants } = self.policies();
            // A new tenant with the usual policy needs no round.
            tenants.retain(|tenant, own| own != known.tenants.get(tenant).unwrap_or(&known.policy));
            if policy != known.policy || !tenants.is_empty() {
                return;
            }
            tokio::select! {
                () = self.cluster.await_membership(|membership| membership.settings != settings) => {}
                _ = registries.changed() => {}
            }
        }
    }

    /// Tells this core's shards the times before which each tenant's data has expired, and removes
    /// expired series and producers. Returns whether all shards responded.
    async fn run_round(&self, policies: &Policies, now: DeletionTime) -> bool {
        let views = self.cluster.store().views();
        let tenants: BTreeSet<_> = views.iter().flat_map(View::tenants).collect();
        // Failed shards get the cutoffs in a later round, once they are open again.
        let shards: Vec<_> = views.iter().map(View::shard).collect();
        drop(views);
        let mut all_responded = true;
        for tenant in tenants {
            let policy = policies.tenants.get(&tenant).unwrap_or(&policies.policy);
            all_responded &= self.set_retention(&shards, &tenant, cutoffs(policy, now)).await;
            if let Err(error) = self.cluster.store().expire_series(&tenant).await {
                warn!(%tenant, %error, "cannot remove series without data now; trying again later");
                all_responded = false;
            }
        }
        // Whole days, so that this has an effect only once a day.
        let until = (now.timestamp() - PRODUCER_RETENTION).floor(Millis::DAY);
        let proposals = shards.iter().map(|shard| {
            self.cluster.store().propose(*shard, ShardCommand::ExpireProducers { until })
        });
        let results = join_all(proposals).await;
        all_responded && results.iter().all(Result::is_ok)
    }

    /// Proposes a tenant's cutoffs to the shards that lack them. Returns whether all of them
    /// responded.
    async fn set_retention(
        &self,
        shards: &[ShardId],
        tenant: &Tenant,
        cutoffs: RetentionCutoffs,
    ) -> bool {
        // The cutoffs move once a day, and then only the shards that lack them need an entry.
        let lacks_cutoffs = |shard: &&ShardId| {
            self.cluster.store().view(**shard).is_none_or(|view| !view.has_cutoffs(tenant, cutoffs))
        };
        let proposals = shards.iter().filter(lacks_cutoffs).map(|shard| {
            let tenant = tenant.as_str().to_owned();
            self.cluster.store().propose(*shard, SetRetention { tenant, cutoffs })
        });
        let results = join_all(proposals).await;
        if results.contains(&Ok(Ack::Applied)) {
            info!(%tenant, "the retention is applied, so any older data expires");
        }
        let mut all_responded = true;
        for error in results.into_iter().filter_map(Result::err) {
            warn!(%tenant, %error, "cannot set the retention of a shard");
            all_responded = false;
        }
        all_responded
    }
}

/// The times before which data has expired under a policy.
pub fn cutoffs(policy: &RetentionPolicy, now: DeletionTime) -> RetentionCutoffs {
    let [raw, minutes, hours, exemplars, samples] =
        [policy.raw, policy.minutes, policy.hours, policy.exemplars, policy.samples]
            .map(|kept| now.timestamp().saturating_sub(kept.to_millis()));
    RetentionCutoffs { raw, minutes, hours, exemplars, samples }
}
