//! Changes of the cluster's members. One begins at a time, and the other faults hit it halfway.

use std::time::Duration;

use tokio::time::sleep;
use tributary_admin_proto::{CorePhase, StatusResponse};

use super::world::World;
use crate::cluster::CoreNode;
use crate::random::{any_of, between, one_in, one_of};

const LOG: &str = "log";

#[derive(Clone, Copy, Debug)]
enum Loss {
    Machine,
    Disk,
    LastWrites,
    Bits,
}

pub(super) async fn resize(world: &World) {
    let cores = &world.cores;
    let _changing = world.changing_members.lock().await;
    let spare = match any_of(cores.all.iter().filter(|core| !core.is_in_use())) {
        Some(spare) if one_in(2) => Some(spare),
        _ => None,
    };
    let core @ CoreNode { machine, setup } = spare.unwrap_or_else(|| one_of(cores.in_use()));
    let name = machine.name.clone();
    if spare.is_some() {
        let token = cores.token_for(&name, true).await;
        let _reserved = machine.reserved.lock().await;
        world.trace.fault(format_args!("{name} joins"));
        cores.install(core, Some(token)).await;
    } else if cores.in_use().count() > 3 && !one_in(4) {
        world.trace.fault(format_args!("{name} is to be drained"));
        cores.call(|core| async move { core.control.cores.drain(&name, false).await }).await;
    // A core that is still joining knows only the addresses with which it has started.
    } else if cores.in_use().all(|core| core.machine.life().is_some())
        && let Ok(_reserved) = machine.reserved.try_lock()
    {
        world.trace.fault(format_args!("{name} gets a new address"));
        machine.lose_power();
        setup.config.lock().address.set_port(between(7000..8000) as u16);
        cores.update_peers();
        machine.come_up();
    }
}

pub(super) async fn lose(world: &World) {
    let cores = &world.cores;
    let _changing = world.changing_members.lock().await;
    let core @ CoreNode { machine, .. } = one_of(cores.in_use());
    let token = cores.token_for(&machine.name, true).await;
    // Three replicas survive one loss at a time.
    let is_settled = world.during_faults(cores.settle()).await.is_some();
    let loss = one_of([Loss::Machine, Loss::Disk, Loss::LastWrites, Loss::Bits]);
    let are_enough = cores.in_use().count() >= if let Loss::Machine = loss { 4 } else { 3 };
    let life = machine.life();
    let reserved = machine.reserved.try_lock();
    if !is_settled || !are_enough {
        return;
    }
    let Some(life) = life else { return };
    let Ok(_reserved) = reserved else { return };
    world.trace.fault(format_args!("{} loses: {loss:?}", machine.name));
    machine.lose_power();
    if let Loss::LastWrites = loss {
        // No algorithm keeps an entry that only this disk and one other had.
        sleep(Duration::from_secs(6)).await;
        let others_have_all = cores.await_status(|status| {
            status.cores.iter().all(|other| other.is_up || other.name == machine.name)
                && status.raft_groups().all(|group| {
                    !group.leader.is_empty()
                        && group.replicas.iter().all(|replica| replica.is_current)
                })
        });
        if world.during_faults(others_have_all).await.is_none() {
            return machine.come_up();
        }
    }
    world.observed.raft.forget(life.cluster.id());
    world.registry_versions.borrow_mut().remove(&life.cluster.id());
    match loss {
        Loss::Machine => return replace(world, core).await,
        Loss::Disk => cores.install(core, Some(token)).await,
        Loss::LastWrites => _ = machine.disk.lose_last_writes(LOG).await,
        Loss::Bits => {
            for _ in 0..between(1..10) {
                machine.disk.damage(LOG).await;
            }
            if one_in(2) {
                machine.disk.damage_file(one_of(["META", "RULES"])).await;
            }
        }
    }
    machine.come_up();
}

/// Starts a core from the state that its disk had half a minute ago.
pub(super) async fn roll_back(world: &World, core: &CoreNode) {
    let snapshot = core.take_snapshot();
    world.cores.settle().await;
    sleep(Duration::from_secs(30)).await;
    world.registry_versions.borrow_mut().remove(&snapshot.core);
    world.cores.revert(core, &snapshot);
}

/// Waits until the others replace a core. If they are not set to do that by themselves, an operator
/// removes it.
async fn replace(world: &World, core: &CoreNode) {
    core.setup.config.lock().is_in_use = false;
    let is_member = |status: StatusResponse| {
        status.cores.iter().any(|known| {
            known.name == core.machine.name && known.phase() != CorePhase::BeingReplaced
        })
    };
    while world.cores.status().await.is_none_or(is_member) {
        sleep(Duration::from_secs(1)).await;
        if world.plan.replace_after_s == 0 {
            let name = core.machine.name.clone();
            world.cores.call(|core| async move { core.control.cores.remove(&name).await }).await;
        }
    }
}
