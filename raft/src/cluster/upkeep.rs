//! Keeps a running core's place in the membership.

use std::time::Duration;

use tokio::time::sleep;
use tracing::debug;
use tributary_access::stored::Stored;
use tributary_metadata::{Membership, MetadataCommand};

use crate::cluster::handle::Cluster;
use crate::cluster::linked_core::check_membership;
use crate::cluster::membership_error::MembershipError;
use crate::node::raft_node::RaftNode;

const CHECK_EVERY: Duration = Duration::from_secs(2);

/// Keeps the core's entry in the membership up to date, and finds cores that have moved. Returns
/// when this core is no member any more, or has to start again.
pub async fn maintain_membership(cluster: &Cluster) -> MembershipError {
    let node = &cluster.node;
    let work = Box::pin(async {
        loop {
            announce(cluster).await;
            look_for_moved_cores(node).await;
            sleep(CHECK_EVERY).await;
        }
    });
    let check = |membership: &Membership| check_membership(node.id, &node.options, membership);
    tokio::select! {
        never = work => never,
        () = node.new_cluster.notified() => MembershipError::NewCluster,
        () = node.await_membership(|membership| check(membership).is_err()) => {
            check(&node.membership()).expect_err("a removed core never becomes a member again")
        }
    }
}

/// Tells the cluster of a new address, zone or build.
async fn announce(cluster: &Cluster) {
    let id = cluster.id();
    let member = cluster.node.options.member();
    if cluster.membership().cores.get(&id).is_some_and(|known| *known != member)
        && let Err(error) = cluster.change(MetadataCommand::PutCore { id, member }).await
    {
        debug!(%error, "the core's membership entry cannot be changed yet");
    }
}

/// Looks for cores at the configured addresses while some do not respond. If all cores have moved
/// at once, no address in the membership is right.
async fn look_for_moved_cores(node: &RaftNode) {
    let membership = node.membership();
    let Some(links) = &node.links else { return };
    if membership.staying().all(|(id, _)| node.is_up(id)) {
        return;
    }
    for address in &node.options.peers {
        let is_known =
            membership.cores.iter().any(|(id, core)| core.address == *address && node.is_up(*id));
        if !is_known && let Ok(core) = links.identify(address).await {
            node.suggest_address(core.node, address);
            if let Some(theirs) = Stored::decode(&core.membership) {
                node.offer_membership(&theirs);
            }
        }
    }
}
