//! An operator who rotates the CA, and withdraws the previous one as soon as the cluster allows it.
//! A node that is locked out by this keeps the cluster from healing.

use super::world::World;
use crate::random::one_in;

pub(super) async fn advance(world: &World) {
    world.cores.call(|core| async move { core.control.ca.withdraw(false).await.is_ok() }).await;
    if one_in(2) {
        world.cores.call(|core| async move { core.control.ca.rotate().await.is_ok() }).await;
    }
}
