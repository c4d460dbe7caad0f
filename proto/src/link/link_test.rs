use bytes::Bytes;
use prost::Message;

use super::*;
use crate::{Ack, ProposeError, Seq, ShardId};

const SHARD: ShardId = ShardId(3);
const VOTE: Vote = Vote { term: 2, node: 7, committed: true };
const ENTRY: Option<EntryId> = Some(EntryId { term: 2, node: 7, index: 0 });
const BYTES: Bytes = Bytes::from_static(&[5; 16]);

/// A request with each form of response that it may get.
struct Exchange {
    request: RequestKind,
    answers: Vec<AnswerKind>,
    allows: Box<dyn Fn(AnswerKind) -> bool>,
}

fn exchange<A>(
    request: impl Request + 'static,
    field: fn(A) -> AnswerKind,
    answers: impl IntoIterator<Item = A>,
) -> Exchange {
    Exchange {
        request: request.clone().into(),
        answers: answers.into_iter().map(field).collect(),
        allows: Box::new(move |answer| request.check(answer).is_some()),
    }
}

fn acks() -> [Result<Ack, ProposeError>; 7] {
    [
        Ok(Ack::Applied),
        Ok(Ack::Duplicate),
        Ok(Ack::OutOfSequence(Seq(8))),
        Ok(Ack::DigestMismatch),
        Ok(Ack::ProducerClosed),
        Err(ProposeError::Unavailable { shard: SHARD, reason: "full".into() }),
        Err(ProposeError::Malformed { shard: SHARD, reason: "length".into() }),
    ]
}

fn lags_in(shards: &[u32]) -> ReadAnswer {
    ReadAnswer { outcome: Some(ReadOutcome::LagsIn(ShardList { shards: shards.to_vec() })) }
}

fn exchanges() -> Vec<Exchange> {
    let vote = Some(VOTE);
    let commands = acks().map(CommandAnswer::from);
    let hello = Hello { version: LINK_VERSION, edge: BYTES, ..Hello::default() };
    let welcome = HelloAnswer { version: LINK_VERSION, cluster: BYTES, shards: 16, level: 2 };
    let core = CoreMember { address: "a:7443".into(), name: "a".into(), ..Default::default() };
    let identity = CoreIdentity { node: 7, ..Default::default() };
    let reads = [ReadAnswer { outcome: Some(ReadOutcome::Data(BYTES)) }, lags_in(&[3])];
    let append =
        AppendEntries { raft_group: 3, vote, before: ENTRY, committed: None, lengths: vec![9] };
    let appended = [
        AppendOutcome::Appended(Empty {}),
        AppendOutcome::Conflict(Empty {}),
        AppendOutcome::HigherVote(VOTE),
    ]
    .map(|outcome| AppendAnswer { outcome: Some(outcome) });
    let voted = VoteAnswer { vote, is_granted: true, last: ENTRY };
    let forwarded = [
        ForwardOutcome::Applied(AppliedEntry { index: 4, term: 2, commands: commands.to_vec() }),
        ForwardOutcome::NotLeader(Empty {}),
    ]
    .map(|outcome| ForwardAnswer { outcome: Some(outcome) });
    let caught_up = [
        CatchUpOutcome::CaughtUp(Empty {}),
        CatchUpOutcome::Waiting(Empty {}),
        CatchUpOutcome::HigherVote(VOTE),
    ]
    .map(|outcome| CatchUpAnswer { outcome: Some(outcome) });
    let exported = ExportAnswer { name: "e".into(), content: BYTES, vote, members: BYTES };
    let file = ReadFile { shard: 3, export: "e".into(), file: "f".into() };
    let closed = ShardList { shards: vec![3] };
    let watermarks = Watermarks { shards: (0..7).collect(), ..Default::default() };
    let heartbeat = Heartbeat { leaderships: vec![LedGroup::default()], ..Default::default() };
    let followed =
        HeartbeatAnswer { followers: vec![FollowerState::Current.into()], ..Default::default() };
    vec![
        exchange(hello, AnswerKind::Hello, [welcome]),
        exchange(Propose { cluster: BYTES, shard: 3 }, AnswerKind::Propose, commands.clone()),
        exchange(
            watermarks,
            AnswerKind::Watermarks,
            [WatermarksAnswer { answers: commands.to_vec() }],
        ),
        exchange(Watch::default(), AnswerKind::Watch, [WatchAnswer::default()]),
        exchange(
            ShareDecisions::default(),
            AnswerKind::ShareDecisions,
            [SharedDecisions::default()],
        ),
        exchange(Identify {}, AnswerKind::Identify, [identity]),
        exchange(Status {}, AnswerKind::Status, [BYTES]),
        exchange(ReadShards { shards: vec![2, 3] }, AnswerKind::ReadShards, reads),
        exchange(CloseEdges { ids: vec!["07".into()] }, AnswerKind::CloseEdges, [closed]),
        exchange(Delete { shard: 3 }, AnswerKind::Delete, commands),
        exchange(Join { node: 7, member: Some(core) }, AnswerKind::Join, [BYTES]),
        exchange(heartbeat, AnswerKind::Heartbeat, [followed]),
        exchange(Usage::default(), AnswerKind::Usage, [UsageAnswer::default()]),
        exchange(append, AnswerKind::AppendEntries, appended),
        exchange(
            RequestVote { raft_group: 3, vote, last: ENTRY, is_pre_vote: true },
            AnswerKind::RequestVote,
            [voted],
        ),
        exchange(Forward { raft_group: 0 }, AnswerKind::Forward, forwarded),
        exchange(CatchUp { raft_group: 3, vote, entries: 9 }, AnswerKind::CatchUp, caught_up),
        exchange(
            Export { raft_group: 3, node: 7, has_no_log: true },
            AnswerKind::Export,
            [exported],
        ),
        exchange(file, AnswerKind::ReadFile, [BYTES, Bytes::new()]),
        exchange(ReleaseExport { export: "e".into() }, AnswerKind::ReleaseExport, [Empty {}]),
        exchange(ReplicaSize { shard: 3 }, AnswerKind::ReplicaSize, [0, 7]),
        exchange(
            TransferLeadership { raft_group: 3, vote, last: ENTRY },
            AnswerKind::TransferLeadership,
            [Empty {}],
        ),
    ]
}

