//! A producer uses a batch number for one content only, and a shard keeps what it acknowledged. So
//! no shard ever reports that a digest differs, that a batch is malformed, or that batches are
//! missing.

use tributary_proto::{Ack, ProducerMessage, ProposeError, ShardId};

use crate::invariants::{Violation, violated};

const NAME: &str = "never forked";

pub(crate) fn check(
    shard: ShardId,
    entry: &ProducerMessage,
    answer: &Result<Ack, ProposeError>,
) -> Result<(), Violation> {
    let producer = entry.producer();
    match answer {
        Ok(Ack::DigestMismatch | Ack::OutOfSequence(_)) | Err(ProposeError::Malformed { .. }) => {
            violated(NAME, format!("shard {shard} answers producer {producer} with {answer:?}"))
        }
        _ => Ok(()),
    }
}
