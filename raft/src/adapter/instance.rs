//! One start of openraft on a local replica.

use std::sync::Arc;

use openraft::metrics::RaftServerMetrics;
use openraft::{Config, EmptyNode, ServerState, SnapshotPolicy, Vote};
use tokio::sync::watch;
use tracing::error;
use tributary_journal::log::streams::StreamError;
use tributary_proto::Shutdown;
use tributary_store::{LogPosition, ReplicaState};

use crate::adapter::activity::Activity;
use crate::adapter::local_replica::LocalReplica;
use crate::adapter::log::RaftLog;
use crate::adapter::machine::Machine;
use crate::adapter::network::Network;
use crate::adapter::runtime::NEVER;
use crate::adapter::types::{Raft, StoredMembers};
use crate::node::raft_node::RaftNode;

pub(crate) struct Instance {
    pub(crate) raft: Raft,
    pub(crate) log: RaftLog,
    pub(crate) replica: LocalReplica,
    /// The vote, the role and the members. The channel closes when openraft ends, as it does after any error of its storage.
    pub(crate) server: watch::Receiver<RaftServerMetrics<u64, EmptyNode>>,
    stop_machine: watch::Sender<bool>,
}

impl Instance {
    /// Starts openraft. The replica fails if its log is damaged.
    pub(crate) async fn start(
        node: &Arc<RaftNode>,
        replica: LocalReplica,
        opened: ReplicaState,
        activity: Arc<Activity>,
    ) -> Result<Arc<Self>, String> {
        let log = match RaftLog::open(node, replica.clone(), opened, activity.clone()).await {
            Ok(log) => log,
            Err(error) => {
                if !error.is_retryable()
                    && !matches!(error, StreamError::Stopped | StreamError::Purged { .. })
                {
                    replica.log_is_damaged(error.to_string()).await;
                }
                return Err(error.to_string());
            }
        };
        let members = log.members().map_err(|error| error.to_string())?;
        let (stop_machine, shutdown) = Shutdown::channel();
        let network = Network { id: replica.id(), node: node.clone(), activity: activity.clone() };
        let machine =
            Machine { replica: replica.clone(), log: log.clone(), members, activity, shutdown };
        let raft = Raft::new(node.id, Arc::new(config()), network, log.clone(), machine).await;
        let raft = raft.map_err(|error| error.to_string())?;
        Ok(Arc::new(Instance { server: raft.server_metrics(), raft, log, replica, stop_machine }))
    }

    /// Waits until neither openraft nor its state machine touch the replica any more.
    pub(crate) async fn stop(&self) {
        self.stop_machine.send_replace(true);
        if let Err(error) = self.raft.shutdown().await {
            error!(%error, "the Raft group of {} has panicked", self.replica.id());
        }
        self.stop_machine.closed().await;
    }

    pub(crate) fn vote(&self) -> Vote<u64> {
        self.server.borrow().vote
    }

    /// The vote by which this core leads, if it does.
    pub(crate) fn leading_vote(&self) -> Option<Vote<u64>> {
        let server = self.server.borrow();
        let is_own = server.vote.committed && server.vote.leader_id.node_id == server.id;
        (is_own && server.state == ServerState::Leader).then_some(server.vote)
    }

    /// The latest members in the log, which may not be committed.
    pub(crate) fn members(&self) -> Arc<StoredMembers> {
        self.server.borrow().membership_config.clone()
    }

    pub(crate) fn applied(&self) -> LogPosition {
        self.replica.state().map(|state| state.applied).unwrap_or_default()
    }
}

/// The settings of openraft. None of its timers is used: cores send their own heartbeats, call their own elections, and
/// leave timeouts to the link (decision 0032). `Config::validate` would refuse these values.
fn config() -> Config {
    Config {
        enable_tick: false,
        // This is also the timeout of an append.
        heartbeat_interval: NEVER.as_millis() as u64,
        // This is also the timeout of a vote. It must be below the maximum, so `Runtime` takes zero for no timeout.
        election_timeout_min: 0,
        // This is also the time for which a follower refuses candidates after a message of its leader. It would delay each
        // leadership transfer, and the pre-vote protects the leader instead.
        election_timeout_max: 1,
        // The runner triggers each snapshot, and decides which entries it covers.
        snapshot_policy: SnapshotPolicy::Never,
        max_in_snapshot_log_to_keep: 0,
        replication_lag_threshold: u64::MAX,
        ..Config::default()
    }
}
