//! Gives a local copy the tenants, rules and deletes of its cluster, and decides when it notifies.
//!
//! Each response of a core is a lease: while the edge also has no backlog, the cores watch its
//! data. When the lease expires, the copy takes over. It hands back once the cores have evaluated
//! their rules for the outage, so that no alert is left to neither side.

use std::collections::BTreeSet;
use std::convert::Infallible;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::{Instant, sleep};
use tracing::{info, warn};
use tributary_access::{RegistryChange, Retention, TenantSpec};
use tributary_metadata::MetadataCommand;
use tributary_model::Tenant;
use tributary_proto::link::{CopyUpdate, UpdateCopy};
use tributary_rules::Takeover;
use tributary_store::{DeleteRequest, View};
use tributary_time::Timestamp;

use super::LocalCopy;
use super::error::CopyError;
use super::state::{SavedState, load_rules, save_rules};
use crate::running::CoreHandle;

const ASK_EVERY: Duration = Duration::from_secs(5);
/// How long after a core's last response the local copy leaves the sending of alerts to the cores.
/// It is longer than a failover to another core, which takes up to ten seconds.
const LEASE: Duration = Duration::from_secs(20);
/// The edge has a backlog once its oldest unacknowledged batch is this many seconds old. The cores
/// then do not see its current data, so their responses no longer keep the local copy from taking
/// over the alerts.
const BACKLOG_SECONDS: u64 = 10;
const LOOK_EVERY: Duration = Duration::from_millis(500);

pub(super) struct Follower<'a> {
    copy: &'a LocalCopy,
    takeover: watch::Sender<Takeover>,
    next_delete: Mutex<Option<u64>>,
    lease: Mutex<Lease>,
}

#[derive(Clone, Copy)]
struct Lease {
    until: Instant,
    /// Whether a core has reported that the rules were evaluated again for all outages of this
    /// edge.
    is_healed: bool,
}

impl<'a> Follower<'a> {
    pub(super) async fn load(copy: &'a LocalCopy) -> Self {
        let saved = SavedState::load(&*copy.files).await;
        Follower {
            copy,
            takeover: watch::Sender::new(saved.takeover()),
            next_delete: Mutex::new(saved.next_delete),
            lease: Mutex::new(Lease { until: Instant::now() + LEASE, is_healed: false }),
        }
    }

    pub(super) fn takeover(&self) -> watch::Receiver<Takeover> {
        self.takeover.subscribe()
    }

    pub(super) async fn run(&self, core: &CoreHandle) -> Result<Infallible, CopyError> {
        tokio::select! {
            ended = self.follow_cores(core) => ended,
            ended = self.follow_tenants(core) => ended,
            never = self.follow_lease() => match never {},
        }
    }

    async fn follow_cores(&self, core: &CoreHandle) -> Result<Infallible, CopyError> {
        let LocalCopy { edge, cores, files, status, clock, .. } = self.copy;
        let mut rules = load_rules(&**files).await;
        core.rules.replace_with(&rules).await.map_err(CopyError::change)?;
        loop {
            // After a copy was deleted, its tenants keep their rules until they have data again.
            let mut tenants = tenants_with_data(core);
            tenants.extend(core.rules.tenants_with_files());
            let request = UpdateCopy {
                edge: edge.id().0.to_vec().into(),
                tenants: tenants.iter().map(Tenant::to_string).collect(),
                rules_version: rules.version,
                next_delete: *self.next_delete.lock(),
                ..UpdateCopy::default()
            };
            let response = cores.update_copy(request).await;
            status.send_if_modified(|status| {
                status.refusal = response.as_ref().err().cloned();
                false
            });
            if let Ok(mut update) = response {
                edge.metrics().observe_time(clock.now());
                if edge.metrics().unacked_age_seconds.get() < BACKLOG_SECONDS {
                    let is_healed = !update.is_unhealed;
                    *self.lease.lock() = Lease { until: Instant::now() + LEASE, is_healed };
                }
                if let Some(new) = update.rules.take() {
                    rules = new;
                    save_rules(&**files, &rules).await;
                    core.rules.replace_with(&rules).await.map_err(CopyError::change)?;
                }
                self.delete(core, update).await?;
            }
            sleep(ASK_EVERY).await;
        }
    }

