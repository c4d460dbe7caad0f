//! Sends the messages for many shards in one request (decision 0090).
//!
//! Each flush wakes the senders of all shards at once. The first of them opens a bundle, which the
//! others join within a few milliseconds. A core responds when all shards of a bundle have, so
//! messages that take longer travel in bundles of their own.
//!
//! From format level 2 on, a bundle is packed and compressed, and may have several consecutive
//! batches for one shard (decision 0108).

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::{Notify, oneshot};
use tokio::time::{Instant, timeout};
use tributary_link::Link;
use tributary_proto::link::{CommandResponse, ProposeBundle};
use tributary_proto::{ProducerMessage, ShardId};
use tributary_runtime::off_runtime_if_large;
use tributary_wal::message::{MAX_BUNDLE_BYTES, encode_bundle, encode_message};
use tributary_wal::packed_bundle::{MAX_PACKED_MESSAGES, pack_bundle};

use crate::delivery::joined_cluster::JoinedCluster;
use crate::delivery::outbox::MAX_MESSAGES_PER_SEND;

/// The longest time for which a bundle waits for the messages of further shards.
const GATHER_TIME: Duration = Duration::from_millis(10);
/// The maximum payload of one shard in a bundle, in bytes. A larger message gains nothing from a
/// bundle.
pub(crate) const MAX_PAYLOAD_BYTES: usize = MAX_BUNDLE_BYTES / 8;

pub(crate) struct Bundles {
    link: Arc<Link>,
    /// The bundles that still accept messages. Each shard is in at most one, since its sender waits
    /// for the response.
    open: Mutex<BTreeMap<(Lane, Form), Arc<Bundle>>>,
    /// The shards whose last response was slow, or was not an acknowledgement.
    failing: Mutex<BTreeSet<ShardId>>,
}

/// How the messages of a bundle are encoded on the link.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Form {
    /// Each shard has one message in the bundle, which is encoded as a record of its own. It is
    /// used while the cluster's format level does not allow packed bundles.
    Records,
    Packed,
}

/// The class of a bundle. Messages that take longer have their own lane, so that they do not delay
/// the others.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Lane {
    Data,
    /// Bundles of watermarks only. A core holds watermarks back longer than batches, to combine
    /// them.
    Watermarks,
    Failing,
}

#[derive(Default)]
struct Bundle {
    parts: Mutex<Vec<BundlePart>>,
    filled: Notify,
}

/// The messages for one shard in a bundle, and the channel for the shard's responses.
struct BundlePart {
    shard: ShardId,
    messages: Vec<ProducerMessage>,
    payload_bytes: usize,
    answers: oneshot::Sender<Result<Vec<CommandResponse>, String>>,
}

impl Bundles {
    pub(crate) fn new(link: Arc<Link>) -> Arc<Self> {
        Arc::new(Bundles { link, open: Mutex::default(), failing: Mutex::default() })
    }

    /// Sends messages with the next bundle, and returns the shard's response to each.
    pub(crate) async fn send(
        self: &Arc<Self>,
        cluster: JoinedCluster,
        form: Form,
        shard: ShardId,
        messages: Vec<ProducerMessage>,
    ) -> Result<Vec<CommandResponse>, String> {
        let lane = match messages[..] {
            _ if self.failing.lock().contains(&shard) => Lane::Failing,
            [ProducerMessage::Watermark { .. }] => Lane::Watermarks,
            _ => Lane::Data,
        };
        let (answers, answered) = oneshot::channel();
        let payload_bytes = messages.iter().map(ProducerMessage::payload_bytes).sum();
        self.add(cluster, lane, form, BundlePart { shard, messages, payload_bytes, answers });
        let began = Instant::now();
        let responses = answered.await.map_err(|_| "the edge is stopping")??;
        let is_acked = responses.iter().all(|response| response.progress.is_some());
        if is_acked && began.elapsed() < ProposeBundle::STRAGGLER_TIMEOUT {
            self.failing.lock().remove(&shard);
        } else {
            self.failing.lock().insert(shard);
        }
        Ok(responses)
    }

    fn add(self: &Arc<Self>, cluster: JoinedCluster, lane: Lane, form: Form, part: BundlePart) {
        let mut open = self.open.lock();
        let bundle = Arc::clone(open.entry((lane, form)).or_insert_with(|| {
            let bundle = Arc::<Bundle>::default();
            tokio::spawn(self.clone().send_bundle(cluster, form, bundle.clone()));
            bundle
        }));
        let mut parts = bundle.parts.lock();
        parts.push(part);
        let bytes: usize = parts.iter().map(|part| part.payload_bytes).sum();
        let messages: usize = parts.iter().map(|part| part.messages.len()).sum();
        if parts.len() == usize::from(cluster.shards)
            || bytes + MAX_PAYLOAD_BYTES > MAX_BUNDLE_BYTES
            || messages + MAX_MESSAGES_PER_SEND > MAX_PACKED_MESSAGES
        {
            open.remove(&(lane, form));
            bundle.filled.notify_one();
        }
    }

    async fn send_bundle(self: Arc<Self>, cluster: JoinedCluster, form: Form, bundle: Arc<Bundle>) {
        let _ = timeout(GATHER_TIME, bundle.filled.notified()).await;
        self.open.lock().retain(|_, open| !Arc::ptr_eq(open, &bundle));
        let mut parts = std::mem::take(&mut *bundle.parts.lock());
        // The same order in each bundle compresses better.
        parts.sort_by_key(|part| part.shard);
        let shards =
            parts.iter().flat_map(|part| part.messages.iter().map(|_| u32::from(part.shard.0)));
        let request = ProposeBundle {
            cluster: cluster.cluster.0.to_vec().into(),
            shards: shards.collect(),
            is_packed: form == Form::Packed,
        };
        let messages = parts.iter().flat_map(|part| &part.messages);
        let payload_bytes = parts.iter().map(|part| part.payload_bytes).sum();
        let bulk = off_runtime_if_large(payload_bytes, || match form {
            Form::Records => {
                let records: Vec<_> = messages.map(encode_message).collect();
                encode_bundle(records.iter())
            }
            Form::Packed => pack_bundle(messages),
        });
        let answers = match form {
            Form::Records => self.link.ask(request, bulk).await,
            Form::Packed => self.link.ask_compressed(request, bulk).await,
        };
        let mut answers = answers.map(Vec::into_iter).map_err(|error| error.to_string());
        for part in parts {
            let own =
                answers.as_mut().map(|responses| responses.take(part.messages.len()).collect());
            // The shard's sender may have stopped.
            let _ = part.answers.send(own.map_err(|reason| reason.clone()));
        }
    }
}
