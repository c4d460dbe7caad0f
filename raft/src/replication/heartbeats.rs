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
use tributary_metadata::Membership;
use tributary_proto::link::{Heartbeat, HeartbeatResponse, Identify};
use tributary_runtime::Clock;
use tributary_time::Timestamp;

use crate::error::ReplicationError;
use crate::node::peer::{Peer, Traffic};
use crate::replication::raft_groups::RaftGroups;

/// The delay between a response and the next heartbeat.
pub(super) const HEARTBEAT_INTERVAL: Duration = Duration::from_millis(200);
/// The delay between a response and the next heartbeat if this core has won an election meanwhile.
const MIN_HEARTBEAT_INTERVAL: Duration = Duration::from_millis(20);
/// How long a core may be silent before that is logged.
const LOG_AFTER: Duration = Duration::from_secs(3);

impl RaftGroups {
    /// Sends heartbeats to each core for as long as the membership lists it.
    pub(super) async fn send_heartbeats(&self) {
        self.node.progress.asking_since.get_or_init(Instant::now);
        let mut topologies = self.node.topology.subscribe();
        let mut known = BTreeSet::new();
        let mut senders = FuturesUnordered::new();
        loop {
            let new = self.node.peers().into_iter().filter(|peer| known.insert(peer.id));
            senders.extend(new.map(|peer| self.keep_in_touch(peer)));
            tokio::select! {
                _ = topologies.changed() => {}
                Some(()) = senders.next() => {}
            }
        }
    }

    async fn keep_in_touch(&self, peer: Arc<Peer>) {
        let choose_routes = async {
            loop {
                sleep(HEARTBEAT_INTERVAL).await;
                peer.choose_route(self.node.election_timeout(), &self.node.peers());
                self.node.observe_isolation();
            }
        };
        // While the heartbeats are relayed, only these requests show when the link works again.
        let probe_direct_link = async {
            loop {
                sleep(HEARTBEAT_INTERVAL).await;
                if peer.relay().is_some() {
                    let _ = peer.ask_directly(Traffic::Control, Identify {}, Bytes::new()).await;
                }
            }
        };
        tokio::select! {
            biased;
            () = self.send_heartbeats_to(&peer) => {}
            () = choose_routes => {}
            () = probe_direct_link => {}
        }
    }

    async fn send_heartbeats_to(&self, peer: &Peer) {
        let core = self.node.membership().name(peer.id);
        let mut elected = self.elected.subscribe();
        let mut is_logged = false;
        let mut had_faulty_link = false;
        while self.node.peer(peer.id).is_ok() {
            let has_faulty_link = peer.has_faulty_link();
            match (had_faulty_link, has_faulty_link) {
                (false, true) => warn!(core, "the link to another core is broken or loses packets"),
                (true, false) => info!(core, "the link to the other core is no longer avoided"),
                _ => {}
            }
            had_faulty_link = has_faulty_link;
            match self.send_heartbeat(peer).await {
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
        let is_reverted = peer.report().is_some_and(|report| report.is_reverted);
        let heartbeat = Heartbeat {
            cluster: membership.cluster.clone(),
            node: self.node.id,
            address: self.node.options.address.clone(),
            membership_version: membership.version,
            leaderships: led.iter().map(|(_, lead)| *lead).collect(),
            seen_mark: self.node.progress.seen_mark(peer.id),
            membership: if is_reverted { membership.encode() } else { Bytes::new() },
        };
        let asked_at = Instant::now();
        let answer = peer.ask(Traffic::Control, heartbeat, Bytes::new()).await?;
        let newer = Membership::decode(&answer.membership);
        let version = newer.as_ref().map_or(membership.version, |newer| newer.version);
        self.node.check_own_mark(peer.id, answer.seen_mark, version);
        self.node.progress.note_mark(peer.id, answer.mark);
        peer.note_answer(&answer, asked_at, self.node.id);
        self.node.agree_on_time();
        if let Some(newer) = newer {
            self.node.offer_membership(&newer);
        }
        let states: Vec<_> = answer.followers().collect();
        for ((group, lead), state) in led.into_iter().zip(states) {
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
        node.check_own_mark(heartbeat.node, heartbeat.seen_mark, heartbeat.membership_version);
        if let Some(theirs) = Membership::decode(&heartbeat.membership) {
            node.offer_membership(&theirs);
        }
        let is_newer = membership.version > heartbeat.membership_version;
        let good_link =
            |peer: Arc<Peer>| Some((peer.id, peer.good_round_trip()?.as_micros() as u64));
        let latencies = Some(node.slowness.lock().latencies());
        let slow_cause = node.slowness.lock().cause().into();
        Ok(HeartbeatResponse {
            followers: heartbeat
                .leaderships
                .iter()
                .map(|lead| {
                    let group = self.by_number(lead.raft_group)?;
                    Ok(group.answer_leadership(heartbeat.node, lead).into())
                })
                .collect::<Result<Vec<i32>, ReplicationError>>()?,
            membership: if is_newer { membership.encode() } else { Bytes::new() },
            now_ms: node.clock.own().as_ms(),
            is_low_on_space: node.is_low_on_space(node.id),
            is_stopping: node.is_stopping(),
            cluster_ms: node.clock.is_set().then(|| node.clock.now().as_ms()),
            deletion_ms: node.deletion_clock.trusted().map(Timestamp::as_ms),
            latencies,
            slow_cause,
            is_cut_off: !node.reaches_half_of_cores() || node.has_unreliable_network(),
            good_links: node.peers().into_iter().filter_map(good_link).collect(),
            mark: node.progress.mark(),
            seen_mark: node.progress.seen_mark(heartbeat.node),
            is_reverted: node.progress.is_reverted(),
        })
    }
}
