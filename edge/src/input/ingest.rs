//! The handle by which requests reach an edge, and the queue in which their records wait for the
//! journal. Capacity in that queue is reserved first, so that a request can still be given up. A
//! full queue causes backpressure.

use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use futures::future::BoxFuture;
use tokio::sync::{mpsc, oneshot};
use tokio::time::Instant;
use tributary_access::Volume;
use tributary_model::{Exemplar, Labels, RequestSamples, RequestSamplesBuilder, Tenant};
use tributary_otlp::{ClaimedCalls, Config, RequestDeltas};
use tributary_proto::{EdgeId, ProducerId};
use tributary_receivers::{IngestError, MemoryLimits, SourceOffset, SourceOffsets};
use tributary_runtime::{Budget, Clock, Metric, Permit, off_runtime_if_large};
use tributary_time::{Millis, NanoTimestamp, Timestamp};
use tributary_wal::MAX_RECORD_BYTES;
use twox_hash::XxHash3_128;
use xxhash_rust::xxh3::xxh3_64;

use crate::dedup::{Dedup, Fingerprint, RegistrationGuard, RunningTime, Uptime};
use crate::exemplars::{ExemplarTraces, KeepTraces};
use crate::input::pods::Pods;
use crate::input::tenants::{EdgeTenant, Tenants};
use crate::journal::record::{Record, RequestHeader};
use crate::metrics::{EdgeMetrics, RequestCounts};
use crate::source_feeds::{CompleteAt, SourceFeeds};
use crate::totals::TotalsHandle;

/// A sample that is stored as it is, such as one of the node's own metrics.
#[derive(Clone, Debug)]
pub struct Sample {
    pub labels: Labels,
    pub time: Timestamp,
    pub value: f64,
}

/// Passes requests to an edge. Receivers hold a clone of it.
#[derive(Clone)]
pub struct EdgeHandle {
    pub(crate) producer: ProducerId,
    pub(crate) config: Arc<Config>,
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) running: RunningTime,
    pub(crate) metrics: Arc<EdgeMetrics>,
    pub(crate) tenants: Arc<Tenants>,
    pub(crate) dedup: Dedup,
    /// The queue in which records wait for the sequencer to write them to the journal.
    /// `queue_bytes` limits their total size.
    pub(crate) commands: mpsc::UnboundedSender<Command>,
    pub(crate) totals: TotalsHandle,
    pub(crate) queue_bytes: Budget,
    pub(crate) journal_limit_bytes: u64,
    pub(crate) memory_limits: MemoryLimits,
    pub(crate) pods: Option<Arc<Pods>>,
    pub(crate) recovered_offsets: Arc<SourceOffsets>,
    pub(crate) keep_traces: Arc<OnceLock<KeepTraces>>,
}

/// A record that waits for the journal.
pub(crate) struct Command {
    pub(crate) record: Bytes,
    pub(crate) payload: CommandPayload,
    pub(crate) answer: oneshot::Sender<Result<(), IngestError>>,
    pub(crate) queued_at: Instant,
    pub(crate) _permit: Permit,
}

pub(crate) enum CommandPayload {
    Request(Box<PendingRequest>),
    Samples(RequestSamples, SampleDelivery),
}

/// When samples are sent to their shards.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SampleDelivery {
    /// The samples are sent about a second later, together with others that arrive meanwhile.
    Soon,
    /// The samples are sent with the next window of spans, which saves a message to each shard.
    WithWindow,
}

/// A request whose record is being written. It is merged into the open windows after the sync.
pub(crate) struct PendingRequest {
    pub(crate) tenant: Tenant,
    pub(crate) deltas: RequestDeltas,
    /// The configuration of the request's tenant, which has the layout of the deltas.
    pub(crate) config: Arc<Config>,
    pub(crate) exemplars: Vec<Exemplar>,
    pub(crate) counts: RequestCounts,
    pub(crate) uptime: Uptime,
    /// The calls to language models that this request has claimed, so that each counts once even if
    /// several spans describe it. This field is dropped before `registered`, so that the claims are
    /// undone before a retry can begin.
    pub(crate) model_calls: Option<ClaimedCalls>,
    pub(crate) registered: RegistrationGuard,
    pub(crate) offset: Option<SourceOffset>,
}

impl PendingRequest {
    fn bytes(&self) -> usize {
        self.deltas.bytes()
            + self.exemplars.capacity() * size_of::<Exemplar>()
            + self.model_calls.as_ref().map_or(0, ClaimedCalls::bytes)
    }
}

/// A record for which the journal's queue has capacity. If it is dropped, nothing is written.
#[must_use = "it is not written yet"]
pub(crate) struct ReservedRecord {
    record: Bytes,
    payload: CommandPayload,
    permit: Permit,
}

/// The samples of a request in parts, which are written one after the other under one reservation
/// in the journal's queue.
#[must_use = "they are not written yet"]
pub(crate) struct ReservedParts {
    parts: Vec<RequestSamples>,
    permit: Permit,
}

