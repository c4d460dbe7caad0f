//! Looks at the nodes during the faults, and hands what it sees to the invariants.

use std::time::Duration;

use tokio::time::{Instant, timeout};
use tributary_proto::{ShardId, Timeline};
use tributary_store::View;

use super::world::World;
use crate::invariants::{self, Answers, Violation, violated};
use crate::random::{one_in, one_of, pause};

/// How long a shard may stay unreadable after a fault of its disk.
const DISK_AFTERMATH: Duration = Duration::from_secs(20);
/// How long to wait for a core's answers. A core that is paused or partitioned must not hold up the
/// queries to the others.
const QUERY_TIMEOUT: Duration = Duration::from_secs(3);

impl World {
    /// Checks the invariants of safety until one is violated.
    pub(super) async fn watch(&self) -> Result<(), Violation> {
        let began = Instant::now();
        loop {
            pause(20..200).await;
            self.check()?;
            self.note_excuses();
            self.check_registry_versions(began)?;
            self.check_verification()?;
            if one_in(20) && !self.is_deleting.get() {
                let shard = ShardId(one_of(0..self.plan.shards));
                self.check_views(|| Some(vec![self.view_of_single_core(shard)?])).await?;
            }
        }
    }

    /// Checks the answers of random cores until one is wrong.
    pub(super) async fn keep_querying(&self) -> Result<(), Violation> {
        while !self.is_deleting.get() {
            let answers = timeout(QUERY_TIMEOUT, self.cores.call(Answers::from_core)).await;
            if let Ok(Some(answers)) = answers
                && !self.is_deleting.get()
            {
                let is_safe = |region: &str| self.observed.destructive_faults().is_safe(region);
                self.note_excuses();
                let excuses = self.excuses.borrow();
                let oracle = self.clients.oracle.borrow();
                invariants::answers_are_complete(&answers, &excuses, &oracle, is_safe)?;
            }
            pause(if Instant::now() < self.calm_at { 200..3_000 } else { 2_000..10_000 }).await;
        }
        std::future::pending().await
    }

    fn note_excuses(&self) {
        for core in self.cores.in_use().filter_map(|core| core.machine.life()) {
            self.excuses.borrow_mut().note(&core);
        }
    }

    /// Checks that no verification of the backup has found a problem, unless objects have vanished.
    fn check_verification(&self) -> Result<(), Violation> {
        for core in self.cores.in_use().filter_map(|core| core.machine.life()) {
            if let Some(problem) = core.cluster.metadata().backup.verification.problems.first()
                && !self.observed.destructive_faults().has_lost_objects
            {
                return violated("the backup is intact", problem);
            }
        }
        Ok(())
    }

    /// Checks that no core's tenant registry goes back to an older version. A core whose disk has
    /// failed is exempt, since it may have been unable to save a version.
    fn check_registry_versions(&self, began: Instant) -> Result<(), Violation> {
        let machines = self.cores.all.iter().map(|core| &core.machine);
        let sound = machines.filter(|machine| !machine.disk.was_troubled_since(began));
        for core in sound.filter_map(|machine| machine.life()) {
            let id = core.cluster.id();
            let version = core.cluster.access().tenant_registry().version;
            let before = self.registry_versions.borrow_mut().insert(id, version).unwrap_or(0);
            if before > version {
                return violated(
                    "revoked API keys stay revoked",
                    format!("core {id} goes back from version {before} to {version}"),
                );
            }
        }
        Ok(())
    }

    /// Returns a view of a shard if it is sure to have everything that the shard has acknowledged.
    /// With several cores, one may not yet have applied that, and a shard that was rebuilt first
    /// has to get it from the edges again.
    fn view_of_single_core(&self, shard: ShardId) -> Option<View> {
        let machine = &self.cores.all[0].machine;
        let cluster = machine.life()?.cluster;
        let lately = Instant::now().checked_sub(DISK_AFTERMATH)?;
        let has_all = cluster.is_alone()
            && cluster.membership().timeline_of(shard.0) == Timeline::default()
            && !machine.disk.was_troubled_since(lately);
        let view = cluster.store().view(shard);
        if has_all { view } else { None }
    }
}
