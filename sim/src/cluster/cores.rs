//! All machines for cores, and what an operator does with them.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::sleep;
use tributary_access::{Fingerprint, new_secret};
use tributary_admin_proto::{CreateTokenRequest, StatusResponse, TokenInfo};
use tributary_core::CoreHandle;
use tributary_identity::JoinToken;
use tributary_time::Millis;

use super::core::CoreNode;
use super::surroundings::Surroundings;
use crate::clock::now;
use crate::plan::Plan;
use crate::random::{any_of, between};
use crate::trace::Trace;

const RETRY_BACKOFF: Duration = Duration::from_millis(500);

pub(crate) struct Cores {
    pub(crate) surroundings: Arc<Surroundings>,
    pub(crate) all: [CoreNode; 6],
    /// The further machines of a large cluster, which no fault hits.
    more: Vec<CoreNode>,
}

impl Cores {
    /// Bootstraps a cluster, and starts the other cores of the plan. It does not wait until they
    /// have joined.
    pub(crate) async fn start(plan: Plan, trace: Trace) -> Self {
        let surroundings = Surroundings::new(plan, trace);
        let machine = |number| CoreNode::new(number, surroundings.clone());
        let cores = Cores {
            all: [1, 2, 3, 4, 5, 6].map(machine),
            more: (7..=surroundings.plan.cores).map(machine).collect(),
            surroundings,
        };
        cores.install(&cores.all[0], None).await;
        for core in cores.machines().take(cores.surroundings.plan.cores.into()).skip(1) {
            cores.install(core, Some(cores.token_for(&core.machine.name, true).await)).await;
        }
        cores
    }

    pub(crate) fn in_use(&self) -> impl Iterator<Item = &CoreNode> {
        self.machines().filter(|core| core.is_in_use())
    }

    fn machines(&self) -> impl Iterator<Item = &CoreNode> {
        self.all.iter().chain(&self.more)
    }

    /// Runs a future on a random core that is up. Returns `None` if there is none, or if it goes
    /// down meanwhile.
    pub(crate) async fn call<F>(&self, work: impl FnOnce(CoreHandle) -> F) -> Option<F::Output>
    where
        F: Future<Output: Send + 'static> + Send + 'static,
    {
        any_of(self.in_use().filter(|core| core.machine.life.lock().is_some()))?
            .machine
            .call(work)
            .await
    }

    /// Creates a join token, retrying until a core succeeds.
    pub(crate) async fn create_token(&self, token: TokenInfo) -> JoinToken {
        loop {
            let secret = new_secret();
            let request = CreateTokenRequest {
                sha256: Fingerprint::digest(&secret).to_string(),
                token: Some(token.clone()),
            };
            if let Some(Ok(_)) =
                self.call(|core| async move { core.control.tokens.create(request).await }).await
            {
                // The simulated admin port has no TLS, for which a node would need the CA's hash.
                return JoinToken { ca: Fingerprint([0; 32]), secret };
            }
            sleep(RETRY_BACKOFF).await;
        }
    }

    /// Creates a token for one node. A core has a zone of its own. An edge has no fixed labels, so
    /// that several can write the same series.
    pub(crate) async fn token_for(&self, name: &str, is_for_cores: bool) -> JoinToken {
        let location = if is_for_cores { name.into() } else { String::new() };
        self.create_token(TokenInfo { is_for_cores, location, ..named_token(name) }).await
    }

    /// Starts a core with an empty disk.
    pub(crate) async fn install(&self, core: &CoreNode, token: Option<JoinToken>) {
        core.machine.lose_power();
        core.machine.disk.erase().await;
        core.setup.config.lock().token = token;
        core.setup.config.lock().is_in_use = true;
        self.update_peers();
        core.machine.come_up();
    }

    /// Makes a core restore the cluster from the bucket, and others join it. They get new
    /// addresses, and no other core is used any more.
    pub(crate) async fn restore(&self, cores: &[CoreNode], takes_over: bool) {
        for core in &self.all {
            core.setup.config.lock().is_in_use = false;
        }
        for (position, core) in cores.iter().enumerate() {
            let token = if position == 0 {
                None
            } else {
                Some(self.token_for(&core.machine.name, true).await)
            };
            let _reserved = core.machine.reserved.lock().await;
            core.setup.config.lock().restores = true;
            core.setup.config.lock().takes_over = takes_over;
            core.setup.config.lock().address.set_port(between(7000..8000) as u16);
            self.install(core, token).await;
        }
    }

    /// Sets the peers in every core's configuration to the current addresses of the cores in use.
    pub(crate) fn update_peers(&self) {
        let addresses: Vec<_> =
            self.in_use().map(|core| core.setup.config.lock().address.to_string()).collect();
        for core in self.machines() {
            core.setup.config.lock().peers.clone_from(&addresses);
        }
    }

    pub(crate) async fn status(&self) -> Option<StatusResponse> {
        self.call(|core| async move { core.control.status.get().await }).await
    }

    pub(crate) async fn await_status(&self, is_met: impl Fn(&StatusResponse) -> bool) {
        while !self.status().await.is_some_and(|status| is_met(&status)) {
            sleep(RETRY_BACKOFF).await;
        }
    }

    /// Waits until the cluster consists of all machines that are in use, and no replica is missing
    /// or left over.
    pub(crate) async fn settle(&self) {
        self.await_status(|status| {
            self.switch_off_locked_out_cores();
            status.is_settled()
                && self
                    .in_use()
                    .map(|core| &core.machine.name)
                    .collect::<BTreeSet<_>>()
                    .into_iter()
                    .eq(status.cores.iter().map(|core| &core.name))
                && self
                    .in_use()
                    .all(|core| core.machine.life().is_some_and(|life| life.cluster.has_state()))
                && status
                    .shards
                    .iter()
                    .all(|shard| shard.replicas.len() == status.cores.len().min(3))
        })
        .await;
    }

    /// Switches off each core that was replaced while it was down, and whose CA has since been
    /// withdrawn. A replaced core normally learns that from the others, and exits. Without a
    /// trusted CA it can talk to none of them, so its operator has to stop it.
    fn switch_off_locked_out_cores(&self) {
        let running: Vec<_> =
            self.in_use().filter_map(|core| Some((core, core.machine.life()?))).collect();
        for (core, own) in &running {
            let Ok(identity) = own.control.ca.identity() else { continue };
            let is_locked_out = running.iter().any(|(_, other)| {
                let membership = other.cluster.membership();
                membership.version > own.cluster.membership().version
                    && !membership.cores.contains_key(&own.cluster.id())
                    && membership
                        .trusted_cas
                        .is_some_and(|cas| !cas.overlaps(identity.trusted_cas()))
            });
            if is_locked_out {
                core.setup.config.lock().is_in_use = false;
                core.machine.lose_power();
            }
        }
    }
}

/// A token for one edge, which has a region of its own.
pub(crate) fn named_token(name: &str) -> TokenInfo {
    TokenInfo {
        name: name.into(),
        location: name.into(),
        hosts: vec![name.into()],
        uses_left: 1,
        expires_ms: (now() + Millis::DAY).as_ms(),
        ..TokenInfo::default()
    }
}
