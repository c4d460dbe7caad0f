//! Defines which response the protocol allows for each request.

use bytes::Bytes;

use crate::generated::link::v1::link_answer::Kind as AnswerKind;
use crate::generated::link::v1::link_request::Kind as RequestKind;
use crate::generated::link::v1::*;

/// A request of the link. Its type determines the type of the response, so callers have no
/// unexpected responses to handle.
pub trait Request: Clone + Into<RequestKind> {
    type Answer;

    /// Returns the content of a response, or `None` if the protocol does not allow that response to
    /// this request.
    fn check(&self, answer: AnswerKind) -> Option<Self::Answer>;
}

/// Implements [`Request`] for each line `Field(Request) -> Answer = check`. The matches in `name` have no default arm, so a
/// field of `LinkRequest` or `LinkAnswer` that lacks its line does not compile.
macro_rules! requests {
    ($($field:ident($request:ty) -> $answer:ty = |$asked:pat_param, $got:ident| $check:expr;)*) => {
        $(
            impl From<$request> for RequestKind {
                fn from(request: $request) -> Self {
                    RequestKind::$field(request)
                }
            }

            impl Request for $request {
                type Answer = $answer;

                fn check(&self, answer: AnswerKind) -> Option<$answer> {
                    match (self, answer) {
                        ($asked, AnswerKind::$field($got)) => $check,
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

        impl AnswerKind {
            pub fn name(&self) -> &'static str {
                match self {
                    AnswerKind::Unavailable(_) => "Unavailable",
                    AnswerKind::Rejected(_) => "Rejected",
                    AnswerKind::Elsewhere(_) => "Elsewhere",
                    $(AnswerKind::$field(_) => stringify!($field),)*
                }
            }
        }
    };
}

requests! {
    Hello(Hello) -> Welcome = |_, answer| welcome(&answer);
    Propose(Propose) -> CommandAnswer = |_, answer| answer.outcome.is_some().then_some(answer);
    Watermarks(Watermarks) -> Vec<CommandAnswer> =
        |request, answer| Some(answer.answers).filter(|answers| answers_each_shard(request, answers));
    Watch(Watch) -> WatchAnswer = |_, answer| Some(answer);
    ShareDecisions(ShareDecisions) -> SharedDecisions = |_, answer| Some(answer);
    Identify(Identify) -> CoreIdentity = |_, answer| Some(answer);
    Status(Status) -> Bytes = |_, answer| Some(answer);
    ReadShards(ReadShards) -> read_answer::Outcome =
        |request, answer| answer.outcome.filter(|outcome| names_requested_shards(request, outcome));
    CloseEdges(CloseEdges) -> Vec<u32> = |_, answer| Some(answer.shards);
    Delete(Delete) -> CommandAnswer = |_, answer| answer.outcome.is_some().then_some(answer);
    Join(Join) -> Bytes = |_, answer| Some(answer);
    Heartbeat(Heartbeat) -> HeartbeatAnswer =
        |request, answer| (answer.followers().count() == request.leaderships.len()).then_some(answer);
    Usage(Usage) -> UsageAnswer = |_, answer| Some(answer);
    AppendEntries(AppendEntries) -> append_answer::Outcome = |_, answer| answer.outcome;
    RequestVote(RequestVote) -> VoteAnswer = |_, answer| answer.vote.is_some().then_some(answer);
    Forward(Forward) -> forward_answer::Outcome = |_, answer| answer.outcome.filter(has_no_empty_answer);
    CatchUp(CatchUp) -> catch_up_answer::Outcome = |_, answer| answer.outcome;
    Export(Export) -> ExportAnswer = |_, answer| answer.vote.is_some().then_some(answer);
    ReadFile(ReadFile) -> Bytes = |_, answer| Some(answer);
    ReleaseExport(ReleaseExport) -> Empty = |_, answer| Some(answer);
    ReplicaSize(ReplicaSize) -> u64 = |_, answer| Some(answer);
    TransferLeadership(TransferLeadership) -> Empty = |_, answer| Some(answer);
}

/// The description of the cluster that a core sends to an edge.
#[derive(Clone, Copy, Debug)]
pub struct Welcome {
    pub cluster: [u8; 16],
    pub shards: u16,
    /// The format level that the cluster uses.
    pub level: u32,
}

fn welcome(answer: &HelloAnswer) -> Option<Welcome> {
    let cluster = answer.cluster[..].try_into().ok()?;
    let shards = u16::try_from(answer.shards).ok().filter(|shards| *shards > 0)?;
    Some(Welcome { cluster, shards, level: answer.level })
}

fn answers_each_shard(request: &Watermarks, answers: &[CommandAnswer]) -> bool {
    answers.len() == request.shards.len() && answers.iter().all(|answer| answer.outcome.is_some())
}

/// A core that rejects a read must name shards of the request, or it would be asked the same again
/// and again.
fn names_requested_shards(request: &ReadShards, outcome: &read_answer::Outcome) -> bool {
    let read_answer::Outcome::LagsIn(ShardList { shards }) = outcome else { return true };
    !shards.is_empty() && shards.iter().all(|shard| request.shards.contains(shard))
}

fn has_no_empty_answer(outcome: &forward_answer::Outcome) -> bool {
    let forward_answer::Outcome::Applied(entry) = outcome else { return true };
    entry.commands.iter().all(|answer| answer.outcome.is_some())
}
