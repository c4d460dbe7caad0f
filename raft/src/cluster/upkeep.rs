//! What a core does for its cluster without being asked.

use std::time::Duration;

use tokio::time::sleep;
use tracing::{debug, warn};
use tributary_access::stored::Stored;
use tributary_metadata::MetadataCommand;

use crate::cluster::handle::Cluster;
use crate::cluster::linked_core::check_membership;
use crate::cluster::membership_error::MembershipError;

const LOOK_EVERY: Duration = Duration::from_secs(2);

impl Cluster {
    /// Keeps the core's entry in the membership up to date, replaces dead cores, expires edges, and counts the groups of tenants.
    /// Returns when this core has to end.
    pub async fn keep_up(&self) -> MembershipError {
        let node = &self.node;
        let work = Box::pin(async {
            loop {
                self.announce().await;
                self.look_for_moved_cores().await;
                self.replace_dead_core().await;
                self.expire_edges().await;
                self.relay().expire();
                sleep(LOOK_EVERY).await;
            }
        });
        tokio::select! {
            never = work => never,
            never = Box::pin(self.limit_groups()) => never,
            () = node.await_membership(|membership| check_membership(node.id, &node.options, membership).is_err()) => {
                check_membership(node.id, &node.options, &node.membership()).expect_err("a removed core never becomes a member again")
            }
        }
    }

    /// Tells the cluster of a new address, zone or build.
    async fn announce(&self) {
        let (id, member) = (self.node.id, self.node.options.member());
        if self.node.membership().cores.get(&id).is_some_and(|known| *known != member)
            && let Err(error) =
                self.groups.change_state(&MetadataCommand::PutCore { id, member }).await
        {
            debug!(%error, "the core's membership entry cannot be changed yet");
        }
    }

    /// Asks the configured addresses while cores are missing. If all cores have moved at once, no other address is right.
    async fn look_for_moved_cores(&self) {
        let (node, membership) = (&self.node, self.node.membership());
        let Some(links) =
            node.links.as_ref().filter(|_| membership.staying().any(|(id, _)| !node.is_up(id)))
        else {
            return;
        };
        for address in &node.options.peers {
            let is_known = membership
                .cores
                .iter()
                .any(|(id, core)| core.address == *address && node.is_up(*id));
            if !is_known && let Ok(core) = links.identify(address).await {
                node.suggest_address(core.node, address);
                if let Some(theirs) = Stored::decode(&core.membership) {
                    node.offer_membership(&theirs);
                }
            }
        }
    }

    async fn expire_edges(&self) {
        let now_ms = self.now_ms();
        if self.groups.leads_metadata()
            && self.node.state().edges.values().any(|edge| edge.has_expired(now_ms))
            && let Err(error) =
                self.groups.change_state(&MetadataCommand::ExpireEdges { now_ms }).await
        {
            debug!(%error, "the edges that have signed off cannot be expired yet");
        }
    }

    /// Declares a core lost that has been silent for `cluster.replace_after`. Only the leader of the cluster metadata does so.
    async fn replace_dead_core(&self) {
        let membership = self.node.membership();
        let Some(after) =
            membership.settings.replace_after().filter(|_| self.groups.leads_metadata())
        else {
            return;
        };
        for peer in self.node.peers() {
            let id = peer.id;
            if peer.silence() >= after
                && self.node.state().may_replace(id, |other| self.node.is_up(other)).is_ok()
                && self.check_removable(id).await.is_ok()
                && self.groups.change_state(&MetadataCommand::ReplaceCore { id }).await.is_ok()
            {
                warn!(
                    core = membership.name(id),
                    "a core has been unreachable for {} s, and the others take over its shards",
                    after.as_secs()
                );
            }
        }
    }
}
