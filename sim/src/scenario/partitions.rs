//! Network partitions of several shapes.

use tokio::time::sleep;

use super::world::World;
use crate::random::{between, fault_time, one_in, one_of};

/// Blocks or allows UDP for a random edge. The edge has to go on over TCP, so this fault need not
/// end.
pub(super) async fn block_udp(world: &World) {
    let edge = &one_of(&world.clients.edges).machine;
    let is_blocked = !one_in(3);
    let verb = if is_blocked { "blocks" } else { "allows" };
    world.trace.fault(format_args!("the firewall of {} {verb} UDP", edge.name));
    world.cores.surroundings.network.set_udp_blocked(edge.ip, is_blocked);
    sleep(fault_time()).await;
}

pub(super) async fn partition(world: &World) {
    let cores = world.cores.in_use().map(|core| (&core.machine.name, core.machine.ip));
    let nodes: Vec<_> = cores
        .chain(world.clients.edges.iter().map(|edge| (&edge.machine.name, edge.machine.ip)))
        .collect();
    let first = one_of(&nodes);
    let shape = between(0..4);
    let (side, mut others): (Vec<_>, Vec<_>) =
        nodes.iter().copied().partition(|node| node == first || shape == 0 && one_in(3));
    // The remaining nodes then reach both sides.
    others.retain(|_| shape != 1 || one_in(2));
    let (sends, receives, verb) = match shape {
        2 => one_of([(false, true, "cannot send to"), (true, false, "cannot receive from")]),
        _ => (false, false, "is partitioned from"),
    };
    let blocked = &world.cores.surroundings.network.blocked;
    let time = fault_time();
    for (_, own) in &side {
        for (_, other) in &others {
            if !sends {
                blocked.lock().push((*own, *other));
            }
            if !receives {
                blocked.lock().push((*other, *own));
            }
        }
    }
    let [side, others] =
        [side, others].map(|nodes| nodes.into_iter().map(|(name, _)| name).collect::<Vec<_>>());
    world.trace.fault(format_args!("{side:?} {verb} {others:?} for {time:?}"));
    sleep(time).await;
    blocked.lock().clear();
}
