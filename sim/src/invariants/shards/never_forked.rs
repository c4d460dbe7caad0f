//! A producer uses a batch number for one content only, and a shard keeps what it has acknowledged
//! in its timeline. So no shard ever reports that a digest differs, that a batch is malformed, or
//! that such batches are missing.

use tributary_proto::{Ack, ProducerMessage, ProposeError, Seq, ShardId};

use crate::invariants::{Violation, violated};

const NAME: &str = "never forked";

/// Checks that a shard's response reports no conflicting, malformed or missing batch. A shard that
/// was rebuilt may lack the batches after `kept`.
pub(crate) fn check(
    shard: ShardId,
    kept: Seq,
    entry: &ProducerMessage,
    response: &Result<Ack, ProposeError>,
) -> Result<(), Violation> {
    let producer = entry.producer();
    match response {
        Ok(Ack::OutOfSequence(from)) if *from > kept => Ok(()),
        Ok(Ack::DigestMismatch | Ack::OutOfSequence(_)) | Err(ProposeError::Malformed { .. }) => {
            violated(NAME, format!("shard {shard} answers producer {producer} with {response:?}"))
        }
        _ => Ok(()),
    }
}
