//! This core as a node of Raft groups: its id, the cluster's membership, and the other cores.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use tokio::sync::{Notify, watch};
use tokio::time::{Instant, sleep};
use tributary_access::Access;
use tributary_metadata::{ClusterMetadata, Membership, RaftGroupId, RuleStates, Topology};
use tributary_proto::link::{Request, SlowCause};
use tributary_proto::{ShardId, Timeline};
use tributary_runtime::{Clock, ClusterClock};

use crate::error::ReplicationError;
use crate::node::core_links::CoreLinks;
use crate::node::deletion_clock::{DeletionClock, DeletionTime};
use crate::node::isolation::Isolation;
use crate::node::node_file::NodeFile;
use crate::node::options::CoreOptions;
use crate::node::peer::{Peer, Traffic};
use crate::node::peer_report::PeerReport;
use crate::node::progress::Progress;
use crate::node::slowness::Slowness;

const RETRY_BACKOFF: Duration = Duration::from_secs(1);
/// About how many times a heartbeat and its response wait for a processor. The election timeout
/// allows for that many waits.
const WAITS_PER_HEARTBEAT: u32 = 10;
/// How long the longest wait for a processor is remembered. The load comes in bursts, once in each
/// window.
const LAG_MEMORY: Duration = Duration::from_secs(20);
/// The longest wait for a processor that counts as load. A longer one means that the process was
/// paused.
const MAX_LAG: Duration = Duration::from_secs(2);

pub struct RaftNode {
    /// The node's id, which it keeps as long as its data.
    pub(crate) id: u64,
    /// The tenant registry as the local replica of the cluster metadata has it.
    pub(crate) access: Arc<Access>,
    pub(crate) options: CoreOptions,
    /// The file `NODE`. It is `None` for a store that belongs to no cluster, as in benchmarks.
    pub(crate) file: Option<Arc<NodeFile>>,
    /// The settings for links to other cores. It is `None` if no other node can reach this one.
    pub(crate) links: Option<CoreLinks>,
    pub(crate) clock: Arc<ClusterClock>,
    pub(crate) deletion_clock: DeletionClock,
    pub(crate) progress: Progress,
    pub(crate) slowness: Mutex<Slowness>,
    isolation: Mutex<Isolation>,
    /// The membership that is in use, and the cores to which it assigns each Raft group.
    pub(crate) topology: watch::Sender<Arc<Topology>>,
    /// The newest membership that the core has seen. It is used once it is saved.
    newest_membership: watch::Sender<Arc<Membership>>,
    /// The cluster metadata as the local replica has applied it. It is empty until a new core has
    /// its copy.
    pub(crate) state: watch::Sender<Arc<ClusterMetadata>>,
    pub(crate) rule_states: watch::Sender<Arc<RuleStates>>,
    /// Signals that a new generation of the cluster was written to the data folder after a loss of
    /// the quorum, so that the core has to restart.
    pub(crate) new_cluster: Notify,
    peers: Mutex<BTreeMap<u64, Arc<Peer>>>,
    /// The longest time that a task has lately waited for a processor, and when that was.
    lag: Mutex<(Duration, Instant)>,
    is_low_on_space: AtomicBool,
    is_stopping: AtomicBool,
}

impl RaftNode {
    pub(crate) fn new(
        id: u64,
        options: CoreOptions,
        membership: Membership,
        file: Option<Arc<NodeFile>>,
        links: Option<CoreLinks>,
        clock: Arc<ClusterClock>,
    ) -> Arc<Self> {
        let membership = Arc::new(membership);
        let node = RaftNode {
            id,
            access: options.access.clone(),
            options,
            file,
            links,
            clock,
            deletion_clock: DeletionClock::default(),
            progress: Progress::default(),
            slowness: Mutex::default(),
            isolation: Mutex::default(),
            topology: watch::Sender::new(Arc::new(Topology::new(membership.clone()))),
            newest_membership: watch::Sender::new(membership.clone()),
            state: watch::Sender::default(),
            rule_states: watch::Sender::default(),
            new_cluster: Notify::new(),
            peers: Mutex::default(),
            lag: Mutex::new((Duration::ZERO, Instant::now())),
            is_low_on_space: AtomicBool::new(false),
            is_stopping: AtomicBool::new(false),
        };
        node.update_peers(&membership);
        Arc::new(node)
    }

    pub(crate) fn state(&self) -> Arc<ClusterMetadata> {
        self.state.borrow().clone()
    }

    pub(crate) fn rule_states(&self) -> Arc<RuleStates> {
        self.rule_states.borrow().clone()
    }

    pub(crate) fn membership(&self) -> Arc<Membership> {
        self.topology.borrow().membership.clone()
    }

    pub(crate) fn topology(&self) -> Arc<Topology> {
        self.topology.borrow().clone()
    }

