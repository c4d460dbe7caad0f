//! Sends the messages for many shards in one request (decision 0090).
//!
//! Each flush wakes the senders of all shards at once. The first of them opens a bundle, which the
//! others join within a few milliseconds. A core responds when all shards of a bundle have, so
//! messages that take longer travel in bundles of their own.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use tokio::sync::{Notify, oneshot};
use tokio::time::{Instant, timeout};
use tributary_link::Link;
use tributary_proto::link::{CommandResponse, ProposeBundle};
use tributary_proto::{ProducerMessage, ShardId};
use tributary_wal::message::{MAX_BUNDLE_BYTES, encode_bundle, encode_message};

use crate::delivery::joined_cluster::JoinedCluster;

/// The longest time for which a bundle stays open.
const GATHER_TIME: Duration = Duration::from_millis(10);
/// A larger message gains nothing from a bundle.
pub(crate) const MAX_PAYLOAD_BYTES: usize = MAX_BUNDLE_BYTES / 8;

pub(crate) struct Bundles {
    link: Arc<Link>,
    /// Each shard is in one bundle at most, since its sender waits for the response.
    open: Mutex<BTreeMap<Lane, Arc<Bundle>>>,
    /// The shards whose last response was slow, or no acknowledgement.
    failing: Mutex<BTreeSet<ShardId>>,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Lane {
    Data,
    /// A core lets watermarks wait longer for others than batches.
    Watermarks,
    Failing,
}

#[derive(Default)]
struct Bundle {
    messages: Mutex<Vec<BundledMessage>>,
    filled: Notify,
}

struct BundledMessage {
    shard: ShardId,
    record: Bytes,
    payload_bytes: usize,
    answer: oneshot::Sender<Result<CommandResponse, String>>,
}

impl Bundles {
    pub(crate) fn new(link: Arc<Link>) -> Arc<Self> {
        Arc::new(Bundles { link, open: Mutex::default(), failing: Mutex::default() })
    }

    /// Sends a message with the next bundle, and returns the shard's response.
    pub(crate) async fn send(
        self: &Arc<Self>,
        cluster: JoinedCluster,
        shard: ShardId,
        message: &ProducerMessage,
    ) -> Result<CommandResponse, String> {
        let lane = match message {
            _ if self.failing.lock().contains(&shard) => Lane::Failing,
            ProducerMessage::Watermark { .. } => Lane::Watermarks,
            _ => Lane::Data,
        };
        let (answer, answered) = oneshot::channel();
        let record = encode_message(message);
        let payload_bytes = message.payload_bytes();
        self.add(cluster, lane, BundledMessage { shard, record, payload_bytes, answer });
        let began = Instant::now();
        let response = answered.await.map_err(|_| "the edge is stopping")??;
        if response.progress.is_some() && began.elapsed() < ProposeBundle::STRAGGLER_TIMEOUT {
            self.failing.lock().remove(&shard);
        } else {
            self.failing.lock().insert(shard);
        }
        Ok(response)
    }

    fn add(self: &Arc<Self>, cluster: JoinedCluster, lane: Lane, message: BundledMessage) {
        let mut open = self.open.lock();
        let bundle = Arc::clone(open.entry(lane).or_insert_with(|| {
            let bundle = Arc::<Bundle>::default();
            tokio::spawn(self.clone().send_bundle(cluster, bundle.clone()));
            bundle
        }));
        let mut messages = bundle.messages.lock();
        messages.push(message);
        let bytes: usize = messages.iter().map(|message| message.payload_bytes).sum();
        if messages.len() == usize::from(cluster.shards)
            || bytes + MAX_PAYLOAD_BYTES > MAX_BUNDLE_BYTES
        {
            open.remove(&lane);
            bundle.filled.notify_one();
        }
    }

    async fn send_bundle(self: Arc<Self>, cluster: JoinedCluster, bundle: Arc<Bundle>) {
        let _ = timeout(GATHER_TIME, bundle.filled.notified()).await;
        self.open.lock().retain(|_, open| !Arc::ptr_eq(open, &bundle));
        let messages = std::mem::take(&mut *bundle.messages.lock());
        let request = ProposeBundle {
            cluster: cluster.cluster.0.to_vec().into(),
            shards: messages.iter().map(|message| message.shard.0.into()).collect(),
        };
        let bulk = encode_bundle(messages.iter().map(|message| &message.record));
        let answers = self.link.ask(request, bulk).await;
        for (position, message) in messages.into_iter().enumerate() {
            let answer = answers.as_ref().map(|answers| answers[position].clone());
            // The shard's sender may have stopped.
            let _ = message.answer.send(answer.map_err(ToString::to_string));
        }
    }
}
