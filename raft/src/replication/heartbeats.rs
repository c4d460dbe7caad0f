//! Coalesced heartbeats: one request between two cores stands for all Raft groups, so an idle shard
//! costs no messages.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use tokio::time::{Instant, sleep, timeout};
use tracing::{info, warn};
use tributary_access::stored::Stored;
use tributary_link::LinkError;
use tributary_proto::link::{Heartbeat, HeartbeatResponse, LedGroup};

use crate::error::ReplicationError;
use crate::node::peer::{Peer, Traffic};
use crate::replication::raft_groups::RaftGroups;

/// The delay between a response and the next heartbeat. The shorter one applies if this core has
/// won an election meanwhile.
const HEARTBEAT_INTERVAL: Duration = Duration::from_millis(200);
const MIN_HEARTBEAT_INTERVAL: Duration = Duration::from_millis(20);
/// How long a core may be silent before that is logged.
const LOG_AFTER: Duration = Duration::from_secs(3);

impl RaftGroups {
    /// Sends heartbeats to each core for as long as the membership lists it.
    pub(super) async fn send_heartbeats(&self) {
        let mut topologies = self.node.topology.subscribe();
        let mut known = BTreeSet::new();
        let mut senders = FuturesUnordered::new();
        loop {
            let new = self.node.peers().into_iter().filter(|peer| known.insert(peer.id));
            senders.extend(new.map(|peer| self.send_heartbeats_to(peer)));
            tokio::select! {
                _ = topologies.changed() => {}
                Some(()) = senders.next() => {}
            }
        }
    }

    async fn send_heartbeats_to(&self, peer: Arc<Peer>) {
        let core = self.node.membership().name(peer.id);
        let mut elected = self.elected.subscribe();
        let mut is_logged = false;
        while self.node.peer(peer.id).is_ok() {
            match self.send_heartbeat(&peer).await {
                Err(reason) if !is_logged && peer.silence() > LOG_AFTER => {
                    warn!(core, %reason, "another core does not answer");
                    is_logged = true;
                }
                Ok(()) if is_logged => {
                    info!(core, "the other core answers again");
                    is_logged = false;
                }
                Ok(()) | Err(_) => {}
            }
            let began = Instant::now();
            sleep(MIN_HEARTBEAT_INTERVAL).await;
            let _ = timeout(HEARTBEAT_INTERVAL - MIN_HEARTBEAT_INTERVAL, elected.changed()).await;
            self.node.note_lag(began.elapsed().saturating_sub(HEARTBEAT_INTERVAL));
        }
    }

    async fn send_heartbeat(&self, peer: &Peer) -> Result<(), LinkError> {
        let membership = self.node.membership();
        let led: Vec<_> =
            self.all().filter_map(|group| Some((group, group.leadership_for(peer.id)?))).collect();
        let heartbeat = Heartbeat {
            cluster: membership.cluster.clone(),
            node: self.node.id,
            address: self.node.options.address.clone(),
            membership_version: membership.version,
            leaderships: led.iter().map(|(_, lead)| *lead).collect(),
        };
        let answer = peer.ask(Traffic::Control, heartbeat, Bytes::new()).await?;
        peer.note_answer(&answer);
        if let Some(newer) = Stored::decode(&answer.membership) {
            self.node.offer_membership(&newer);
        }
        for ((group, lead), state) in led.into_iter().zip(Vec::from_iter(answer.followers())) {
            group.note_follower(peer.id, &lead, state).await;
        }
        Ok(())
    }

    pub(crate) fn answer_heartbeat(
        &self,
        heartbeat: &Heartbeat,
    ) -> Result<HeartbeatResponse, ReplicationError> {
        let node = &self.node;
        let membership = self.node.membership();
        if heartbeat.cluster != membership.cluster {
            return Err(ReplicationError::OtherCluster(membership.cluster.clone()));
        }
        node.suggest_address(heartbeat.node, &heartbeat.address);
        let follow = |lead: &LedGroup| {
            Ok(self.by_number(lead.raft_group)?.answer_leadership(heartbeat.node, lead).into())
        };
        let is_newer = membership.version > heartbeat.membership_version;
        Ok(HeartbeatResponse {
            followers: heartbeat
                .leaderships
                .iter()
                .map(follow)
                .collect::<Result<Vec<i32>, ReplicationError>>()?,
            membership: if is_newer { membership.encode() } else { Bytes::new() },
            now_ms: node.clock.now_ms(),
            is_low_on_space: node.is_low_on_space(node.id),
            is_stopping: node.is_stopping(),
        })
    }
}
