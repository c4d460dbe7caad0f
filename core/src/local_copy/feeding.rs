//! Moves the edge's messages for all shards to the one shard of its copy.
//!
//! Each start of the copy is a producer of its own, which numbers the batches anew. So the copy
//! depends on no earlier message, and gets each at most once.

use std::time::Duration;

use tokio::time::Instant;
use tributary_proto::{Ack, BootId, DeltaBatch, ProducerId, ProducerMessage, Seq, ShardId, Shards};
use tributary_raft::Cluster;
use tributary_runtime::Shutdown;
use tributary_time::{Millis, Timestamp};

use super::LocalCopy;
use super::error::CopyError;

const SHARD: ShardId = ShardId(0);
/// The most messages that are proposed at once: a flush for the usual number of shards.
const MAX_MESSAGES: usize = 64;
/// The minimum interval between two times that the local copy asks its edge to send the labels of
/// its series again. It is long because the cores get those labels too, at a cost.
const LABELS_EVERY: Duration = Duration::from_secs(300);
/// How far the first watermark of a new local copy is behind the clock.
const FIRST_LAG: Millis = Millis::from_secs(15);

/// Moves the edge's messages from the copy's queue to its shard. Returns when a shutdown is
/// requested and the queue is empty.
pub(super) async fn feed(
    copy: &LocalCopy,
    cluster: &Cluster,
    shutdown: Shutdown,
) -> Result<(), CopyError> {
    let producer = ProducerId { edge: copy.edge.id(), boot: BootId(rand::random()) };
    replace_producers(cluster, producer, copy.clock.now()).await?;
    copy.queue.ask_for_labels();
    let mut labels_asked = Instant::now();
    let mut seq = Seq(0);
    loop {
        let mut messages = copy.queue.take(MAX_MESSAGES);
        if messages.is_empty() {
            tokio::select! {
                biased;
                () = copy.queue.filled() => continue,
                () = shutdown.requested() => return Ok(()),
            }
        }
        for message in &mut messages {
            renumber(message, producer, &mut seq);
        }
        let is_batch = |message: &ProducerMessage| matches!(message, ProducerMessage::Batch(_));
        for chunk in messages.chunk_by(|first, next| is_batch(first) && is_batch(next)) {
            let acks = match chunk {
                [message] => vec![cluster.propose(SHARD, message.clone()).await],
                batches => cluster.propose_batch_range(SHARD, batches).await,
            };
            for ack in acks {
                match ack.map_err(CopyError::shard)? {
                    Ack::AppliedInPart if labels_asked.elapsed() >= LABELS_EVERY => {
                        copy.queue.ask_for_labels();
                        labels_asked = Instant::now();
                    }
                    Ack::Applied | Ack::AppliedInPart | Ack::Duplicate => {}
                    refusal => return Err(CopyError::Shard(format!("it responds {refusal:?}"))),
                }
            }
        }
    }
}

/// Registers `producer` in the local copy's shard, and closes the producers of the copy's earlier
/// starts. The new producer takes over their lowest watermark.
async fn replace_producers(
    cluster: &Cluster,
    producer: ProducerId,
    now: Timestamp,
) -> Result<(), CopyError> {
    let earlier = cluster.producers(SHARD, producer.edge).await.map_err(CopyError::Shard)?.open;
    let watermarks = earlier.iter().filter_map(|open| open.watermark_ms).map(Timestamp::from_ms);
    let watermark = watermarks.min().unwrap_or(now - FIRST_LAG);
    let first =
        ProducerMessage::Watermark { producer, after: Seq(0), watermark_ms: watermark.as_ms() };
    let closes = earlier
        .iter()
        .map(|open| ProducerMessage::Close { producer: open.id(producer.edge), after: Seq(0) });
    for message in [first].into_iter().chain(closes).collect::<Vec<_>>() {
        cluster.propose(SHARD, message).await.map_err(CopyError::shard)?;
    }
    Ok(())
}

/// Rewrites a message of the edge as one of the copy's own producer, for the copy's only shard.
/// `seq` is the number of that producer's last batch, and is advanced for a batch.
fn renumber(message: &mut ProducerMessage, own: ProducerId, seq: &mut Seq) {
    match message {
        ProducerMessage::Batch(batch) => {
            *seq = seq.next();
            // The batch's watermark holds only for its own shard.
            let watermark_ms = i64::MIN;
            *batch = DeltaBatch {
                producer: own,
                shard: SHARD,
                seq: *seq,
                watermark_ms,
                ..batch.clone()
            };
        }
        ProducerMessage::Watermark { producer, after, .. } => {
            *producer = own;
            *after = *seq;
        }
        ProducerMessage::Exemplars { producer, .. } => *producer = own,
        ProducerMessage::Gap { .. } | ProducerMessage::Close { .. } => {
            unreachable!("the edge queues no such messages")
        }
    }
}
