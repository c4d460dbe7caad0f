//! Group commit: brings a shard's commands into its log. Those that wait go together as one entry,
//! which shares one sync.
//!
//! One entry is proposed after the other. So nothing is applied between the search for the data of
//! a delete and the delete itself.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use tokio::sync::{mpsc, watch};
use tokio::time::{Instant, sleep_until};
use tracing::{Instrument, debug_span, warn};
use tributary_model::codec::Writer;
use tributary_model::{GroupId, Limit, Tenant};
use tributary_proto::{Ack, ProducerMessage, ProposeError, ShardId};
use tributary_runtime::{off_runtime_if_large, poll_off_runtime};
use tributary_time::{Millis, Timestamp};

use crate::command::{ShardCommand, TimestampedCommand};
use crate::delete::DeleteRequest;
use crate::expire_series::ExpireSeries;
use crate::family::tombstone::Tombstone;
use crate::log_position::EntryId;
use crate::metrics::StoreMetrics;
use crate::shard::apply::log_entry::{CommandResponse, is_alone, push_command};
use crate::shard::model::view::View;
use crate::shard::read::find::DeleteCandidates;
use crate::shard::task::published_view::PublishedView;
use crate::shard::task::request::{
    NOT_HERE, Proposal, ProposerRequest, ShardRequest, payload_bytes,
};

/// The maximum number of attempts to expire groups without retained data. An attempt is repeated if
/// another node's log entry comes between its search and its command.
const EXPIRE_ATTEMPTS: usize = 8;

/// The interface to consensus (Raft), which puts entries into the logs of shards in an order on
/// which their replicas agree.
#[async_trait]
pub trait Consensus: Send + Sync + 'static {
    /// Proposes an entry with these encoded commands, and waits until this node has applied it.
    /// Returns the response to each command. After an error, the commands may or may not be
    /// applied.
    async fn propose(
        &self,
        shard: ShardId,
        commands: Bytes,
    ) -> Result<Vec<CommandResponse>, ProposeError>;

    /// Waits until this node has applied all entries of the shard that were acknowledged before the
    /// call. Returns false if the node has no replica that could catch up.
    async fn caught_up(&self, shard: ShardId) -> Result<bool, ProposeError>;

    /// Has another node apply a delete to a shard that this node cannot read.
    async fn delete_elsewhere(&self, shard: ShardId, request: &DeleteRequest) -> CommandResponse;

    /// Whether the cluster has other nodes, from which lost data can be copied.
    fn has_peers(&self) -> bool;

    /// A number that differs between the nodes of a cluster.
    fn node_number(&self) -> u64;

    /// Whether the shard's disks have free space for batches. Other commands always pass, since
    /// they are small or delete data.
    fn has_disk_space(&self, shard: ShardId) -> bool;

    /// Whether an operator has decided that all replicas discard the data of an entry, which none
    /// of them could apply.
    fn is_skipped(&self, shard: ShardId, entry: EntryId) -> bool;

    /// Waits until an operator has decided to skip this entry: see
    /// [`is_skipped`](Self::is_skipped).
    async fn await_skipped(&self, shard: ShardId, entry: EntryId);

    /// The format level up to which shards may write. Earlier releases cannot read later formats.
    fn writable_level(&self) -> u32;

    /// How long watermarks wait for more commands with which they can share an entry.
    fn watermark_delay(&self) -> Duration;
}

/// The task that gathers a shard's commands into log entries (group commit), and proposes one entry
/// at a time.
pub(crate) struct Proposer {
    pub(crate) shard: ShardId,
    pub(crate) requests: mpsc::Receiver<ProposerRequest>,
    pub(crate) shard_task: mpsc::Sender<ShardRequest>,
    pub(crate) published: watch::Receiver<PublishedView>,
    pub(crate) consensus: Arc<dyn Consensus>,
    pub(crate) metrics: Arc<StoreMetrics>,
    /// The earliest time for the next warning that commands are rejected.
    pub(crate) next_warning: Instant,
}

/// The target size of an entry in bytes, before compression. An entry ends with the command that
/// reaches it, so that it can be sent to replicas quickly.
const ENTRY_BYTES: usize = 512 << 10;
const NO_DISK_SPACE: &str = "most disks that hold it are nearly full: enlarge them, add cores, delete data or shorten the retention";
/// The maximum number of commands in an entry.
const ENTRY_COMMANDS: usize = 256;
/// A batch waits for other commands to share its log entry only for the watermark delay divided by
/// this number. An edge that flushes every second has to get ahead of its backlog.
const BATCH_DELAY_DIVISOR: u32 = 4;
/// A batch that is received more than this long after its watermark counts as part of a backlog. It
/// is proposed at once, without waiting for other commands.
const BACKLOG_AGE: Millis = Millis::from_secs(30);
/// The minimum time between two warnings that commands are rejected. Edges propose them again every
/// few seconds.
const WARNING_INTERVAL: Duration = Duration::from_secs(60);

