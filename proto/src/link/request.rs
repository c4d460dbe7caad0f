//! Defines which response the protocol allows for each request.

use bytes::Bytes;
use prost::Message;

use crate::generated::link::v1::link_request::Kind as RequestKind;
use crate::generated::link::v1::link_response::Kind as ResponseKind;
use crate::generated::link::v1::*;

/// A request of the link. Its type determines the type of the response, so callers have no
/// unexpected responses to handle.
pub trait Request: Clone + Into<RequestKind> {
    type Response;

    /// Returns the content of a response, or `None` if the protocol does not allow that response to
    /// this request.
    fn check(&self, answer: ResponseKind) -> Option<Self::Response>;
}

/// Implements [`Request`] for each line `Field(Request) -> Answer = check`. The matches in `name`
/// have no default arm, so a field of `LinkRequest` or `LinkResponse` that lacks its line does not
/// compile.
macro_rules! requests {
    ($($field:ident($request:ty) -> $answer:ty = |$asked:pat_param, $got:ident| $check:expr;)*) => {
        $(
            impl From<$request> for RequestKind {
                fn from(request: $request) -> Self {
                    RequestKind::$field(request)
                }
            }

            impl Request for $request {
                type Response = $answer;

                fn check(&self, answer: ResponseKind) -> Option<$answer> {
                    match (self, answer) {
                        ($asked, ResponseKind::$field($got)) => $check,
                        _ => None,
                    }
                }
            }
        )*

        impl RequestKind {
            #[cfg(test)]
            pub(super) const NAMES: &[&str] = &[$(stringify!($field)),*];

            pub fn name(&self) -> &'static str {
                match self {
                    $(RequestKind::$field(_) => stringify!($field),)*
                }
            }
        }

        impl ResponseKind {
            pub fn name(&self) -> &'static str {
                match self {
                    ResponseKind::Unavailable(_) => "Unavailable",
                    ResponseKind::Rejected(_) => "Rejected",
                    ResponseKind::Elsewhere(_) => "Elsewhere",
                    $(ResponseKind::$field(_) => stringify!($field),)*
                }
            }
        }
    };
}

requests! {
    Hello(Hello) -> Welcome = |_, answer| welcome(&answer);
    Propose(Propose) -> CommandResponse = |_, answer| answer.outcome.is_some().then_some(answer);
    ProposeBundle(ProposeBundle) -> Vec<CommandResponse> =
        |request, answer| Some(answer.answers).filter(|answers| answers_each_shard(request, answers));
    Watch(Watch) -> WatchResponse = |_, answer| Some(answer);
    ShareDecisions(ShareDecisions) -> SharedDecisions = |_, answer| Some(answer);
    ElectReplicas(ElectReplicas) -> ElectedReplicas =
        |request, answer| (answer.elected.len() == request.candidates.len()).then_some(answer);
    ListProducers(ListProducers) -> EdgeProducers = |_, answer| Some(answer);
    ReportLoss(ReportLoss) -> Empty = |_, answer| Some(answer);
    UpdateCopy(UpdateCopy) -> CopyUpdate = |_, answer| Some(answer);
    Identify(Identify) -> CoreIdentity = |_, answer| Some(answer);
    Status(Status) -> Bytes = |_, answer| Some(answer);
    ReadShards(ReadShards) -> read_response::Outcome =
        |request, answer| answer.outcome.filter(|outcome| names_requested_shards(request, outcome));
    CloseEdges(CloseEdges) -> Vec<u32> = |_, answer| Some(answer.shards);
    Delete(Delete) -> CommandResponse = |_, answer| answer.outcome.is_some().then_some(answer);
    Join(Join) -> Bytes = |_, answer| Some(answer);
    Heartbeat(Heartbeat) -> HeartbeatResponse =
        |request, answer| (answer.followers().count() == request.leaderships.len()).then_some(answer);
    Usage(Usage) -> UsageResponse = |_, answer| Some(answer);
    CompareRequests(CompareRequests) -> Empty = |_, answer| Some(answer);
    ShareNames(ShareNames) -> Empty = |_, answer| Some(answer);
    CountLabelSets(CountLabelSets) -> LabelSetCounts = |_, answer| Some(answer);
    FetchCa(FetchCa) -> FetchedCa = |_, answer| Some(answer);
    CheckIds(CheckIds) -> CheckedIds = |_, answer| Some(answer);
    Relay(Relay) -> ResponseKind = |_, answer| LinkResponse::decode(answer).ok()?.kind;
    AppendEntries(AppendEntries) -> append_response::Outcome = |_, answer| answer.outcome;
    RequestVote(RequestVote) -> RequestVoteResponse = |_, answer| answer.vote.is_some().then_some(answer);
    Forward(Forward) -> forward_response::Outcome = |_, answer| answer.outcome.filter(has_no_empty_answer);
    CatchUp(CatchUp) -> catch_up_response::Outcome = |_, answer| answer.outcome;
    Export(Export) -> ExportResponse = |_, answer| answer.vote.is_some().then_some(answer);
    ReadFile(ReadFile) -> Bytes = |_, answer| Some(answer);
    ReleaseExport(ReleaseExport) -> Empty = |_, answer| Some(answer);
    ReplicaSize(ReplicaSize) -> u64 = |_, answer| Some(answer);
    TransferLeadership(TransferLeadership) -> Empty = |_, answer| Some(answer);
}

