//! A shard rejects the batches of a producer that it has closed.

use bytes::Bytes;
use futures::future::try_join_all;
use tributary_proto::{DeltaBatch, Digest, ProducerMessage, Seq};
use tributary_store::StoreHandle;

use super::closed_stays_closed;
use crate::invariants::{Observed, Violation};

/// Proposes a further batch in the name of each closed producer, and checks that it is rejected.
pub(crate) async fn closed_refuses_batches(
    observed: &Observed,
    store: &StoreHandle,
) -> Result<(), Violation> {
    let checks = observed.closed().into_iter().map(|(shard, producer)| async move {
        let batch = DeltaBatch {
            producer,
            shard,
            seq: Seq(1),
            digest: Digest(0),
            watermark_ms: 0,
            payload: Bytes::new(),
        };
        let message = ProducerMessage::Batch(batch);
        let response = store.propose(shard, message.clone()).await;
        closed_stays_closed::check(true, shard, &message, &response)
    });
    try_join_all(checks).await.map(drop)
}