fn assert_round_trip<M: Message + Default + PartialEq + std::fmt::Debug>(message: M) {
    assert_eq!(M::decode(&message.encode_to_vec()[..]), Ok(message));
}

#[test]
fn every_request_and_answer_survives_the_wire() {
    let names: Vec<_> = exchanges().iter().map(|exchange| exchange.request.name()).collect();
    assert_eq!(names, RequestKind::NAMES, "each request needs an example");
    let refusals = [AnswerKind::Unavailable, AnswerKind::Rejected, AnswerKind::Elsewhere];
    for Exchange { request, answers, .. } in exchanges() {
        assert_round_trip(LinkRequest { to: Some(7), kind: Some(request) });
        for answer in answers.into_iter().chain(refusals.map(|refusal| refusal("no".into()))) {
            assert_round_trip(LinkAnswer { kind: Some(answer) });
        }
    }
    for ack in acks() {
        assert_eq!(CommandAnswer::from(ack.clone()).into_ack(SHARD), ack);
    }
}

#[test]
fn a_request_allows_its_own_answers_and_no_others() {
    for Exchange { request, answers, allows } in exchanges() {
        for answer in exchanges().into_iter().flat_map(|other| other.answers) {
            assert_eq!(allows(answer.clone()), answers.contains(&answer), "{request:?} {answer:?}");
        }
    }
}

#[test]
fn no_request_allows_an_incomplete_answer() {
    let entry = AppliedEntry { commands: vec![CommandAnswer::default()], ..Default::default() };
    for answer in [
        AnswerKind::Hello(HelloAnswer { cluster: BYTES, ..HelloAnswer::default() }),
        AnswerKind::Propose(CommandAnswer::default()),
        AnswerKind::Watermarks(WatermarksAnswer::default()),
        AnswerKind::Heartbeat(HeartbeatAnswer::default()),
        AnswerKind::ReadShards(lags_in(&[])),
        AnswerKind::ReadShards(lags_in(&[9])),
        AnswerKind::RequestVote(VoteAnswer::default()),
        AnswerKind::Forward(ForwardAnswer { outcome: Some(ForwardOutcome::Applied(entry)) }),
        AnswerKind::CatchUp(CatchUpAnswer::default()),
    ] {
        assert!(
            exchanges().iter().all(|exchange| !(exchange.allows)(answer.clone())),
            "{answer:?}"
        );
    }
}