    /// Waits until the membership meets a condition.
    pub(crate) async fn await_membership(&self, is_met: impl Fn(&Membership) -> bool) {
        // The sender is in `self`, so the wait cannot fail.
        let _ = self.topology.subscribe().wait_for(|topology| is_met(&topology.membership)).await;
    }

    /// Whether this is the only core of its cluster.
    pub(crate) fn is_alone(&self) -> bool {
        self.membership().cores.keys().eq([&self.id])
    }

    /// The number of a shard's entries that are in the backup. It is `None` if the cluster has no
    /// backup.
    pub(crate) fn backed_up(&self, shard: ShardId, timeline: Timeline) -> Option<u64> {
        let has_backup =
            !self.options.backup_url.is_empty() || self.membership().backup_url().is_some();
        has_backup.then(|| {
            self.state().backup.for_shard(shard.0, timeline).map_or(0, |backup| backup.entries)
        })
    }

    /// How long another core may be silent before it counts as down. An overloaded core allows
    /// more: it may be late itself, and elections would add to its load.
    pub(crate) fn election_timeout(&self) -> Duration {
        let (lag, _) = *self.lag.lock();
        self.membership().settings.election_timeout().max(WAITS_PER_HEARTBEAT * lag)
    }

    /// Records that a task woke `lag` too late because it had to wait for a CPU. The longest recent
    /// lag lengthens the election timeout.
    pub(crate) fn note_lag(&self, lag: Duration) {
        let (longest, at) = &mut *self.lag.lock();
        if lag < MAX_LAG && (lag > *longest || at.elapsed() > LAG_MEMORY) {
            *longest = lag;
            *at = Instant::now();
        }
    }

    /// Records whether the disk is nearly full. A shard takes no batches while most of its disks
    /// are.
    pub(crate) fn set_low_on_space(&self, is_low: bool) {
        self.is_low_on_space.store(is_low, Ordering::Relaxed);
    }

    pub(crate) fn is_low_on_space(&self, core: u64) -> bool {
        if core == self.id {
            return self.is_low_on_space.load(Ordering::Relaxed);
        }
        self.peer_report(core).is_some_and(|report| report.is_low_on_space)
    }

    pub(crate) fn begin_to_stop(&self) {
        self.is_stopping.store(true, Ordering::Relaxed);
    }

    pub(crate) fn is_stopping(&self) -> bool {
        self.is_stopping.load(Ordering::Relaxed)
    }

    /// Makes the core adopt a membership soon, if it is a newer one of this cluster.
    pub(crate) fn offer_membership(&self, membership: &Membership) {
        self.newest_membership.send_if_modified(|known| {
            let is_newer =
                membership.cluster == known.cluster && membership.version > known.version;
            if is_newer {
                *known = Arc::new(membership.clone());
            }
            is_newer
        });
    }

    /// Saves each new membership, and puts it to use.
    pub(crate) async fn follow_memberships(&self) {
        let mut newest = self.newest_membership.subscribe();
        loop {
            let membership = newest.borrow_and_update().clone();
            if let Some(file) = &self.file
                && membership.version > self.membership().version
            {
                if file.save_membership(&membership).await.is_err() {
                    sleep(RETRY_BACKOFF).await;
                    continue;
                }
                self.update_peers(&membership);
                self.topology.send_replace(Arc::new(Topology::new(membership)));
            }
            newest.changed().await.expect("the sender is in `self`");
        }
    }

    fn update_peers(&self, membership: &Membership) {
        let Some(links) = &self.links else { return };
        let before = self.membership();
        let mut peers = self.peers.lock();
        peers.retain(|id, _| membership.cores.contains_key(id));
        for (id, core) in membership.cores.iter().filter(|(id, _)| **id != self.id) {
            let peer =
                peers.entry(*id).or_insert_with(|| Peer::new(*id, &core.address, links.clone()));
            if before.cores.get(id).is_some_and(|known| known.address != core.address) {
                peer.set_address(&core.address);
            }
        }
    }
}

/// Methods that concern the other cores.
impl RaftNode {
    pub(crate) fn peers(&self) -> Vec<Arc<Peer>> {
        self.peers.lock().values().cloned().collect()
    }

    pub(crate) fn peer(&self, core: u64) -> Result<Arc<Peer>, ReplicationError> {
        let peer = self.peers.lock().get(&core).cloned();
        peer.ok_or(ReplicationError::UnknownCore(core))
    }

    pub(crate) async fn ask<R: Request>(
        &self,
        core: u64,
        traffic: Traffic,
        request: R,
        bulk: Bytes,
    ) -> Result<R::Response, ReplicationError> {
        Ok(self.peer(core)?.ask(traffic, request, bulk).await?)
    }

