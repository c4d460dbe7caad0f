//! A core in memory that checks batch numbers as a shard does. Tests can copy its state and make
//! its shards fail.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use async_trait::async_trait;
use parking_lot::Mutex;
use tributary_model::{BatchDecoder, DeltaSet};
use tributary_proto::{
    Ack, Digest, ProducerId, ProducerMessage, ProposeError, Seq, ShardId, Shards,
};
use xxhash_rust::xxh3::xxh3_128;

pub(crate) const SHARDS: u16 = 4;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Availability {
    #[default]
    Up,
    /// The shard applies nothing.
    Down,
    /// The shard applies what is proposed, and its responses are lost.
    LosesAnswers,
}

/// Spans by service and window, samples by series and time.
pub(crate) type Counted = BTreeMap<(String, i64), u64>;

#[derive(Clone, Debug, Default)]
pub(crate) struct CoreState {
    producers: BTreeMap<(ProducerId, ShardId), ProducerState>,
    decoder: BatchDecoder,
    pub(crate) counted: Counted,
}

#[derive(Clone, Debug, Default)]
struct ProducerState {
    /// The digest of each batch, in the order of their numbers.
    digests: Vec<Digest>,
    closed: bool,
}

#[derive(Default)]
pub(crate) struct Core {
    held: Mutex<CoreState>,
    availability: Mutex<[Availability; SHARDS as usize]>,
}

/// The connection of one edge process to the core. It ends with that process, even in the middle of
/// a proposal.
pub(crate) struct Link {
    pub(crate) core: Arc<Core>,
    pub(crate) is_up: AtomicBool,
}

impl Core {
    pub(crate) fn new(held: CoreState) -> Arc<Self> {
        Arc::new(Core { held: Mutex::new(held), availability: Mutex::default() })
    }

    pub(crate) fn link(self: &Arc<Self>) -> Arc<Link> {
        Arc::new(Link { core: Arc::clone(self), is_up: AtomicBool::new(true) })
    }

    pub(crate) fn held(&self) -> CoreState {
        self.held.lock().clone()
    }

    pub(crate) fn set_availability(&self, shard: usize, availability: Availability) {
        self.availability.lock()[shard] = availability;
    }

    /// Producers that a shard waits for.
    pub(crate) fn live(&self) -> Vec<ProducerId> {
        let held = self.held.lock();
        let live = held.producers.iter().filter(|(_, known)| !known.closed);
        live.map(|((producer, _), _)| *producer).collect()
    }
}

#[async_trait]
impl Shards for Link {
    async fn count(&self) -> u16 {
        SHARDS
    }

    async fn propose(&self, shard: ShardId, entry: ProducerMessage) -> Result<Ack, ProposeError> {
        tokio::task::yield_now().await;
        let away = || ProposeError::Unavailable { shard, reason: "the test says so".into() };
        let availability = self.core.availability.lock()[usize::from(shard.0)];
        if availability == Availability::Down || !self.is_up.load(Ordering::Relaxed) {
            return Err(away());
        }
        let answer = self.core.held.lock().apply(shard, &entry);
        if availability == Availability::LosesAnswers { Err(away()) } else { Ok(answer) }
    }
}

impl CoreState {
    fn apply(&mut self, shard: ShardId, entry: &ProducerMessage) -> Ack {
        let known = self.producers.entry((entry.producer(), shard)).or_default();
        let last = known.digests.len() as u64;
        let resend = Ack::OutOfSequence(Seq(last + 1));
        match entry {
            ProducerMessage::Close { .. } if known.closed => Ack::Duplicate,
            _ if known.closed => Ack::ProducerClosed,
            _ if entry.after().0 > last => resend,
            ProducerMessage::Gap { until, .. } => {
                known.digests.resize(until.0.max(last) as usize, Digest(0));
                Ack::Applied
            }
            ProducerMessage::Close { .. } => {
                known.closed = true;
                Ack::Applied
            }
            ProducerMessage::Watermark { .. } | ProducerMessage::Exemplars { .. } => Ack::Applied,
            ProducerMessage::Batch(batch) if batch.seq.0 <= last => {
                if known.digests[batch.seq.0 as usize - 1] == batch.digest {
                    Ack::Duplicate
                } else {
                    Ack::DigestMismatch
                }
            }
            ProducerMessage::Batch(batch) => {
                known.digests.push(batch.digest);
                let content = self.decoder.decode(&batch.payload).expect("a batch can be read");
                assert_eq!(xxh3_128(&batch.payload), batch.digest.0);
                self.count(&content.without_aggregates());
                Ack::Applied
            }
        }
    }

    fn count(&mut self, content: &DeltaSet) {
        for tenant_content in content.tenants.values() {
            let groups = tenant_content.layouts.values().flat_map(|layout| layout.groups.values());
            for group in groups {
                for (end, delta) in &group.windows {
                    let key = (group.group.service.to_string(), end.0);
                    *self.counted.entry(key).or_default() += delta.count / 1024;
                }
            }
            for series in tenant_content.samples.values() {
                for time in series.points.keys() {
                    *self.counted.entry(("sample".into(), time.as_ms())).or_default() += 1;
                }
            }
        }
    }
}