/// A request of any kind, whose response is not checked. A core that relays a request leaves that
/// check to the sender.
impl Request for RequestKind {
    type Response = ResponseKind;

    fn check(&self, answer: ResponseKind) -> Option<ResponseKind> {
        Some(answer)
    }
}

impl Relay {
    pub fn new(core: u64, traffic: u32, request: RequestKind) -> Self {
        let request = LinkRequest { kind: Some(request), ..LinkRequest::default() };
        Relay { core, traffic, request: request.encode_to_vec().into() }
    }

    /// The request to pass on. It is `None` if that is malformed, or would be relayed once more.
    pub fn inner(&self) -> Option<RequestKind> {
        let request = LinkRequest::decode(self.request.clone()).ok()?.kind?;
        (!matches!(request, RequestKind::Relay(_))).then_some(request)
    }

    /// The response to a `Relay` whose inner request has got `answer`.
    pub fn response(answer: ResponseKind) -> ResponseKind {
        ResponseKind::Relay(LinkResponse { kind: Some(answer) }.encode_to_vec().into())
    }
}

/// The description of the cluster that a core sends to an edge.
#[derive(Clone, Copy, Debug)]
pub struct Welcome {
    pub cluster: [u8; 16],
    pub shards: u16,
    /// The format level that the cluster uses.
    pub level: u32,
    /// How far the edge's clock is ahead of the cluster time.
    pub clock_offset_ms: i64,
}

fn welcome(answer: &HelloResponse) -> Option<Welcome> {
    let cluster = answer.cluster[..].try_into().ok()?;
    let shards = u16::try_from(answer.shards).ok().filter(|shards| *shards > 0)?;
    Some(Welcome { cluster, shards, level: answer.level, clock_offset_ms: answer.clock_offset_ms })
}

fn answers_each_shard(request: &ProposeBundle, answers: &[CommandResponse]) -> bool {
    answers.len() == request.shards.len() && answers.iter().all(|answer| answer.outcome.is_some())
}

/// Whether a core that reports lagging shards names at least one, and only shards of the request.
/// Otherwise it would be asked the same again and again.
fn names_requested_shards(request: &ReadShards, outcome: &read_response::Outcome) -> bool {
    let read_response::Outcome::LagsIn(ShardList { shards }) = outcome else { return true };
    !shards.is_empty() && shards.iter().all(|shard| request.shards.contains(shard))
}

fn has_no_empty_answer(outcome: &forward_response::Outcome) -> bool {
    let forward_response::Outcome::Applied(entry) = outcome else { return true };
    entry.commands.iter().all(|answer| answer.outcome.is_some())
}
