//! One start of openraft on a local replica.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use openraft::async_runtime::WatchReceiver;
use openraft::errors::{ClientWriteError, RaftError};
use openraft::metrics::RaftServerMetrics;
use openraft::network::NetSnapshot;
use openraft::raft::{ClientWriteResponse, TransferLeaderRequest};
use openraft::type_config::alias::WatchReceiverOf;
use openraft::{Config, RaftNetworkFactory, ServerState, SnapshotPolicy, StepDownPolicy};
use tokio::sync::watch;
use tokio::time::timeout;
use tracing::error;
use tributary_proto::Timeline;
use tributary_runtime::Shutdown;
use tributary_store::{LogPosition, ReplicaState};
use tributary_time::Millis;
use tributary_wal::streams::StreamError;

use crate::adapter::activity::Activity;
use crate::adapter::local_replica::LocalReplica;
use crate::adapter::log::RaftLog;
use crate::adapter::machine::{Machine, Raft};
use crate::adapter::supervised_runtime::{HasFailed, OWNER};
use crate::adapter::types::{Proposal, StoredMembers, TypeConfig, Vote};
use crate::error::ReplicationError;
use crate::node::raft_node::RaftNode;

/// How long an entry waits for the leader's lease. Then it is rejected, and proposed again.
const LEASE_TIMEOUT: Duration = Duration::from_secs(1);

/// A running openraft node for one local replica. A restart of openraft makes a new instance.
pub(crate) struct Instance {
    pub(crate) raft: Raft,
    pub(crate) log: RaftLog,
    pub(crate) replica: LocalReplica,
    pub(crate) timeline: Timeline,
    /// The vote, the role and the members. The channel closes when openraft ends, as it does after
    /// any error of its storage.
    pub(crate) server: WatchReceiverOf<TypeConfig, RaftServerMetrics<TypeConfig>>,
    stop_machine: watch::Sender<bool>,
    has_failed: HasFailed,
}

impl Instance {
    /// Starts openraft. The replica fails if its log, its vote or its members are damaged, so that
    /// it is copied.
    pub(crate) async fn start(
        node: &Arc<RaftNode>,
        replica: LocalReplica,
        opened: ReplicaState,
        activity: Arc<Activity>,
        network: impl RaftNetworkFactory<
            TypeConfig,
            Network: NetSnapshot<TypeConfig, SnapshotData = ()>,
        >,
    ) -> Result<Arc<Self>, ReplicationError> {
        let read = async {
            let log = RaftLog::open(node, replica.clone(), opened, activity.clone()).await?;
            Ok::<_, StreamError>((log.members()?, log))
        };
        let (members, log) = match read.await {
            Ok(read) => read,
            Err(error) => {
                if !error.is_retryable()
                    && !matches!(error, StreamError::Stopped | StreamError::Purged { .. })
                {
                    replica.log_is_damaged(error.to_string()).await;
                }
                return Err(error.into());
            }
        };
        let config = Arc::new(config(log.has_sole_leader));
        let (stop_machine, shutdown) = Shutdown::channel();
        let machine =
            Machine { replica: replica.clone(), log: log.clone(), members, activity, shutdown };
        let has_failed = HasFailed::default();
        let raft = Raft::new(node.id, config, network, log.clone(), machine);
        let raft = OWNER.scope(has_failed.clone(), raft).await.map_err(ReplicationError::raft)?;
        Ok(Arc::new(Instance {
            server: raft.server_metrics(),
            raft,
            log,
            timeline: replica.timeline().unwrap_or_default(),
            replica,
            stop_machine,
            has_failed,
        }))
    }

    /// Waits until one of openraft's tasks has panicked. The instance then has to be replaced.
    pub(crate) async fn await_failure(&self) {
        let _ = self.has_failed.subscribe().wait_for(|has_failed| *has_failed).await;
    }

    /// Waits until this core leads, and has applied the first entry of its term. Returns its vote.
    pub(crate) async fn await_election(&self) -> Option<Vote> {
        let mut server = self.server.clone();
        server.wait_until(|server| server.state.is_leader() && server.vote.committed).await.ok()?;
        let vote = self.vote();
        let has_applied = |state: &Option<ReplicaState>| {
            state.is_some_and(|state| state.applied.leader.term >= vote.leader_id.term)
        };
        self.replica.subscribe().wait_for(has_applied).await.ok()?;
        Some(vote)
    }

