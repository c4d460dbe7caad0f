//! Records all responses of the shards, which later responses and views must not contradict.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use parking_lot::{Mutex, MutexGuard};
use tokio::sync::{Notify, watch};
use tributary_link::ProtocolErrors;
use tributary_model::BatchDecoder;
use tributary_proto::{
    Ack, DeltaBatch, ProducerId, ProducerMessage, ProposeError, Seq, ShardId, Timeline,
};
use tributary_time::Timestamp;

use super::shards::{closed_stays_closed, never_forked};
use super::{RaftHistory, RemoteStore, SimAlertmanager, Violation, protocol_is_kept};
use crate::clock::now;
use crate::cluster::DestructiveFaults;
use crate::oracle::{HeldMetrics, Tally, tally_of};
use crate::trace::Trace;

#[derive(Clone)]
pub(crate) struct Observed {
    trace: Trace,
    /// The protocol errors that the links of all nodes have reported.
    pub(crate) protocol_errors: ProtocolErrors,
    /// The Alertmanager of all cores.
    pub(crate) delivered: SimAlertmanager,
    /// The server to which all cores send series by remote write.
    pub(crate) remote_store: RemoteStore,
    pub(crate) raft: RaftHistory,
    /// Signals a step of a recovery, which is a good moment for the next fault.
    pub(crate) recovering: Arc<Notify>,
    /// The region of the last edge that has closed a producer or learned of a new timeline.
    pub(crate) recovering_edge: watch::Sender<String>,
    destructive_faults: Arc<Mutex<DestructiveFaults>>,
    inner: Arc<Mutex<Inner>>,
}

/// What a shard has acknowledged of one producer, in the latest timeline in which it has.
#[derive(Clone, Copy, Default)]
pub(crate) struct Promise {
    timeline: Timeline,
    last_batch: u64,
    /// The number of the batch that was acknowledged most recently. It is below `last_batch` while
    /// an edge repeats batches after a crash.
    latest_answered: u64,
    is_closed: bool,
    has_watermark: bool,
}

/// A message of an edge, with the response.
pub(crate) struct Exchange<'a> {
    pub(crate) region: &'a str,
    pub(crate) shard: ShardId,
    pub(crate) message: ProducerMessage,
    /// What the shard had acknowledged before the message arrived.
    pub(crate) promise: Promise,
    pub(crate) timeline: Timeline,
    pub(crate) answer: Result<Ack, ProposeError>,
}

#[derive(Default)]
struct Inner {
    promises: BTreeMap<(ProducerId, ShardId), Promise>,
    counted: BTreeSet<(ShardId, ProducerId, Seq)>,
    last_progress: Timestamp,
    /// The content of the batches that each shard has acknowledged.
    acked: BTreeMap<ShardId, (Tally, HeldMetrics)>,
    /// The labels of the acknowledged batches, to which later ones may refer.
    decoder: BatchDecoder,
    violation: Option<Violation>,
}

impl Observed {
    pub(crate) fn new(trace: Trace) -> Self {
        Observed {
            trace,
            protocol_errors: ProtocolErrors::default(),
            delivered: SimAlertmanager::default(),
            remote_store: RemoteStore::default(),
            raft: RaftHistory::default(),
            recovering: Arc::default(),
            recovering_edge: watch::Sender::default(),
            destructive_faults: Arc::default(),
            inner: Arc::default(),
        }
    }