    /// Returns another core's latest report, if it has responded within the election timeout.
    pub(crate) fn peer_report(&self, core: u64) -> Option<PeerReport> {
        let report = self.peer(core).ok()?.report()?;
        (report.at.elapsed() < self.election_timeout()).then_some(report)
    }

    /// Whether a core is this one, or answers heartbeats.
    pub(crate) fn is_up(&self, core: u64) -> bool {
        core == self.id || self.peer_report(core).is_some()
    }

    /// Tries another address for a core that does not respond at the known one.
    pub(crate) fn suggest_address(&self, core: u64, address: &str) {
        if let Ok(peer) = self.peer(core)
            && !self.is_up(core)
        {
            peer.set_address(address);
        }
    }

    /// The latest reports of the other cores that answer.
    pub(crate) fn reports(&self) -> Vec<PeerReport> {
        self.peers().iter().filter_map(|peer| self.peer_report(peer.id)).collect()
    }

    /// The number of cores that make a quorum of the whole cluster. A core that is being replaced
    /// does not count.
    pub(crate) fn quorum(&self) -> usize {
        let membership = self.membership();
        membership.cores.keys().filter(|core| !membership.is_lost(**core)).count() / 2 + 1
    }

    /// Whether at least half of the cores that are not leaving, counting this one, have responded
    /// within two election timeouts.
    pub(crate) fn reaches_half_of_cores(&self) -> bool {
        let membership = self.membership();
        let limit = 2 * self.election_timeout();
        let is_heard = |core| self.peer(core).ok().is_none_or(|peer| peer.silence() <= limit);
        let heard = membership.staying().filter(|(core, _)| is_heard(*core));
        2 * heard.count() >= membership.staying().count()
    }

    /// Whether this core's network is unreliable: its links to most cores are unreliable, or it
    /// keeps losing contact with most cores. No relay helps then, and the core would keep winning
    /// and losing its leaderships.
    pub(crate) fn has_unreliable_network(&self) -> bool {
        self.holds_for_most_cores(Peer::has_unreliable_link) || self.isolation.lock().is_recurring()
    }

    /// Records whether this core lacks good links to most others. It has to be called after each
    /// update of a direct link's health.
    pub(crate) fn observe_isolation(&self) {
        let is_isolated = self.holds_for_most_cores(|peer| !peer.has_good_link());
        self.isolation.lock().observe(Instant::now(), is_isolated);
    }

    /// Whether `holds` is true for more than half of the cores that are not leaving. This core
    /// counts as one for which it is false.
    fn holds_for_most_cores(&self, holds: impl Fn(&Peer) -> bool) -> bool {
        let membership = self.membership();
        let is_met = |core| self.peer(core).is_ok_and(|peer| holds(&peer));
        let meeting = membership.staying().filter(|(core, _)| is_met(*core));
        2 * meeting.count() > membership.staying().count()
    }

    /// Whether a core should have no work that another one can do: it has last said that it is
    /// slow, or that it does not reach the others reliably.
    pub(crate) fn is_avoided(&self, core: u64) -> bool {
        if core == self.id {
            let is_slow = self.slowness.lock().cause() != SlowCause::None;
            return is_slow || self.has_unreliable_network();
        }
        let report = self.peer(core).ok().and_then(|peer| peer.report());
        report.is_some_and(|report| report.slow_cause != SlowCause::None || report.is_cut_off)
    }

    /// The cores that should vote in a Raft group, in the order in which they should lead.
    pub(crate) fn preferred_leaders(&self, group: RaftGroupId) -> Vec<u64> {
        let mut voters = self.topology().voters[&group].clone();
        // A core of release 0.1.0 would hand the leadership back at once.
        if self.reports().iter().all(|report| report.latencies.is_some()) {
            voters.sort_by_cached_key(|core| self.is_avoided(*core));
        }
        voters
    }

    /// The time against which retention is applied, so that a jump of the clocks deletes nothing.
    /// It is `None` while the cores' clocks do not agree.
    pub(crate) fn deletion_time(&self) -> Option<DeletionTime> {
        if !self.agree_on_time() {
            return None;
        }
        let now = self.clock.now();
        // This comes first, since the time that has passed counts only until another clock is
        // adopted.
        self.deletion_clock.advance(now);
        for vouched in self.reports().iter().filter_map(|report| report.deletion_time) {
            self.deletion_clock.trust(vouched.min(now));
        }
        self.deletion_clock.advance(now)
    }

    /// Logs and counts a protocol violation by `core` that the caller has found, in a part of a
    /// response that the link cannot check itself.
    pub(crate) fn report_protocol_error(&self, core: u64, what: &str) {
        if let Some(links) = &self.links {
            links.protocol_errors.report(&self.membership().name(core), what);
        }
    }
}
