//! The Raft group of the cluster's state. Every core follows it, and up to three cores vote in it.

use std::fmt::Display;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use thiserror::Error;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};
use tracing::debug;
use tributary_journal::disk::Files;
use tributary_journal::log::streams::StreamsHandle;
use tributary_proto::link::{InstallState, Vote};

use crate::adapter::lifecycle::{STOP_TIMEOUT, config, ended};
use crate::adapter::meta_machine::{MetaMachine, decode_snapshot};
use crate::adapter::network::{required_vote, vote_to_wire};
use crate::adapter::types::{Raft, RaftGroupId};
use crate::cluster::raft_group::{PROPOSE_TIMEOUT, RaftGroup, Stage};
use crate::cluster::raft_node::RaftNode;
use crate::meta_state::{MetaAnswer, MetaCommand, MetaState};

const RETRY_PAUSE: Duration = Duration::from_secs(1);

/// The cluster's state on this core, and the way to change it.
pub struct Meta {
    pub(crate) raft_group: RaftGroup,
    raft: Raft,
    state: watch::Receiver<Arc<MetaState>>,
}

#[derive(Clone, Debug, Error)]
#[error("the cluster's state is not available: {0}")]
pub struct MetaError(String);

impl Meta {
    /// Starts the Raft group on the core's log, which the shards use too.
    pub async fn start(
        files: Arc<dyn Files>,
        log: StreamsHandle,
        node: &RaftNode,
    ) -> Result<Self, MetaError> {
        let machine =
            MetaMachine::open(files, log, &node.members_of_meta()).await.map_err(failed)?;
        let state = machine.subscribe();
        let log = machine.log.clone();
        let is_alone = log.members().map_err(failed)?.membership().nodes().count() == 1;
        // With other members, only a leader can say how much of the log is committed.
        let committed = log.last().filter(|_| is_alone).map(|last| last.index);
        let holders = node.cores.keys().copied().collect();
        let raft_group = RaftGroup::new(RaftGroupId::META, Arc::new(node.clone()), holders);
        let config = config(RaftGroupId::META, is_alone);
        let raft =
            Raft::new(node.id, config, raft_group.network(), log, machine).await.map_err(failed)?;
        let applied = raft.wait(None).applied_index_at_least(committed, "the start").await;
        applied.map_err(|_| failed("its entries cannot be applied: see the log"))?;
        raft_group.stage.send_replace(Stage::Running(raft.clone()));
        Ok(Meta { raft_group, raft, state })
    }

    pub fn state(&self) -> Arc<MetaState> {
        self.state.borrow().clone()
    }

    /// Gives a new cluster an id and its number of shards. Each of the first cores proposes this; the first entry counts.
    pub async fn form(&self, cluster: String, shards: u16) {
        if self.state().cluster.is_empty() {
            self.propose_until_applied(&MetaCommand::Form { cluster, shards }).await;
        }
    }

    /// Changes the state as soon as a majority takes part, however long that takes.
    pub async fn propose_until_applied(&self, command: &MetaCommand) {
        while let Err(error) = self.propose(command).await {
            debug!(%error, "the cluster's state cannot be changed yet; will retry");
            sleep(RETRY_PAUSE).await;
        }
    }

    /// Changes the state, and waits until this core has the change.
    pub async fn propose(&self, command: &MetaCommand) -> Result<MetaAnswer, MetaError> {
        let encoded = serde_json::to_vec(command).map_err(failed)?;
        let entry = self.raft_group.propose(encoded.into()).await.map_err(failed)?;
        if !self.raft_group.await_applied(entry.index, PROPOSE_TIMEOUT).await {
            return Err(failed("this core lags behind the others"));
        }
        let answer = serde_json::from_slice(&entry.meta).ok();
        answer.filter(|answer| command.allows(answer)).ok_or_else(|| {
            let what = format!("the answer {:?} does not fit {command:?}", entry.meta);
            let leader = self.raft_group.leader().unwrap_or_default();
            self.raft_group.node.report_protocol_error(leader, &what);
            failed(what)
        })
    }

    /// Waits until the Raft group has ended by itself, after an error.
    pub async fn ended(&self) {
        ended(&self.raft).await;
    }

    pub async fn stop(&self) {
        // Nothing is lost if the stop fails, since the state is in the log.
        drop(timeout(STOP_TIMEOUT, self.raft.shutdown()).await);
    }

    /// Installs the leader's snapshot, and returns this member's vote.
    pub(crate) async fn install(
        &self,
        request: InstallState,
        snapshot: Bytes,
    ) -> Result<Vote, String> {
        let snapshot = decode_snapshot(&snapshot).ok_or("the snapshot is damaged")?;
        let installed =
            self.raft.install_full_snapshot(required_vote(request.vote)?, snapshot).await;
        Ok(vote_to_wire(&installed.map_err(|error| error.to_string())?.vote))
    }
}

fn failed(reason: impl Display) -> MetaError {
    MetaError(reason.to_string())
}
