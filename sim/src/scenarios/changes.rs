//! The changes of a cluster. One begins before each round of `crash_and_heal`, so that crashes and network partitions hit it halfway.

use std::time::Duration;

use madsim::rand::seq::{IteratorRandom, SliceRandom};
use madsim::rand::{Rng, thread_rng};
use tokio::time::sleep;

use crate::cluster::{CoreNode, core_address};
use crate::invariants::{Violation, is_settled, settles};
use crate::trace::Trace;

/// The number of machines, of which three or five are in use at first.
pub(super) const MACHINES: u8 = 6;
const LOG: &str = "log";

#[derive(Clone, Copy, Debug)]
enum Change {
    Join,
    Drain,
    NewAddress,
    /// The machine is gone for good, and the others replace it by themselves.
    Vanish,
    LoseDisk,
    LoseLastWrites,
    FlipBits,
}

/// Makes a change, and returns whether the cluster allowed it.
pub(super) async fn change(cores: &[CoreNode], trace: &Trace) -> Result<bool, Violation> {
    use Change::*;
    let change =
        *[Join, Join, Drain, Drain, NewAddress, Vanish, LoseDisk, LoseLastWrites, FlipBits]
            .choose(&mut thread_rng())
            .expect("some");
    // Three replicas survive one loss at a time, and the first cores need their first addresses.
    let is_loss = !matches!(change, Join | Drain | NewAddress);
    settles(cores, |status| !is_loss || is_settled(cores, status)).await?;
    let in_use = cores.iter().filter(|core| core.state().is_in_use).count();
    let fits = |core: &&CoreNode| match change {
        Join => !core.state().is_in_use,
        Drain | Vanish => core.life().is_some() && in_use > 3,
        _ => core.life().is_some(),
    };
    let Some(core) = cores.iter().filter(fits).choose(&mut thread_rng()) else { return Ok(false) };
    trace.event(format_args!("{}: {change:?}", core.name));
    if let (Drain, Some(life)) = (change, core.life()) {
        let name = core.name.clone();
        let drained = core.machine.run(async move { life.cluster.drain(&name, false).await });
        return Ok(matches!(drained.await, Some(Ok(_))));
    }
    core.machine.lose_power();
    core.unplug();
    let disk = &core.machine.disk;
    match change {
        Join | LoseDisk => core.install_anew().await,
        NewAddress => core.state().has_moved ^= true,
        Drain | Vanish => {}
        LoseLastWrites => {
            // No algorithm keeps an entry that only this disk and one other had.
            sleep(Duration::from_secs(6)).await;
            settles(cores, |status| {
                let mut groups = status.raft_groups();
                groups.all(|group| {
                    !group.leader.is_empty()
                        && group.replicas.iter().all(|replica| replica.is_current)
                })
            })
            .await?;
            disk.lose_last_writes(LOG).await;
        }
        FlipBits => {
            for _ in 0..thread_rng().gen_range(1..10) {
                disk.harm(LOG).await;
            }
            if thread_rng().gen_bool(0.3) {
                disk.harm_file("META").await;
            }
        }
    }
    core.state().is_in_use = !matches!(change, Vanish);
    update_configurations(cores);
    core.machine.come_up();
    if let Vanish = change {
        // A drain that came first could leave too few cores for the replacement.
        settles(cores, |status| {
            status.cores.iter().all(|known| known.name != core.name || !known.leaving.is_empty())
        })
        .await?;
    }
    Ok(true)
}

/// Lists the present addresses in the configuration of all cores, as an operator would.
fn update_configurations(cores: &[CoreNode]) {
    let in_use = (1..).zip(cores).filter(|(_, core)| core.state().is_in_use);
    let addresses: Vec<_> = in_use
        .map(|(number, core)| core_address(number, core.state().has_moved).to_string())
        .collect();
    cores.iter().for_each(|core| core.state().peers.clone_from(&addresses));
}

/// Starts the cores again that have ended because they were replaced, as the binary does by itself.
pub(super) async fn restart_replaced_cores(cores: &[CoreNode], trace: &Trace) {
    loop {
        sleep(Duration::from_millis(500)).await;
        for core in cores.iter().filter(|core| core.state().needs_restart) {
            trace.event(format_args!("{}: was replaced, and starts again", core.name));
            core.machine.lose_power();
            core.unplug();
            core.machine.come_up();
        }
    }
}
