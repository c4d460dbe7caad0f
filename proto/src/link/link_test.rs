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
    answers: Vec<ResponseKind>,
    allows: Box<dyn Fn(ResponseKind) -> bool>,
}

fn exchange<A>(
    request: impl Request + 'static,
    field: fn(A) -> ResponseKind,
    answers: impl IntoIterator<Item = A>,
) -> Exchange {
    Exchange {
        request: request.clone().into(),
        answers: answers.into_iter().map(field).collect(),
        allows: Box::new(move |answer| request.check(answer).is_some()),
    }
}

fn acks() -> [Result<Ack, ProposeError>; 8] {
    [
        Ok(Ack::Applied),
        Ok(Ack::AppliedInPart),
        Ok(Ack::Duplicate),
        Ok(Ack::OutOfSequence(Seq(8))),
        Ok(Ack::DigestMismatch),
        Ok(Ack::ProducerClosed),
        Err(ProposeError::Unavailable { shard: SHARD, reason: "full".into() }),
        Err(ProposeError::Malformed { shard: SHARD, reason: "length".into() }),
    ]
}

fn lags_in(shards: &[u32]) -> ReadResponse {
    ReadResponse { outcome: Some(ReadOutcome::LagsIn(ShardList { shards: shards.to_vec() })) }
}

