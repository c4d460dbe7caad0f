//! Rolling upgrades. All cores ask for the upgrade lock at once, as their installers do after
//! `terraform apply`.

use std::cell::{Cell, RefCell};

use futures::future::try_join_all;
use tokio::time::Instant;
use tributary_admin_proto::ReportReleaseRequest;
use tributary_control::{ControlError, UpgradeWait};
use tributary_tls::pki::PeerName;

use super::world::World;
use crate::cluster::{CoreNode, Outage};
use crate::invariants::{Violation, violated};
use crate::plan::Fault;
use crate::random::{between, one_in, pause};

const NAME: &str = "cores upgrade one at a time";

struct Rollout<'a> {
    world: &'a World,
    release: String,
    /// The core that has got the upgrade lock, and has not tried to release it yet.
    holder: RefCell<Option<PeerName>>,
    /// Whether the cluster has recorded that the release fails.
    has_failed: Cell<bool>,
}

pub(super) async fn roll_out(world: &World) -> Result<(), Violation> {
    let rollout = Rollout {
        world,
        release: format!("{:x}", between(0..u64::MAX)),
        holder: RefCell::default(),
        has_failed: Cell::default(),
    };
    try_join_all(world.cores.in_use().map(|core| rollout.install(core))).await.map(drop)
}

impl Rollout<'_> {
    async fn install(&self, CoreNode { machine, .. }: &CoreNode) -> Result<(), Violation> {
        let world = self.world;
        let name = PeerName::Core(machine.name.clone());
        while !self.acquire(&name).await? {
            if world.during_faults(pause(100..1_500)).await.is_none()
                || self.has_failed.get() && one_in(2)
            {
                return Ok(());
            }
        }
        let reserved = machine.reserved.lock().await;
        let fails = one_in(4);
        world
            .trace
            .fault(format_args!("{} restarts for an upgrade, which fails: {fails}", machine.name));
        machine.go_down(Outage::Stop).await;
        pause(100..3_000).await;
        // A core that is down has not caught up, so it keeps the upgrade lock.
        if one_in(2)
            && matches!(self.report(&name, false).await, Some(Ok(None)))
            && !self.members_change()
        {
            return violated(NAME, format!("{name} is down, and its upgrade counts as finished"));
        }
        machine.come_up();
        drop(reserved);
        self.holder.borrow_mut().take_if(|holder| *holder == name);
        while !matches!(self.report(&name, fails).await, Some(Ok(None))) {
            if world.during_faults(pause(100..1_500)).await.is_none() {
                return Ok(());
            }
        }
        self.has_failed.set(self.has_failed.get() || fails && !self.members_change());
        Ok(())
    }

    /// Asks once for the upgrade lock, and returns whether it was granted.
    async fn acquire(&self, name: &PeerName) -> Result<bool, Violation> {
        let cores = &self.world.cores;
        let asked = Instant::now();
        let had_failed = self.has_failed.get();
        let node = name.clone();
        let release = self.release.clone();
        let granted = cores.call(|core| async move {
            // The handler refuses a node that is not registered.
            core.cluster.metadata().registrations.nodes.get(&node)?;
            let before = core.cluster.membership();
            let response = core.control.upgrades.acquire_lock(node, release).await;
            matches!(response, Ok(None)).then(|| [before, core.cluster.membership()])
        });
        let Some([before, after]) = granted.await.flatten() else { return Ok(false) };
        let is_member = |name: &str| {
            before.cores.iter().any(|(id, core)| core.name == name && after.cores.contains_key(id))
        };
        let down = cores
            .all
            .iter()
            .find(|core| core.machine.is_down_since(asked) && is_member(&core.machine.name));
        let reason = match (self.holder.replace(Some(name.clone())), down) {
            (Some(other), _) if !self.members_change() => format!("{other} holds it"),
            (_, Some(core)) => format!("{} is down", core.machine.name),
            _ if had_failed => "the release has failed".into(),
            _ => return Ok(true),
        };
        violated(NAME, format!("{name} gets the upgrade lock, although {reason}"))
    }

    async fn report(
        &self,
        name: &PeerName,
        fails: bool,
    ) -> Option<Result<Option<UpgradeWait>, ControlError>> {
        let name = name.clone();
        let failure = if fails { "it does not start" } else { "" };
        let request = ReportReleaseRequest {
            release: self.release.clone(),
            failure: failure.into(),
            ..Default::default()
        };
        self.world
            .cores
            .call(|core| async move { core.control.upgrades.report(name, request).await })
            .await
    }

    /// Whether cores may leave, with which they lose the upgrade lock and their failures.
    fn members_change(&self) -> bool {
        self.world.plan.has(Fault::Resizing) || self.world.plan.has(Fault::Losses)
    }
}
