//! Once a shard has responded that a producer is closed, it accepts no more batches of it, and the
//! producer's watermark no longer limits the completeness time. Crashes do not change that.

use tributary_proto::{Ack, ProducerId, ProducerMessage, ProposeError, ShardId};
use tributary_store::View;

use crate::invariants::{Violation, violated};

const NAME: &str = "a closed producer stays closed";

pub(crate) fn check(
    was_closed: bool,
    shard: ShardId,
    entry: &ProducerMessage,
    response: &Result<Ack, ProposeError>,
) -> Result<(), Violation> {
    let producer = entry.producer();
    match (entry, response) {
        _ if !was_closed => Ok(()),
        (_, Ok(Ack::ProducerClosed)) | (ProducerMessage::Close { .. }, Ok(Ack::Duplicate)) => {
            Ok(())
        }
        (_, Err(error)) if error.is_retryable() => Ok(()),
        _ => {
            violated(NAME, format!("shard {shard} answers {response:?} in the name of {producer}"))
        }
    }
}

/// Checks that a shard's view lists no closed producer as live. `closed` must have been read before
/// the view was taken.
pub(crate) fn closed_is_not_live(
    closed: &std::collections::BTreeSet<(ShardId, ProducerId)>,
    shard: ShardId,
    view: &View,
) -> Result<(), Violation> {
    for (producer, _) in view.completeness().live.iter() {
        if closed.contains(&(shard, *producer)) {
            return violated(NAME, format!("shard {shard} has {producer} among the live"));
        }
    }
    Ok(())
}