fn exchanges() -> Vec<Exchange> {
    let vote = Some(VOTE);
    let commands = acks().map(CommandResponse::from);
    let hello = Hello { edge: BYTES, ..Hello::default() };
    let welcome = HelloResponse { cluster: BYTES, shards: 16, level: 2, clock_offset_ms: -5 };
    let core = CoreMember { address: "a:7443".into(), name: "a".into(), ..Default::default() };
    let identity = CoreIdentity { node: 7, ..Default::default() };
    let reads = [ReadResponse { outcome: Some(ReadOutcome::Data(BYTES)) }, lags_in(&[3])];
    let append =
        AppendEntries { raft_group: 3, vote, before: ENTRY, committed: None, lengths: vec![9] };
    let appended = [
        AppendOutcome::Appended(Empty {}),
        AppendOutcome::Conflict(Empty {}),
        AppendOutcome::HigherVote(VOTE),
    ]
    .map(|outcome| AppendResponse { outcome: Some(outcome) });
    let voted = RequestVoteResponse { vote, is_granted: true, last: ENTRY };
    let forwarded = [
        ForwardOutcome::Applied(AppliedEntry { index: 4, term: 2, commands: commands.to_vec() }),
        ForwardOutcome::NotLeader(Empty {}),
    ]
    .map(|outcome| ForwardResponse { outcome: Some(outcome) });
    let caught_up = [
        CatchUpOutcome::CaughtUp(Empty {}),
        CatchUpOutcome::Waiting(Empty {}),
        CatchUpOutcome::HigherVote(VOTE),
    ]
    .map(|outcome| CatchUpResponse { outcome: Some(outcome) });
    let exported = ExportResponse { name: "e".into(), content: BYTES, vote, members: BYTES };
    let file = ReadFile { shard: 3, export: "e".into(), file: "f".into() };
    let closed = ShardList { shards: vec![3] };
    let bundle = ProposeBundle { shards: (0..8).collect(), ..Default::default() };
    let heartbeat = Heartbeat { leaderships: vec![LedGroup::default()], ..Default::default() };
    let followed =
        HeartbeatResponse { followers: vec![FollowerState::Current.into()], ..Default::default() };
    vec![
        exchange(hello, ResponseKind::Hello, [welcome]),
        exchange(Propose { cluster: BYTES, shard: 3 }, ResponseKind::Propose, commands.clone()),
        exchange(
            bundle,
            ResponseKind::ProposeBundle,
            [BundleResponse { answers: commands.to_vec() }],
        ),
        exchange(Watch::default(), ResponseKind::Watch, [WatchResponse::default()]),
        exchange(
            ShareDecisions::default(),
            ResponseKind::ShareDecisions,
            [SharedDecisions::default()],
        ),
        exchange(
            ElectReplicas { tenant: "shop".into(), candidates: vec![HaReplica::default()] },
            ResponseKind::ElectReplicas,
            [ElectedReplicas { elected: vec![ElectedReplica::default()] }],
        ),
        exchange(ListProducers::default(), ResponseKind::ListProducers, [EdgeProducers::default()]),
        exchange(ReportLoss::default(), ResponseKind::ReportLoss, [Empty {}]),
        exchange(UpdateCopy::default(), ResponseKind::UpdateCopy, [CopyUpdate::default()]),
        exchange(Identify {}, ResponseKind::Identify, [identity]),
        exchange(Status {}, ResponseKind::Status, [BYTES]),
        exchange(
            ReadShards { shards: vec![2, 3], entries: vec![7, 8] },
            ResponseKind::ReadShards,
            reads,
        ),
        exchange(CloseEdges { ids: vec!["07".into()] }, ResponseKind::CloseEdges, [closed]),
        exchange(Delete { shard: 3 }, ResponseKind::Delete, commands),
        exchange(Join { node: 7, member: Some(core) }, ResponseKind::Join, [BYTES]),
        exchange(heartbeat, ResponseKind::Heartbeat, [followed]),
        exchange(Usage::default(), ResponseKind::Usage, [UsageResponse::default()]),
        exchange(CompareRequests::default(), ResponseKind::CompareRequests, [Empty {}]),
        exchange(ShareNames::default(), ResponseKind::ShareNames, [Empty {}]),
        exchange(
            CountLabelSets::default(),
            ResponseKind::CountLabelSets,
            [LabelSetCounts::default()],
        ),
        exchange(FetchCa::default(), ResponseKind::FetchCa, [FetchedCa::default()]),
        exchange(CheckIds::default(), ResponseKind::CheckIds, [CheckedIds::default()]),
        exchange(
            Relay::new(7, 0, Status {}.into()),
            Relay::response,
            [ResponseKind::Status(BYTES)],
        ),
        exchange(append, ResponseKind::AppendEntries, appended),
        exchange(
            RequestVote { raft_group: 3, vote, last: ENTRY, is_pre_vote: true },
            ResponseKind::RequestVote,
            [voted],
        ),
        exchange(Forward { raft_group: 0 }, ResponseKind::Forward, forwarded),
        exchange(CatchUp { raft_group: 3, vote, entries: 9 }, ResponseKind::CatchUp, caught_up),
        exchange(
            Export { raft_group: 3, node: 7, has_no_log: true },
            ResponseKind::Export,
            [exported],
        ),
        exchange(file, ResponseKind::ReadFile, [BYTES, Bytes::new()]),
        exchange(ReleaseExport { export: "e".into() }, ResponseKind::ReleaseExport, [Empty {}]),
        exchange(ReplicaSize { shard: 3 }, ResponseKind::ReplicaSize, [0, 7]),
        exchange(
            TransferLeadership { raft_group: 3, vote, last: ENTRY },
            ResponseKind::TransferLeadership,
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
    let refusals = [ResponseKind::Unavailable, ResponseKind::Rejected, ResponseKind::Elsewhere];
    for Exchange { request, answers, .. } in exchanges() {
        assert_round_trip(LinkRequest { to: Some(7), compressed: None, kind: Some(request) });
        for answer in answers.into_iter().chain(refusals.map(|refusal| refusal("no".into()))) {
            assert_round_trip(LinkResponse { kind: Some(answer) });
        }
    }
    for ack in acks() {
        assert_eq!(CommandResponse::from(ack.clone()).into_ack(SHARD), ack);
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
    let entry = AppliedEntry { commands: vec![CommandResponse::default()], ..Default::default() };
    for answer in [
        ResponseKind::Hello(HelloResponse { cluster: BYTES, ..HelloResponse::default() }),
        ResponseKind::Propose(CommandResponse::default()),
        ResponseKind::ProposeBundle(BundleResponse::default()),
        ResponseKind::Heartbeat(HeartbeatResponse::default()),
        ResponseKind::Relay(Bytes::new()),
        ResponseKind::ReadShards(lags_in(&[])),
        ResponseKind::ReadShards(lags_in(&[9])),
        ResponseKind::RequestVote(RequestVoteResponse::default()),
        ResponseKind::Forward(ForwardResponse { outcome: Some(ForwardOutcome::Applied(entry)) }),
        ResponseKind::CatchUp(CatchUpResponse::default()),
    ] {
        assert!(
            exchanges().iter().all(|exchange| !(exchange.allows)(answer.clone())),
            "{answer:?}"
        );
    }
}

#[test]
fn a_request_is_relayed_only_once() {
    let relay = Relay::new(7, 0, Status {}.into());
    assert_eq!(relay.inner(), Some(Status {}.into()));
    assert_eq!(Relay::new(8, 0, relay.into()).inner(), None);
    assert_eq!(Relay { request: BYTES, ..Relay::default() }.inner(), None);
}
