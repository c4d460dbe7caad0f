//! A shard's acknowledgement in the form in which it travels.

use crate::generated::link::v1::command_response::Outcome;
use crate::generated::link::v1::{CommandResponse, Empty};
use crate::{Ack, ProposeError, Seq, ShardId};

impl From<Result<Ack, ProposeError>> for CommandResponse {
    fn from(answer: Result<Ack, ProposeError>) -> Self {
        let outcome = match answer {
            Ok(Ack::Applied) => Outcome::Applied(Empty {}),
            Ok(Ack::AppliedInPart) => Outcome::AppliedInPart(Empty {}),
            Ok(Ack::Duplicate) => Outcome::Duplicate(Empty {}),
            Ok(Ack::OutOfSequence(from)) => Outcome::OutOfSequence(from.0),
            Ok(Ack::DigestMismatch) => Outcome::DigestMismatch(Empty {}),
            Ok(Ack::ProducerClosed) => Outcome::ProducerClosed(Empty {}),
            Err(ProposeError::Unavailable { reason, .. }) => Outcome::Unavailable(reason),
            Err(ProposeError::Malformed { reason, .. }) => Outcome::Malformed(reason),
        };
        CommandResponse { outcome: Some(outcome), progress: None }
    }
}

impl CommandResponse {
    /// Returns the response as `shard` gave it.
    pub fn into_ack(self, shard: ShardId) -> Result<Ack, ProposeError> {
        // `Request::check` lets no empty response pass.
        match self.outcome.unwrap_or_else(|| Outcome::Unavailable("the answer is empty".into())) {
            Outcome::Applied(_) => Ok(Ack::Applied),
            Outcome::AppliedInPart(_) => Ok(Ack::AppliedInPart),
            Outcome::Duplicate(_) => Ok(Ack::Duplicate),
            Outcome::OutOfSequence(from) => Ok(Ack::OutOfSequence(Seq(from))),
            Outcome::DigestMismatch(_) => Ok(Ack::DigestMismatch),
            Outcome::ProducerClosed(_) => Ok(Ack::ProducerClosed),
            Outcome::Unavailable(reason) => Err(ProposeError::Unavailable { shard, reason }),
            Outcome::Malformed(reason) => Err(ProposeError::Malformed { shard, reason }),
        }
    }
}