impl ReservedParts {
    /// The capacity of the journal's queue that is reserved for these parts, in bytes.
    pub(crate) fn bytes(&self) -> usize {
        self.permit.amount()
    }
}

/// The approximate memory of a `Command` without its record and payload, in bytes. It counts
/// against the journal's queue, so that the queue also limits many small commands.
const COMMAND_BYTES: usize = 512;
/// How far back the first watermark of a Kafka source lies at most. A last message that is older rather
/// shows an idle topic or a wrong clock, and a watermark that is a day old holds no alerts.
const MAX_SOURCE_DOWNTIME: Millis = Millis::from_hours(12);

impl EdgeHandle {
    /// The edge's id, which it keeps over restarts.
    pub fn id(&self) -> EdgeId {
        self.producer.edge
    }

    pub fn metrics(&self) -> &Arc<EdgeMetrics> {
        &self.metrics
    }

    /// Returns all metrics of the edge, after updating the gauges that are measured on demand.
    pub fn collect(&self) -> Vec<Metric> {
        self.metrics.queue_bytes.set(self.queue_bytes.used() as u64);
        self.metrics.model_calls_bytes.set(self.tenants.model_calls.bytes() as u64);
        self.metrics.observe_time(self.clock.now());
        self.metrics.collect()
    }

    /// The handle for reading each group's totals, which count from the first such read.
    pub fn totals(&self) -> &TotalsHandle {
        &self.totals
    }

    /// Returns the offsets up to which earlier processes have counted the partitions of Kafka.
    pub fn recovered_offsets(&self) -> &SourceOffsets {
        &self.recovered_offsets
    }

    /// Names all Kafka sources, once. Each holds the watermark for what it feeds. Until it has caught up for
    /// the first time, that is the time of the last message that an earlier process has counted.
    pub fn start_sources(&self, sources: Vec<(Tenant, CompleteAt)>) {
        let now = self.clock.now();
        let times = self.recovered_offsets.iter().map(|offset| offset.time);
        let last = times.filter(|time| *time > Timestamp::EPOCH).max().unwrap_or(now);
        self.metrics.sources.start(sources, last.clamp(now - MAX_SOURCE_DOWNTIME, now));
    }

    pub fn sources(&self) -> &SourceFeeds {
        &self.metrics.sources
    }

    pub fn config(&self) -> &Config {
        &self.config
    }

    /// Registers a callback to which the edge passes the traces of exemplars before it sends the
    /// exemplars. Only the first call has an effect.
    pub fn keep_exemplar_traces(
        &self,
        keep: impl Fn(ExemplarTraces) -> BoxFuture<'static, ()> + Send + Sync + 'static,
    ) {
        let _ = self.keep_traces.set(Box::new(keep));
    }

    /// Stores samples as they are. They go through the journal, like spans.
    pub async fn ingest_samples(
        &self,
        tenant: &Tenant,
        samples: Vec<Sample>,
        delivery: SampleDelivery,
    ) -> Result<(), IngestError> {
        let mut request = RequestSamplesBuilder::new(tenant);
        for Sample { labels, time, value } in &samples {
            request.add(&mut labels.iter().collect(), &[(*time, (*value).into())]);
        }
        self.ingest_series(request.finish(), delivery).await
    }

    /// Stores samples through the journal, for a caller that has already encoded their labels.
    pub async fn ingest_series(
        &self,
        content: RequestSamples,
        delivery: SampleDelivery,
    ) -> Result<(), IngestError> {
        if content.is_empty() {
            return Ok(());
        }
        self.check_limits()?;
        let sender = self.tenants.get(content.tenant());
        self.write(&sender, self.reserve_samples(content, delivery)?).await
    }

    pub(crate) fn reserve_samples(
        &self,
        content: RequestSamples,
        delivery: SampleDelivery,
    ) -> Result<ReservedRecord, IngestError> {
        let (record, payload) = self.encode_samples(content, delivery);
        self.reserve(record, payload, 0)
    }

    /// Reserves capacity in the journal's queue for samples that are written in parts. The
    /// reservation covers the largest part, which is in memory twice while it is written.
    pub(crate) fn reserve_parts(
        &self,
        parts: Vec<RequestSamples>,
    ) -> Result<ReservedParts, IngestError> {
        let bytes = parts.iter().map(|part| COMMAND_BYTES + 2 * part.bytes()).max();
        Ok(ReservedParts { permit: self.acquire_queue(bytes.unwrap_or(0), 0)?, parts })
    }