    /// Applies the deletes of an update from the cores to the copy. Deletes are idempotent, so one
    /// may be repeated.
    async fn delete(&self, core: &CoreHandle, update: CopyUpdate) -> Result<(), CopyError> {
        if update.has_missed_deletes {
            return Err(CopyError::MissedDeletes);
        }
        for encoded in update.deletes {
            let request = DeleteRequest::decode(&encoded).map_err(|_| CopyError::MissedDeletes)?;
            core.cluster.store().delete(request).await.map_err(CopyError::shard)?;
        }
        *self.next_delete.lock() = Some(update.next_delete);
        Ok(())
    }

    /// Gives the copy the limits and the settings of the tenants that it has data of. It gets no
    /// others, since each costs the evaluation of its SLOs.
    async fn follow_tenants(&self, core: &CoreHandle) -> Result<Infallible, CopyError> {
        loop {
            let wanted = self.copy.access.tenant_registry();
            let present = core.cluster.metadata().tenant_registry.clone();
            let longest_ms = core.control.settings.get().retention.raw.as_ms();
            let mut tenants = tenants_with_data(core);
            tenants.extend(present.tenants.keys().cloned());
            for name in tenants {
                let known = present.tenants.get(&name);
                // The copy's own defaults are those of a new cluster.
                let spec = match wanted.tenants.get(&name) {
                    Some(spec) => Some(spec.clone()),
                    None if wanted.has_collector_defaults => None,
                    None => Some(TenantSpec::default()),
                };
                let spec = spec.map(|spec| TenantSpec {
                    revision: known.map_or(0, |known| known.revision),
                    retention: shortened(spec.retention, longest_ms),
                    ..spec
                });
                let change = match spec {
                    _ if spec.as_ref() == known => continue,
                    Some(spec) => RegistryChange::PutTenant { name, spec: spec.into() },
                    None => RegistryChange::DeleteTenant { name },
                };
                let change = MetadataCommand::ChangeRegistry(change);
                core.cluster.change_without_record(change).await.map_err(CopyError::change)?;
            }
            sleep(ASK_EVERY).await;
        }
    }

    async fn follow_lease(&self) -> Infallible {
        let LocalCopy { files, status, clock, .. } = self.copy;
        let mut saved = None;
        loop {
            let Lease { until, is_healed } = *self.lease.lock();
            let has_lease = Instant::now() < until;
            let mut takeover = *self.takeover.borrow();
            if !has_lease && !takeover.goes_on() {
                warn!("the cores do not get this edge's data, so its local copy sends the alerts");
                takeover = Takeover { from: clock.now(), until: Timestamp::MAX };
            } else if has_lease && is_healed && takeover.goes_on() {
                info!("the cores watch this edge's data again, and send its new alerts");
                takeover.until = clock.now();
            }
            self.takeover.send_replace(takeover);
            let state = SavedState {
                next_delete: *self.next_delete.lock(),
                takeover_from_ms: takeover.from.as_ms(),
                takeover_until_ms: takeover.until.as_ms(),
            };
            if saved.replace(state) != Some(state) {
                status.send_if_modified(|status| {
                    status.takeover = takeover;
                    false
                });
                state.save(&**files).await;
            }
            sleep(LOOK_EVERY).await;
        }
    }
}

fn tenants_with_data(core: &CoreHandle) -> BTreeSet<Tenant> {
    core.cluster.store().views().iter().flat_map(View::tenants).collect()
}

/// Returns a tenant's retention with only those periods that are shorter than `longest_ms`, the
/// retention of the copy.
fn shortened(own: Retention, longest_ms: u64) -> Retention {
    let shorter = |kept_ms: Option<u64>| kept_ms.filter(|kept_ms| *kept_ms < longest_ms);
    Retention {
        raw_ms: shorter(own.raw_ms),
        minutes_ms: shorter(own.minutes_ms),
        hours_ms: shorter(own.hours_ms),
        exemplars_ms: shorter(own.exemplars_ms),
        samples_ms: shorter(own.samples_ms),
    }
}
