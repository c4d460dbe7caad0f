//! The behaviours of openraft on which Tributary relies, in the order of decision 0032. If one of
//! these tests fails after an update of the library, the decision says which code is affected.
//!
//! The members are real instances with our settings, whose requests are function calls. The clock
//! is paused, so it advances only when all members are idle.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use openraft::errors::{RPCError, ReplicationClosed, StreamingError, Unreachable};
use openraft::network::RPCOption;
use openraft::raft::{
    AppendEntriesRequest, AppendResult, SnapshotResponse, VoteRequest, VoteResponse,
};
use openraft::{EmptyNode, OptionalSend, RaftNetworkFactory, RaftNetworkV2};
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};
use tributary_proto::link::RequestVote;
use tributary_wal::Index;

use crate::adapter::instance::Instance;
use crate::adapter::network::{answer_vote, id_to_wire, required_vote, vote_to_wire};
use crate::adapter::test_member::{STREAM, TestMember};
use crate::adapter::types::{Proposal, Snapshot, TypeConfig, Vote, first_members};

const MINUTE: Duration = Duration::from_secs(60);
const HOUR: Duration = Duration::from_secs(3600);

#[tokio::test(start_paused = true)]
async fn lease_lasts_a_day_and_a_heartbeat_renews_it() {
    let group = Group::with_leader().await;
    let leader = group.instance(1);
    sleep(23 * HOUR).await;
    assert_eq!(try_write(&leader).await, Ok(()));
    sleep(25 * HOUR).await;
    assert_eq!(try_write(&leader).await, Err(None));
    leader.write(Bytes::new()).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn new_leader_has_no_lease_until_a_quorum_responds() {
    let group = Group::new(3).await;
    group.router.holds_appends.send_replace(true);
    let leader = group.elect(1).await;
    assert_eq!(try_write(&leader).await, Err(None));
    group.router.holds_appends.send_replace(false);
    leader.write(Bytes::new()).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn announced_transfer_ends_the_lease_of_a_follower() {
    let group = Group::with_leader().await;
    for is_restarted in [false, true] {
        if is_restarted {
            group.restart(2).await;
        }
        let follower = group.instance(2);
        assert!(!grants_pre_vote(&follower).await);
        follower.end_leader_lease().await;
        assert!(grants_pre_vote(&follower).await);
    }
    // The lease also keeps a follower from beginning a pre-vote of its own.
    let leaders_vote = group.instance(1).vote();
    let candidate = group.instance(3);
    candidate.raft.trigger().elect(true).await.unwrap();
    idle().await;
    assert_eq!(candidate.vote(), leaders_vote);
    candidate.end_leader_lease().await;
    candidate.raft.trigger().elect(true).await.unwrap();
    idle().await;
    assert!(candidate.leading_vote().is_some());
}

#[tokio::test(start_paused = true)]
async fn vote_request_that_names_the_voters_own_vote_overrides_the_lease() {
    let group = Group::with_leader().await;
    for voter in [group.instance(2), group.instance(1)] {
        let request = request_from_3(&voter);
        assert!(!voter.raft.vote(request.clone()).await.unwrap().vote_granted);
        assert!(answer_as_a_core(&voter, request).await.vote_granted);
    }
}

#[tokio::test(start_paused = true)]
async fn leader_whose_transfer_is_lost_refuses_entries_until_it_restarts() {
    let group = Group::with_leader().await;
    let leader = group.instance(1);
    // The router delivers no announcement of a transfer.
    leader.raft.trigger().transfer_leader(2).await.unwrap();
    sleep(7 * 24 * HOUR).await;
    leader.raft.trigger().elect(false).await.unwrap();
    idle().await;
    assert!(leader.leading_vote().is_some());
    assert_eq!(try_write(&leader).await, Err(Some(2)));
    group.restart(1).await;
    assert_eq!(group.instance(1).leading_vote(), None);
    group.elect(1).await.write(Bytes::new()).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn leader_refills_a_log_that_has_shrunk() {
    let group = Group::with_leader().await;
    let leader = group.instance(1);
    assert_eq!(group.instance(3).log.index().next(), 2);
    group.instance(3).stop().await;
    group.members[&3].streams.truncate(STREAM, Index(1)).await.unwrap();
    group.start(3).await;
    assert_eq!(group.instance(3).log.index().next(), 1);
    leader.write(Bytes::new()).await.unwrap();
    idle().await;
    assert_eq!(group.instance(3).log.last(), leader.log.last());
}

#[tokio::test(start_paused = true)]
async fn only_a_sole_leader_is_elected_again_at_its_start() {
    let alone = Group::new(1).await;
    let term = alone.elect(1).await.vote().leader_id.term;
    alone.restart(1).await;
    let leader = alone.instance(1);
    assert_eq!(leader.leading_vote(), Some(Vote::new_committed(term + 1, 1)));
    // Each election has appended one entry.
    assert_eq!(leader.log.index().next(), 2);

    let group = Group::with_leader().await;
    let vote = group.instance(1).vote();
    group.restart(1).await;
    assert_eq!(group.instance(1).leading_vote(), None);
    assert_eq!(group.instance(1).vote().leader_id, vote.leader_id);
}

#[tokio::test(start_paused = true)]
async fn requests_of_a_deposed_leader_are_not_cancelled_and_do_not_hold_up_a_purge() {
    let group = Group::with_leader().await;
    let leader = group.instance(1);
    group.router.holds_appends.send_replace(true);
    timeout(HOUR, try_write(&leader)).await.unwrap_err();
    let held_appends = || group.router.holds_appends.receiver_count();
    assert_eq!(held_appends(), 2);
    assert!(answer_as_a_core(&leader, request_from_3(&leader)).await.vote_granted);
    leader.log.index().release(1, &[]);
    leader.raft.trigger().snapshot().await.unwrap();
    sleep(HOUR).await;
    assert_eq!(leader.leading_vote(), None);
    assert_eq!(held_appends(), 2);
    assert_eq!(leader.log.index().first(), 1);
}

#[tokio::test(start_paused = true)]
async fn leader_refuses_pre_votes_for_its_whole_lease() {
    let group = Group::with_leader().await;
    let leader = group.instance(1);
    group.router.holds_appends.send_replace(true);
    sleep(23 * HOUR).await;
    leader.end_leader_lease().await;
    assert!(!grants_pre_vote(&leader).await);
    sleep(2 * HOUR).await;
    assert!(grants_pre_vote(&leader).await);
}

/// Waits until the members have done all that they do without a long timer.
async fn idle() {
    sleep(MINUTE).await;
}

/// Writes an entry without renewing the lease. A refusal has the leader that it names.
async fn try_write(instance: &Instance) -> Result<(), Option<u64>> {
    let written = instance.raft.client_write(Proposal::Inline(Bytes::new())).await;
    written.map(drop).map_err(|error| error.forward_to_leader().unwrap().leader_id)
}

/// The request of member 3 for the next term, with a log that is as long as the voter's.
fn request_from_3(voter: &Instance) -> VoteRequest<TypeConfig> {
    VoteRequest::new(Vote::new(voter.vote().leader_id.term + 1, 3), voter.log.last())
}

async fn grants_pre_vote(voter: &Instance) -> bool {
    voter.raft.pre_vote(request_from_3(voter)).await.unwrap().vote_granted
}

/// Passes a vote request to openraft in the way of a request from another core.
async fn answer_as_a_core(
    voter: &Instance,
    request: VoteRequest<TypeConfig>,
) -> VoteResponse<TypeConfig> {
    let request = RequestVote {
        vote: Some(vote_to_wire(&request.vote)),
        last: request.last_log_id.map(id_to_wire),
        ..RequestVote::default()
    };
    let response = answer_vote(&voter.raft, request).await.unwrap();
    VoteResponse::new(required_vote(response.vote).unwrap(), voter.log.last(), response.is_granted)
}

/// A Raft group whose members have the ids from 1 on.
struct Group {
    members: BTreeMap<u64, TestMember>,
    router: Router,
}

impl Group {
    async fn new(size: u64) -> Self {
        let members = first_members((1..=size).collect(), Default::default());
        let mut group = Group { members: BTreeMap::new(), router: Router::default() };
        for id in 1..=size {
            group.members.insert(id, TestMember::new(id, &members).await);
            group.start(id).await;
        }
        group
    }

    /// Three members, of which the first leads. All have its blank entry and one more.
    async fn with_leader() -> Self {
        let group = Group::new(3).await;
        group.elect(1).await.write(Bytes::new()).await.unwrap();
        idle().await;
        group
    }

    fn instance(&self, id: u64) -> Arc<Instance> {
        self.router.instance(id)
    }

    async fn start(&self, id: u64) {
        let member = &self.members[&id];
        let replica = member.replica().await;
        let opened = replica.state().unwrap();
        let network = self.router.clone();
        let start = Instance::start(&member.node, replica, opened, Arc::default(), network);
        let instance = Box::pin(start).await.unwrap();
        self.router.instances.lock().insert(id, instance);
        idle().await;
    }

    async fn restart(&self, id: u64) {
        self.instance(id).stop().await;
        self.start(id).await;
    }

    async fn elect(&self, id: u64) -> Arc<Instance> {
        let instance = self.instance(id);
        instance.raft.trigger().elect(false).await.unwrap();
        idle().await;
        assert!(instance.leading_vote().is_some());
        instance
    }
}

/// The network of all members.
#[derive(Clone, Default)]
struct Router {
    instances: Arc<Mutex<BTreeMap<u64, Arc<Instance>>>>,
    /// While this is true, appends wait. Each of them has one receiver of the channel.
    holds_appends: watch::Sender<bool>,
}

impl Router {
    fn instance(&self, id: u64) -> Arc<Instance> {
        self.instances.lock()[&id].clone()
    }
}

struct Client {
    router: Router,
    member: u64,
}

impl RaftNetworkFactory<TypeConfig> for Router {
    type Network = Client;

    async fn new_client(&mut self, member: u64, _: &EmptyNode) -> Client {
        Client { router: self.clone(), member }
    }
}

impl RaftNetworkV2<TypeConfig> for Client {
    type SnapshotData = ();

    async fn append_entries(
        &mut self,
        request: AppendEntriesRequest<TypeConfig>,
        _: RPCOption,
    ) -> Result<AppendResult<TypeConfig>, RPCError<TypeConfig>> {
        self.router.holds_appends.subscribe().wait_for(|holds| !holds).await.unwrap();
        let result = self.router.instance(self.member).raft.append_entries(request).await;
        result.map_err(|stopped| Unreachable::new(&stopped).into())
    }

    async fn vote(
        &mut self,
        request: VoteRequest<TypeConfig>,
        _: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RPCError<TypeConfig>> {
        Ok(answer_as_a_core(&self.router.instance(self.member), request).await)
    }

    async fn pre_vote(
        &mut self,
        request: VoteRequest<TypeConfig>,
        _: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RPCError<TypeConfig>> {
        Ok(self.router.instance(self.member).raft.pre_vote(request).await.unwrap())
    }

    async fn full_snapshot(
        &mut self,
        _: Vote,
        _: Snapshot,
        _: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        _: RPCOption,
    ) -> Result<SnapshotResponse<TypeConfig>, StreamingError<TypeConfig>> {
        unreachable!("no member of these tests lacks a purged entry")
    }
}