    /// Writes a request's samples to the journal, one record for each part, and returns when the
    /// last one is synced.
    pub(crate) async fn write_parts(
        &self,
        sender: &EdgeTenant,
        ReservedParts { parts, mut permit }: ReservedParts,
        delivery: SampleDelivery,
    ) -> Result<(), IngestError> {
        let mut parts = parts.into_iter().peekable();
        while let Some(part) = parts.next() {
            let (record, payload) =
                off_runtime_if_large(part.bytes(), || self.encode_samples(part, delivery));
            // The last record takes the reservation along, since it may outlive this future.
            let bytes = if parts.peek().is_none() { permit.amount() } else { 0 };
            let permit = permit.split(bytes);
            self.write(sender, ReservedRecord { record, payload, permit }).await?;
        }
        Ok(())
    }

    fn encode_samples(
        &self,
        content: RequestSamples,
        delivery: SampleDelivery,
    ) -> (Bytes, CommandPayload) {
        let record = Record::Samples { producer: self.producer, content };
        let encoded = record.encode().into();
        let Record::Samples { content, .. } = record else { unreachable!("made above") };
        (encoded, CommandPayload::Samples(content, delivery))
    }

    /// Encodes the journal record of a request with deltas, and reserves capacity for it in the
    /// journal's queue. `held_bytes` is what the request has reserved there already for its
    /// samples.
    pub(crate) fn reserve_request(
        &self,
        sender: &EdgeTenant,
        fingerprint: Fingerprint,
        arrival: NanoTimestamp,
        pending: PendingRequest,
        held_bytes: usize,
    ) -> Result<ReservedRecord, IngestError> {
        let PendingRequest { uptime, offset, counts: RequestCounts { answer, .. }, .. } = pending;
        let header = RequestHeader {
            producer: self.producer,
            tenant: sender.account.tenant.clone(),
            fingerprint,
            config: self.config.version,
            arrival,
            uptime,
            answer,
            offset,
        };
        let record = header.record(&pending.deltas);
        self.reserve(record, CommandPayload::Request(Box::new(pending)), held_bytes)
    }

    /// Writes a record to the journal, and waits until it is synced. Once the future has been
    /// polled, the record is written even if the future is dropped.
    pub(crate) async fn write(
        &self,
        sender: &EdgeTenant,
        ReservedRecord { record, payload, permit }: ReservedRecord,
    ) -> Result<(), IngestError> {
        let volume = match payload {
            CommandPayload::Request(_) => Volume::Spans,
            CommandPayload::Samples(..) => Volume::Samples,
        };
        self.tenants.add_record(sender, volume, record.len());
        let (answer, synced) = oneshot::channel();
        let command =
            Command { record, payload, answer, queued_at: Instant::now(), _permit: permit };
        self.commands.send(command).map_err(|_| IngestError::Stopping)?;
        synced.await.unwrap_or(Err(IngestError::Stopping))
    }

    pub(crate) fn check_limits(&self) -> Result<(), IngestError> {
        if let Some(used_bytes) = self.memory_limits.used_above_soft_limit() {
            return Err(IngestError::Memory {
                used_bytes,
                limit_bytes: self.memory_limits.soft_bytes,
            });
        }
        self.metrics.check_disk()?;
        IngestError::if_full(self.metrics.journal_bytes.get(), self.journal_limit_bytes)?;
        if self.queue_bytes.free() == 0 {
            self.metrics.queue.refused.add(1);
            return Err(IngestError::Overload { waiting_bytes: self.queue_bytes.capacity() });
        }
        Ok(())
    }

    fn reserve(
        &self,
        record: Bytes,
        payload: CommandPayload,
        held_bytes: usize,
    ) -> Result<ReservedRecord, IngestError> {
        if record.len() > MAX_RECORD_BYTES {
            let bytes = record.len();
            return Err(IngestError::TooLarge(format!(
                "the request needs a journal record of {bytes} bytes, and the limit is \
                 {MAX_RECORD_BYTES}: split the request"
            )));
        }
        let payload_bytes = match &payload {
            CommandPayload::Request(pending) => pending.bytes(),
            // The samples are in memory twice: in the payload and in the record.
            CommandPayload::Samples(samples, _) => samples.bytes(),
        };
        let permit =
            self.acquire_queue(COMMAND_BYTES + record.len() + payload_bytes, held_bytes)?;
        Ok(ReservedRecord { record, payload, permit })
    }

    /// Takes capacity in the queue for a request that already has `held_bytes` of it.
    fn acquire_queue(&self, bytes: usize, held_bytes: usize) -> Result<Permit, IngestError> {
        // A request that is larger than the whole queue is accepted when that is empty.
        let bytes = bytes.min(self.queue_bytes.capacity() - held_bytes);
        self.queue_bytes
            .try_acquire(bytes)
            .ok_or_else(|| IngestError::Overload { waiting_bytes: self.queue_bytes.used() })
    }
}

/// A 128-bit hash of the body, with the tenant's name as its seed.
pub(crate) fn fingerprint(tenant: &Tenant, body: &[u8]) -> Fingerprint {
    let seed = xxh3_64(tenant.as_str().as_bytes());
    Fingerprint(XxHash3_128::oneshot_with_seed(seed, body))
}