impl Proposer {
    /// Runs until it is cancelled.
    pub(crate) async fn run(&mut self) {
        let mut next = None;
        loop {
            let request = match next.take() {
                Some(request) => request,
                None => match self.requests.recv().await {
                    Some(request) => request,
                    // Every handle was dropped, so nothing is proposed until the store stops.
                    None => std::future::pending().await,
                },
            };
            // A caller may have gone away; it will propose its command again.
            match request {
                ProposerRequest::Proposal(proposal) if self.lacks_disk_space_for(&proposal) => {
                    let _ = proposal.reply.send(Err(self.unavailable(&NO_DISK_SPACE)));
                }
                ProposerRequest::Proposal(first) => next = self.propose_waiting(first).await,
                ProposerRequest::Delete(deletion, candidates, waiter) => {
                    let _ = waiter.send(self.delete(&deletion, candidates).await);
                }
                ProposerRequest::ExpireSeries(tenant, groups, waiter) => {
                    let _ = waiter.send(self.expire_series(tenant, groups).await);
                }
                ProposerRequest::Forward(request) => drop(self.shard_task.send(request).await),
            }
        }
    }

    /// Proposes a command in one entry together with others that are waiting. Returns the request
    /// that did not fit into the entry, if there was one.
    async fn propose_waiting(&mut self, first: Proposal) -> Option<ProposerRequest> {
        let mut w = Writer::new();
        let mut waiting = Vec::new();
        let mut next = None;
        let mut is_full = is_alone(&first.command.command);
        let delay = self.consensus.watermark_delay();
        let mut deadline = batching_deadline(&first, delay);
        let mut bytes = payload_bytes(&first.command.command);
        is_full |= bytes >= ENTRY_BYTES;
        off_runtime_if_large(bytes, || push_command(&first.command, &mut w));
        waiting.push((first.reply, first._queue_permit));
        while !is_full && let Some(request) = self.next_request(deadline).await {
            match request {
                ProposerRequest::Proposal(proposal)
                    if !is_alone(&proposal.command.command)
                        && payload_bytes(&proposal.command.command) < ENTRY_BYTES
                        && !self.lacks_disk_space_for(&proposal) =>
                {
                    deadline = deadline.min(batching_deadline(&proposal, delay));
                    bytes += payload_bytes(&proposal.command.command);
                    push_command(&proposal.command, &mut w);
                    waiting.push((proposal.reply, proposal._queue_permit));
                }
                other => {
                    next = Some(other);
                    break;
                }
            }
            is_full = bytes >= ENTRY_BYTES || waiting.len() >= ENTRY_COMMANDS;
        }
        let commands = waiting.len();
        let shard = self.shard.0;
        let span = debug_span!(target: "tributary::batch", "propose", shard, commands, bytes);
        let responses = self.propose(w, commands).instrument(span).await;
        for ((waiter, _queue_permit), reply) in waiting.into_iter().zip(responses) {
            self.metrics.count(&reply);
            let _ = waiter.send(reply);
        }
        next
    }

    /// Returns a request that is in the queue, or arrives before `deadline`.
    async fn next_request(&mut self, deadline: Option<Instant>) -> Option<ProposerRequest> {
        let Some(deadline) = deadline else { return self.requests.try_recv().ok() };
        tokio::select! {
            biased;
            request = self.requests.recv() => request,
            () = sleep_until(deadline) => None,
        }
    }

    fn lacks_disk_space_for(&self, proposal: &Proposal) -> bool {
        matches!(
            proposal.command.command,
            ShardCommand::FromEdge(ProducerMessage::Batch(_)) | ShardCommand::FromEvaluator { .. }
        ) && !self.consensus.has_disk_space(self.shard)
    }

    /// Proposes an entry, and returns the response to each of its commands.
    async fn propose(&mut self, commands: Writer, count: usize) -> Vec<CommandResponse> {
        match self.consensus.propose(self.shard, commands.into_bytes().into()).await {
            Ok(responses) if responses.len() == count => responses,
            Ok(_) => vec![Err(self.unavailable(&"an operator has skipped the entry")); count],
            Err(error) => {
                let failure = self.published.borrow().clone().and_then(Result::err);
                // The reason why the shard has failed says what to do.
                let error = failure.map_or(error, |failure| self.unavailable(&failure));
                let now = Instant::now();
                if error.is_retryable() && now >= self.next_warning {
                    self.next_warning = now + WARNING_INTERVAL;
                    warn!(shard = self.shard.0, %error, "commands are rejected; edges will propose them again");
                }
                vec![Err(error); count]
            }
        }
    }

