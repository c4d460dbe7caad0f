//! Answers the messages of the other members of the shards' groups.

use bytes::Bytes;
use tributary_proto::ShardId;
use tributary_proto::link::{
    AckAnswer, AnswerKind, AppendEntries, CatchUp, EntryId, LinkAnswer, Proposed, RaftAnswerKind,
    RaftRequest, RaftRequestKind,
};
use tributary_store::DeleteRequest;

use crate::adapter::network::{self, of_vote, to_vote};
use crate::adapter::types::StoredMembers;
use crate::cluster::raft_groups::{RaftGroups, Slot, Written};

impl RaftGroups {
    pub async fn answer(
        &self,
        request: RaftRequest,
        bulk: Bytes,
    ) -> Result<RaftAnswerKind, String> {
        let slot = usize::try_from(request.group).ok().and_then(|group| self.slots.get(group));
        let slot = slot.ok_or("there is no such group")?.borrow().clone();
        let shard = ShardId(request.group as u16);
        let kind = request.kind.ok_or("an unknown message")?;
        let raft = match (slot, &kind) {
            (Slot::Running(raft), _) => raft,
            (Slot::Elsewhere, RaftRequestKind::CatchUp(_)) => {
                return Ok(RaftAnswerKind::Copying(true));
            }
            (Slot::Starting, RaftRequestKind::CatchUp(_)) => {
                return Ok(RaftAnswerKind::CaughtUp(false));
            }
            _ => return Err("the group does not run here".into()),
        };
        match kind {
            RaftRequestKind::Propose(_) => {
                match self.write(shard, bulk).await.map_err(|error| error.to_string())? {
                    Written::Applied { index, answers } => {
                        let answer =
                            |answer| LinkAnswer { kind: Some(AnswerKind::of_propose(answer)) };
                        let answers = answers.into_iter().map(answer).collect();
                        let proposed = Proposed { index, answers, meta: Vec::new() };
                        Ok(RaftAnswerKind::Proposed(proposed))
                    }
                    Written::LedBy(leader) => Ok(RaftAnswerKind::LedBy(leader.unwrap_or(0))),
                }
            }
            RaftRequestKind::Append(append_request) => {
                // Otherwise this member still lacks entries that the others have committed.
                let is_current = reaches_commit(&append_request);
                let append = self.appends[request.group as usize].clone().try_acquire_owned();
                let append = append.map_err(|_| "the member still writes earlier entries")?;
                let contact = self.contacts[request.group as usize].clone();
                // Goes on if the leader stops waiting.
                let answered = tokio::spawn(async move {
                    let kind = RaftRequestKind::Append(append_request);
                    let answered = network::answer(&raft, kind, bulk).await;
                    drop(append);
                    let is_appended = matches!(
                        answered,
                        Ok(RaftAnswerKind::Appended(_) | RaftAnswerKind::AppendedTo(_))
                    );
                    if is_appended && is_current {
                        contact.note();
                    }
                    answered
                });
                answered.await.map_err(|error| error.to_string())?
            }
            RaftRequestKind::CatchUp(CatchUp { vote, entries }) => {
                let (known, applied) = {
                    let metrics = raft.metrics();
                    let metrics = metrics.borrow();
                    (metrics.vote, metrics.last_applied.map_or(0, |last| last.index + 1))
                };
                if known > of_vote(vote) {
                    return Ok(RaftAnswerKind::HigherVote(to_vote(&known)));
                }
                let has_caught_up = applied >= entries;
                if !has_caught_up {
                    self.copy_from[usize::from(shard.0)].send_replace(Some(vote.node));
                }
                Ok(RaftAnswerKind::CaughtUp(has_caught_up))
            }
            RaftRequestKind::Export(node) => {
                let members = raft.with_raft_state(|state| {
                    let committed = state.membership_state.committed();
                    StoredMembers::new(*committed.log_id(), committed.membership().clone())
                });
                let members = members.await.map_err(|error| error.to_string())?;
                self.snapshots().export(shard, node, &members).await
            }
            RaftRequestKind::ReadFile(file) => self.snapshots().read(shard, file).await,
            RaftRequestKind::Release(name) => {
                self.snapshots().release(name);
                Ok(RaftAnswerKind::CaughtUp(true))
            }
            RaftRequestKind::Delete(_) => {
                let request = DeleteRequest::decode(&bulk).map_err(|error| error.to_string())?;
                let deleted = self.snapshots().store().delete_in(shard, request).await;
                match AnswerKind::of_propose(deleted) {
                    AnswerKind::Ack(AckAnswer { kind }) => {
                        Ok(RaftAnswerKind::Deleted(AckAnswer { kind }))
                    }
                    AnswerKind::Unavailable(reason) | AnswerKind::Rejected(reason) => Err(reason),
                    _ => Err("the delete has no answer".into()),
                }
            }
            kind => network::answer(&raft, kind, bulk).await,
        }
    }

    fn snapshots(&self) -> &crate::cluster::shard_copy::ShardExports {
        self.snapshots.get().expect("it is set before the groups run")
    }
}

/// Whether a member has all committed entries once it has taken these.
fn reaches_commit(append: &AppendEntries) -> bool {
    let entries = |last: Option<EntryId>| last.map_or(0, |last| last.index + 1);
    entries(append.before) + append.lengths.len() as u64 >= entries(append.committed)
}