    pub(crate) fn destructive_faults(&self) -> MutexGuard<'_, DestructiveFaults> {
        self.destructive_faults.lock()
    }

    pub(crate) fn promise(&self, shard: ShardId, message: &ProducerMessage) -> Promise {
        self.inner.lock().promises.get(&(message.producer(), shard)).copied().unwrap_or_default()
    }

    /// Whether a shard has acknowledged this batch before.
    pub(crate) fn is_counted(&self, message: &ProducerMessage) -> bool {
        let ProducerMessage::Batch(batch) = message else { return false };
        self.inner.lock().counted.contains(&(batch.shard, batch.producer, batch.seq))
    }

    /// Records and checks a response.
    pub(crate) fn check_exchange(&self, exchange: &Exchange<'_>) {
        let Exchange { region, shard, ref message, promise, timeline, ref answer } = *exchange;
        self.trace.event(format_args!(
            "shard {shard}: {} -> {} in {timeline}",
            brief(message),
            brief_response(answer)
        ));
        if timeline > promise.timeline || matches!(message, ProducerMessage::Close { .. }) {
            self.recovering.notify_waiters();
            self.recovering_edge.send_replace(region.into());
        }
        let promise = if promise.timeline == timeline { promise } else { Promise::default() };
        let mut checked = closed_stays_closed::check(promise.is_closed, shard, message, answer);
        // A shard may know batches that an edge has lost with a part of its journal.
        if !self.destructive_faults().damaged_edges.contains(region) {
            let kept = if timeline == Timeline::default() { u64::MAX } else { promise.last_batch };
            checked = checked.and(never_forked::check(shard, Seq(kept), message, answer));
        }
        if let Err(violation) = checked {
            self.report(violation);
        }
        if matches!(answer, Ok(Ack::Applied | Ack::AppliedInPart | Ack::Duplicate)) {
            self.inner.lock().took(shard, timeline, message);
        }
    }

    /// The shards that know a producer, with the timelines in which they do.
    pub(crate) fn known(&self, producer: ProducerId) -> BTreeMap<ShardId, Timeline> {
        let inner = self.inner.lock();
        let own = inner.promises.range((producer, ShardId(0))..=(producer, ShardId(u16::MAX)));
        own.map(|((_, shard), promise)| (*shard, promise.timeline)).collect()
    }

    pub(crate) fn closed(&self) -> BTreeSet<(ShardId, ProducerId)> {
        let inner = self.inner.lock();
        let closed = inner.promises.iter().filter(|(_, promise)| promise.is_closed);
        closed.map(|((producer, shard), _)| (*shard, *producer)).collect()
    }

    pub(crate) fn acked(&self, shard: ShardId) -> (Tally, HeldMetrics) {
        self.inner.lock().acked.get(&shard).cloned().unwrap_or_default()
    }

    /// The last time at which a shard has made progress: it has acknowledged a batch of a producer
    /// that was not the same as the one before.
    pub(crate) fn last_progress(&self) -> Timestamp {
        self.inner.lock().last_progress
    }

    pub(crate) fn report(&self, violation: Violation) {
        self.inner.lock().violation.get_or_insert(violation);
    }

    /// Returns the first violation that was observed as an error, if there was one.
    pub(crate) fn check(&self) -> Result<(), Violation> {
        protocol_is_kept::check(&self.protocol_errors)?;
        self.inner.lock().violation.clone().map_or(Ok(()), Err)
    }
}

impl Inner {
    fn took(&mut self, shard: ShardId, timeline: Timeline, message: &ProducerMessage) {
        let producer = message.producer();
        let promise = self.promises.entry((producer, shard)).or_default();
        if promise.timeline < timeline {
            *promise = Promise { timeline, ..Promise::default() };
        }
        let is_latest = promise.timeline == timeline;
        promise.has_watermark |= is_latest && matches!(message, ProducerMessage::Watermark { .. });
        if is_latest && let ProducerMessage::Close { after, .. } = message {
            // A shard may forget a producer at once that has sent nothing but its end.
            promise.is_closed |= promise.has_watermark || *after > Seq(0);
        }
        let ProducerMessage::Batch(DeltaBatch { seq, payload, .. }) = message else { return };
        if is_latest && seq.0 > promise.last_batch {
            promise.last_batch = seq.0;
        }
        if is_latest && std::mem::replace(&mut promise.latest_answered, seq.0) != seq.0 {
            self.last_progress = now();
        }
        if self.counted.insert((shard, producer, *seq)) {
            let content = self.decoder.decode(payload);
            let content = content.expect("the shard has acknowledged the labels of its ids");
            let (spans, metrics) = self.acked.entry(shard).or_default();
            spans.merge(&tally_of(&content));
            metrics.add(&content);
        }
    }
}

fn brief(entry: &ProducerMessage) -> String {
    let producer = entry.producer();
    match entry {
        ProducerMessage::Watermark { after, watermark_ms, .. } => {
            format!("{producer} watermark {watermark_ms} after {after}")
        }
        ProducerMessage::Batch(batch) => {
            format!("{producer} batch {} of {} to {}", batch.seq, batch.digest, batch.watermark_ms)
        }
        ProducerMessage::Exemplars { payload, .. } => {
            format!("{producer} exemplars in {} bytes", payload.len())
        }
        ProducerMessage::Gap { from, until, .. } => {
            format!("{producer} gap from {from} to {until}")
        }
        ProducerMessage::Close { .. } => format!("{producer} close"),
    }
}

fn brief_response(answer: &Result<Ack, ProposeError>) -> String {
    match answer {
        Ok(answer) => format!("{answer:?}"),
        Err(error) => error.to_string(),
    }
}
