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

/// Rotates the CA again if the lost cores had the only copies of a new CA. The edges that know that
/// CA cannot renew their certificates until the operator does so, as the cores ask.
pub(super) async fn replace_if_lost(world: &World) {
    world
        .cores
        .retry(|core| async move {
            let ca = &core.control.ca;
            let wanted = core.cluster.latest_metadata().await?.membership.trusted_cas;
            let own = ca.identity()?.trusted_cas();
            if wanted.is_some_and(|wanted| !own.follows(wanted)) {
                ca.rotate().await?;
            }
            anyhow::Ok(())
        })
        .await;
}