    async fn propose_one(&mut self, command: TimestampedCommand) -> CommandResponse {
        let mut w = Writer::new();
        push_command(&command, &mut w);
        self.propose(w, 1).await.remove(0)
    }

    fn view(&self) -> Result<View, ProposeError> {
        let published =
            self.published.borrow().clone().ok_or_else(|| self.unavailable(&NOT_HERE))?;
        published.map_err(|failure| self.unavailable(&failure))
    }

    fn unavailable(&self, reason: &impl ToString) -> ProposeError {
        ProposeError::Unavailable { shard: self.shard, reason: reason.to_string() }
    }

    async fn delete(
        &mut self,
        deletion: &DeleteRequest,
        candidates: Option<DeleteCandidates>,
    ) -> CommandResponse {
        if self.view().is_err() || !self.consensus.caught_up(self.shard).await? {
            return self.consensus.delete_elsewhere(self.shard, deletion).await;
        }
        let view = self.view()?;
        if view.deletes.contains_id(deletion.id) {
            return Ok(Ack::Duplicate);
        }
        let found = poll_off_runtime(Box::pin(view.find_to_delete(deletion, candidates))).await;
        let delete = found.map_err(|error| self.unavailable(&error))?;
        // A tombstone stays until its range has expired, and every read looks at it.
        if delete.series_refs() == 0 {
            return Ok(Ack::Applied);
        }
        // A delete without matchers is that of a whole tenant, by an operator.
        if !deletion.series.is_empty() {
            let is_own = |tombstone: &&Tombstone| {
                !tombstone.is_expired_series && tombstone.delete.tenant == deletion.tenant
            };
            let deletes = view.deletes.iter().filter(is_own).count() + 1;
            Limit::DELETES.check(deletes).map_err(|error| ProposeError::Malformed {
                shard: self.shard,
                reason: error.to_string(),
            })?;
        }
        drop(view);
        self.propose_one(ShardCommand::from(delete).into()).await
    }

    /// Expires those of `groups` that have no retained data. It checks them again, since some may
    /// have got new data after the caller's search, and retries several times if other nodes
    /// propose entries meanwhile. Groups that remain expire in the next round.
    async fn expire_series(&mut self, tenant: Tenant, groups: Vec<GroupId>) -> CommandResponse {
        for _ in 0..EXPIRE_ATTEMPTS {
            if self.try_to_expire(&tenant, &groups).await? {
                return Ok(Ack::Applied);
            }
        }
        Ok(Ack::Duplicate)
    }

    /// Expires those of `groups` that still have no retained data. Returns false if another node's
    /// entry came between the search and the command.
    async fn try_to_expire(
        &mut self,
        tenant: &Tenant,
        groups: &[GroupId],
    ) -> Result<bool, ProposeError> {
        if !self.consensus.caught_up(self.shard).await? {
            // The nodes that have a replica expire the series.
            return Ok(true);
        }
        let view = self.view()?;
        let expired = view.without_data(tenant, groups).await;
        let expired = expired.map_err(|error| self.unavailable(&error))?;
        if expired.is_empty() {
            return Ok(true);
        }
        let until = view.cutoffs(tenant).first_month();
        let after = Some(view.entries());
        drop(view);
        let count = expired.len() as u64;
        let command = ExpireSeries { tenant: tenant.clone(), groups: expired, until, after };
        let is_applied =
            self.propose_one(ShardCommand::from(command).into()).await? == Ack::Applied;
        self.metrics.series_expired.add(if is_applied { count } else { 0 });
        Ok(is_applied)
    }
}

/// The time until which a command waits for others to share its entry. `None` if it does not wait.
fn batching_deadline(proposal: &Proposal, watermark_delay: Duration) -> Option<Instant> {
    let TimestampedCommand { command, received } = &proposal.command;
    let ShardCommand::FromEdge(message) = command else { return None };
    let delay = match message {
        ProducerMessage::Watermark { .. } => watermark_delay,
        ProducerMessage::Batch(batch)
            if received.saturating_since(Timestamp::from_ms(batch.watermark_ms)) > BACKLOG_AGE =>
        {
            return None;
        }
        ProducerMessage::Batch(_) | ProducerMessage::Exemplars { .. } => {
            watermark_delay / BATCH_DELAY_DIVISOR
        }
        ProducerMessage::Gap { .. } | ProducerMessage::Close { .. } => return None,
    };
    (!delay.is_zero()).then(|| Instant::now() + delay)
}