    /// Waits until neither openraft nor its state machine touch the replica any more.
    pub(crate) async fn stop(&self) {
        self.stop_machine.send_replace(true);
        if let Err(error) = self.raft.try_shutdown().await {
            error!(%error, "the Raft group of {} has panicked", self.replica.id());
        }
        self.stop_machine.closed().await;
    }

    /// Appends an entry as the leader, and waits until it is applied.
    pub(crate) async fn write(
        &self,
        content: Bytes,
    ) -> Result<ClientWriteResponse<TypeConfig>, RaftError<TypeConfig, ClientWriteError<TypeConfig>>>
    {
        let mut metrics = self.raft.metrics();
        let acknowledged = metrics.borrow_watched().last_quorum_acked;
        match self.raft.client_write(Proposal::Inline(content.clone())).await {
            // The leader has no lease, because it is new or has been idle for a day. It gets one
            // when a quorum responds.
            Err(error) if error.forward_to_leader().is_some_and(|to| to.leader_id.is_none()) => {
                self.raft.trigger().heartbeat().await?;
                let renewed = metrics.wait_until(|now| {
                    now.last_quorum_acked != acknowledged || !now.state.is_leader()
                });
                let _ = timeout(LEASE_TIMEOUT, renewed).await;
                self.raft.client_write(Proposal::Inline(content)).await
            }
            written => written,
        }
    }

    /// Tells openraft that the leader's heartbeats have stopped, so that it takes part in a
    /// pre-vote. The announcement of a leadership transfer to any other node has that effect.
    pub(crate) async fn end_leader_lease(&self) {
        let another_node = !self.server.borrow_watched().id;
        // A follower starts with a lease, before `server` has its vote. If openraft has ended, the
        // runner notices it.
        if let Ok(vote) = self.raft.with_raft_state(|state| *state.vote_ref()).await {
            let announcement = TransferLeaderRequest::new(vote, another_node, None);
            let _ = self.raft.handle_transfer_leader(announcement).await;
        }
    }

    pub(crate) fn vote(&self) -> Vote {
        self.server.borrow_watched().vote
    }

    /// This core's committed vote as the leader, or `None` if it is not the leader.
    pub(crate) fn leading_vote(&self) -> Option<Vote> {
        let server = self.server.borrow_watched();
        let is_own = server.vote.committed && server.vote.leader_id.node_id == server.id;
        (is_own && server.state == ServerState::Leader).then_some(server.vote)
    }

    /// The latest members in the log, which may not be committed.
    pub(crate) fn members(&self) -> Arc<StoredMembers> {
        self.server.borrow_watched().membership_config.clone()
    }

    pub(crate) fn applied(&self) -> LogPosition {
        self.replica.state().map(|state| state.applied).unwrap_or_default()
    }
}

/// The settings of openraft. Two cores share one heartbeat for all Raft groups, which openraft does
/// not see. So its timers are off, and the link ends requests that take too long (decision 0032).
fn config(has_sole_leader: bool) -> Config {
    let in_ms = |duration: Millis| duration.as_ms().unsigned_abs();
    let config = Config {
        enable_tick: false,
        enable_elect: false,
        heartbeat_interval: in_ms(Millis::MINUTE),
        election_timeout_min: in_ms(Millis::from_mins(2)),
        // This is also the leader's lease. It has to outlast an idle time, and `end_leader_lease`
        // ends it.
        election_timeout_max: in_ms(Millis::DAY),
        // A former leader with other members needs a pre-vote first, or it would depose its
        // successor.
        enable_leader_restore: Some(has_sole_leader),
        // A member may have lost the end of its log to damage, which the leader learns only from
        // its next append.
        allow_log_reversion: Some(true),
        // A leader transfers its leadership before it is removed.
        removed_leader_step_down: StepDownPolicy::Never,
        backoff: Some("100ms ...500ms".into()),
        // The runner triggers each snapshot, and decides which entries it covers.
        snapshot_policy: SnapshotPolicy::Never,
        max_in_snapshot_log_to_keep: 0,
        ..Config::default()
    };
    config.validate().expect("the values are constants")
}
