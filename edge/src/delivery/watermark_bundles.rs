//! Sends the watermarks of many shards in one request.
//!
//! Each flush wakes the senders of all shards at once. Those without a batch have the same
//! watermark to send. The first of them opens a bundle, which the others join within a few
//! milliseconds.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use tokio::sync::oneshot;
use tributary_link::Link;
use tributary_proto::link::{CommandResponse, Watermarks};
use tributary_proto::{ProducerId, Seq, ShardId};

/// The time for which a bundle stays open.
const GATHER_TIME: Duration = Duration::from_millis(20);

pub(crate) struct WatermarkBundles {
    link: Arc<Link>,
    /// The open bundles. Each shard is in one at most, since its sender waits for the response.
    open: Mutex<BTreeMap<BundleKey, Vec<BundledShard>>>,
}

/// The fields that all watermarks of a bundle have in common.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct BundleKey {
    pub(crate) cluster: Bytes,
    pub(crate) producer: ProducerId,
    pub(crate) watermark_ms: i64,
}

struct BundledShard {
    shard: ShardId,
    after: Seq,
    answer: oneshot::Sender<Result<CommandResponse, String>>,
}

impl WatermarkBundles {
    pub(crate) fn new(link: Arc<Link>) -> Arc<Self> {
        Arc::new(WatermarkBundles { link, open: Mutex::default() })
    }

    /// Sends a watermark with the next bundle, and returns the shard's response.
    pub(crate) async fn send(
        self: &Arc<Self>,
        key: BundleKey,
        shard: ShardId,
        after: Seq,
    ) -> Result<CommandResponse, String> {
        let (answer, answered) = oneshot::channel();
        let open_bundle = |key: &BundleKey| {
            tokio::spawn(self.clone().send_bundle(key.clone()));
            Vec::new()
        };
        self.open.lock().entry(key).or_insert_with_key(open_bundle).push(BundledShard {
            shard,
            after,
            answer,
        });
        answered.await.map_err(|_| "the edge is stopping")?
    }

    async fn send_bundle(self: Arc<Self>, key: BundleKey) {
        tokio::time::sleep(GATHER_TIME).await;
        let bundle = self.open.lock().remove(&key).unwrap_or_default();
        let request = Watermarks {
            cluster: key.cluster,
            edge: key.producer.edge.0.to_vec().into(),
            boot: key.producer.boot.0.to_vec().into(),
            watermark_ms: key.watermark_ms,
            shards: bundle.iter().map(|bundled| bundled.shard.0.into()).collect(),
            after: bundle.iter().map(|bundled| bundled.after.0).collect(),
        };
        let answers = self.link.ask(request, Bytes::new()).await;
        for (position, bundled) in bundle.into_iter().enumerate() {
            let answer = answers.as_ref().map(|answers| answers[position].clone());
            // The shard's sender may have stopped.
            let _ = bundled.answer.send(answer.map_err(ToString::to_string));
        }
    }
}
