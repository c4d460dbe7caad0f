//! The functions that receivers call: they count a request, and respond once its record is on disk.

use std::net::IpAddr;
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use futures::future::BoxFuture;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc, oneshot};
use tokio::time::Instant;
use tributary_access::Volume;
use tributary_journal::injected_bugs::{self, InjectedBug};
use tributary_journal::log::MAX_RECORD_BYTES;
use tributary_model::{Encoding, Exemplar, Labels, RequestSamples, RequestSamplesBuilder, Tenant};
use tributary_otlp::pod::{FindPod, PodKey};
use tributary_otlp::{Config, RequestDeltas, WalkError, Walked};
use tributary_proto::{Clock, EdgeId, Metric, ProducerId};
use tributary_receivers::{IngestError, MemoryLimits, SourceOffset, SourceOffsets};
use twox_hash::XxHash3_128;
use xxhash_rust::xxh3::xxh3_64;

use crate::dedup::{
    Dedup, Fingerprint, Outcome, Registration, RegistrationGuard, RunningTime, Uptime,
};
use crate::exemplars::{ExemplarTraces, KeepTraces};
use crate::input::answer::TraceResponse;
use crate::input::pods::Pods;
use crate::input::tenants::{EdgeTenant, Tenants};
use crate::journal::record::{Record, RequestHeader};
use crate::metrics::{EdgeMetrics, RequestCounts};
use crate::totals::TotalsHandle;

/// A trace request, decompressed.
#[derive(Clone, Debug)]
pub struct TraceRequest {
    pub tenant: Tenant,
    pub encoding: Encoding,
    pub body: Bytes,
}

/// Where a request comes from.
#[derive(Clone, Copy, Default)]
pub(crate) struct Origin {
    pub(crate) sender: Option<IpAddr>,
    pub(crate) offset: Option<SourceOffset>,
}

/// A sample that is stored as it is, such as one of the node's own metrics.
#[derive(Clone, Debug)]
pub struct Sample {
    pub labels: Labels,
    pub time_ms: i64,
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
    /// Records for the journal. `queue_permits` limits their size.
    pub(crate) commands: mpsc::UnboundedSender<Command>,
    pub(crate) totals: TotalsHandle,
    /// One permit for each byte of `queue_bytes`.
    pub(crate) queue_permits: Arc<Semaphore>,
    pub(crate) queue_bytes: usize,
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
    pub(crate) _permit: OwnedSemaphorePermit,
}

pub(crate) enum CommandPayload {
    Request(Box<PendingRequest>),
    Samples(RequestSamples, SampleDelivery),
}

/// When samples are sent to their shards.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SampleDelivery {
    /// About a second later, together with others that arrive meanwhile.
    Soon,
    /// The samples are sent with the next window of spans, which saves a message to each shard.
    WithWindow,
}

/// A request whose record is being written. It is merged into the open windows after the sync.
pub(crate) struct PendingRequest {
    pub(crate) deltas: RequestDeltas,
    /// The configuration of the request's tenant, which has the layout of the deltas.
    pub(crate) config: Arc<Config>,
    pub(crate) exemplars: Vec<Exemplar>,
    pub(crate) counts: RequestCounts,
    pub(crate) uptime: Uptime,
    pub(crate) registered: RegistrationGuard,
    pub(crate) offset: Option<SourceOffset>,
}

impl PendingRequest {
    fn bytes(&self) -> usize {
        self.deltas.bytes() + self.exemplars.capacity() * size_of::<Exemplar>()
    }
}

/// The stage that a request has reached once its body is no longer needed.
#[must_use = "the request has no response yet"]
pub(crate) enum IngestStage {
    Rejected(IngestError),
    Answered(TraceResponse),
    /// The record waits for the journal's next sync. Then the response is sent.
    Queued(TraceResponse, SyncReceiver),
    /// The same request is already in progress. This one gets the same response.
    Duplicate(oneshot::Receiver<Outcome>),
}

/// Approximate size of a command in bytes, without its record and payload, so that many small ones
/// are limited too.
const COMMAND_BYTES: usize = 512;

impl EdgeHandle {
    /// The edge's id, which it keeps over restarts.
    pub fn id(&self) -> EdgeId {
        self.producer.edge
    }

    pub fn metrics(&self) -> &Arc<EdgeMetrics> {
        &self.metrics
    }

    /// All metrics of the edge, including those that are only measured now.
    pub fn collect(&self) -> Vec<Metric> {
        let waiting =
            self.queue_bytes - self.queue_permits.available_permits().min(self.queue_bytes);
        self.metrics.queue_bytes.set(waiting as u64);
        self.metrics.observe_time(self.clock.now_ms());
        self.metrics.collect()
    }

    /// The totals of each group since they were first read.
    pub fn totals(&self) -> &TotalsHandle {
        &self.totals
    }

    /// Returns the offsets up to which earlier processes have counted the partitions of Kafka.
    pub fn recovered_offsets(&self) -> &SourceOffsets {
        &self.recovered_offsets
    }

    pub fn config(&self) -> &Config {
        &self.config
    }

    /// Has the edge pass the traces of exemplars to `keep` before it sends the exemplars. Only the
    /// first call has an effect.
    pub fn keep_exemplar_traces(
        &self,
        keep: impl Fn(ExemplarTraces) -> BoxFuture<'static, ()> + Send + Sync + 'static,
    ) {
        let _ = self.keep_traces.set(Box::new(keep));
    }

    /// Counts a request. Once it has begun it is completed, even if the caller drops the future.
    pub async fn ingest(&self, request: TraceRequest) -> Result<TraceResponse, IngestError> {
        let stage = self.begin(request, Origin::default());
        self.answer(stage).await
    }

    /// Does all work that needs the request's body, and then frees the body. It never waits between
    /// the registration of the request and the journal's queue.
    pub(crate) fn begin(&self, request: TraceRequest, from: Origin) -> IngestStage {
        self.metrics.requests_received.add(1);
        self.try_begin(request, from).unwrap_or_else(IngestStage::Rejected)
    }

    /// Waits for the response to a request.
    pub(crate) async fn answer(&self, stage: IngestStage) -> Result<TraceResponse, IngestError> {
        let answer = match stage {
            IngestStage::Rejected(error) => Err(error),
            IngestStage::Answered(answer) => Ok(answer),
            IngestStage::Queued(answer, synced) => wait_for_sync(synced).await.map(|()| answer),
            IngestStage::Duplicate(first) => {
                let answer = first.await.unwrap_or(Err(IngestError::Stopping));
                self.metrics.requests_duplicate.add(u64::from(answer.is_ok()));
                answer
            }
        };
        if let Err(error) = &answer {
            self.metrics.receivers.count_error(error);
        }
        answer
    }

    /// Stores samples as they are. They go through the journal, like spans.
    pub async fn ingest_samples(
        &self,
        tenant: &Tenant,
        samples: Vec<Sample>,
        delivery: SampleDelivery,
    ) -> Result<(), IngestError> {
        let mut request = RequestSamplesBuilder::new(tenant);
        for Sample { labels, time_ms, value } in &samples {
            request.add(&mut labels.iter().collect(), &[(*time_ms, (*value).into())]);
        }
        self.ingest_series(request.finish(), delivery).await
    }

    /// The same for a caller that has no label sets.
    pub async fn ingest_series(
        &self,
        content: RequestSamples,
        delivery: SampleDelivery,
    ) -> Result<(), IngestError> {
        if content.is_empty() {
            return Ok(());
        }
        wait_for_sync(self.queue_series(content, delivery)?).await
    }

    /// Sends samples to the journal, without waiting for the sync.
    pub(crate) fn queue_series(
        &self,
        content: RequestSamples,
        delivery: SampleDelivery,
    ) -> Result<SyncReceiver, IngestError> {
        self.check_limits()?;
        let sender = self.tenants.get(content.tenant());
        let record = Record::Samples { producer: self.producer, content };
        let encoded: Bytes = record.encode().into();
        self.tenants.add_record(&sender, Volume::Samples, encoded.len());
        let Record::Samples { content, .. } = record else { unreachable!("made above") };
        self.send(encoded, CommandPayload::Samples(content, delivery))
    }

    fn try_begin(&self, request: TraceRequest, from: Origin) -> Result<IngestStage, IngestError> {
        let uptime = self.running.now();
        let fingerprint = fingerprint(&request.tenant, &request.body);
        match self.dedup.register(fingerprint, uptime) {
            Registration::Known(answer) => {
                self.metrics.requests_duplicate.add(1);
                Ok(IngestStage::Answered(answer))
            }
            Registration::InFlight(_) if injected_bugs::is(InjectedBug::WaiterAckedEarly) => {
                let walked =
                    walk(&self.tenants.get(&request.tenant), &request, self.clock.now_ns(), None)?;
                Ok(IngestStage::Answered(TraceResponse::of(&walked)))
            }
            Registration::InFlight(first) => Ok(IngestStage::Duplicate(first)),
            Registration::New(registered) => {
                self.queue(request, from, fingerprint, uptime, registered)
            }
        }
    }

    /// Counts a new request and sends its record to the journal. A request without spans needs no
    /// record.
    fn queue(
        &self,
        request: TraceRequest,
        from: Origin,
        fingerprint: Fingerprint,
        uptime: Uptime,
        registered: RegistrationGuard,
    ) -> Result<IngestStage, IngestError> {
        let arrival_ns = self.clock.now_ns();
        let sender = self.tenants.get(&request.tenant);
        let find_pod = |key: PodKey<'_>| self.pods.as_ref()?.find(key, from.sender);
        let pods = self.pods.is_some().then_some::<FindPod<'_>>(&find_pod);
        let walked =
            match self.check_limits().and_then(|()| walk(&sender, &request, arrival_ns, pods)) {
                Ok(walked) => walked,
                Err(error) => {
                    registered.refuse(error.clone());
                    return Err(error);
                }
            };
        drop(request);
        let answer = TraceResponse::of(&walked);
        if answer == TraceResponse::default() {
            registered.dismiss(answer);
            self.metrics.requests_accepted.add(1);
            return Ok(IngestStage::Answered(answer));
        }
        let Walked { shortened, clamped, overflowed, left_out, invalid_numbers, slow, .. } = walked;
        let counts = RequestCounts {
            shortened,
            clamped,
            overflowed,
            left_out,
            invalid_numbers,
            slow,
            answer,
        };
        let Walked { partial: deltas, exemplars, .. } = walked;
        let config = sender.walkers.config.clone();
        let offset = from.offset;
        let pending =
            PendingRequest { deltas, config, exemplars, counts, uptime, registered, offset };
        self.send_request(&sender, fingerprint, arrival_ns, pending)
    }

    /// Sends the record of a request with deltas to the journal.
    pub(crate) fn send_request(
        &self,
        sender: &EdgeTenant,
        fingerprint: Fingerprint,
        arrival_ns: u64,
        pending: PendingRequest,
    ) -> Result<IngestStage, IngestError> {
        let PendingRequest { uptime, offset, counts: RequestCounts { answer, .. }, .. } = pending;
        let header = RequestHeader {
            producer: self.producer,
            tenant: sender.account.tenant.clone(),
            fingerprint,
            config: self.config.version,
            arrival_ns,
            uptime,
            answer,
            offset,
        };
        let record = header.record(&pending.deltas);
        let bytes = record.len();
        let synced = self.send(record, CommandPayload::Request(Box::new(pending)))?;
        self.tenants.add_record(sender, Volume::Spans, bytes);
        sender.account.add(Volume::Spans, answer.accepted);
        Ok(IngestStage::Queued(answer, synced))
    }

    /// Whether a new request is accepted at all. Receivers check it before they read a body; the
    /// edge's own limits are checked again once the body is there.
    pub(crate) fn admit_spans(&self, tenant: &Tenant) -> Result<(), IngestError> {
        let sender = &self.tenants.get(tenant);
        let admitted =
            self.check_limits().and_then(|()| Ok(self.tenants.admit(sender, Volume::Spans)?));
        admitted.inspect_err(|error| self.metrics.receivers.count_error(error))
    }

    pub(crate) fn check_limits(&self) -> Result<(), IngestError> {
        if let Some(used_bytes) = self.memory_limits.used_above_soft_limit() {
            return Err(IngestError::Memory {
                used_bytes,
                limit_bytes: self.memory_limits.soft_bytes,
            });
        }
        IngestError::if_full(self.metrics.journal_bytes.get(), self.journal_limit_bytes)?;
        match self.queue_permits.available_permits() {
            0 => Err(IngestError::Overload { waiting_bytes: self.queue_bytes }),
            _ => Ok(()),
        }
    }

    fn send(&self, record: Bytes, payload: CommandPayload) -> Result<SyncReceiver, IngestError> {
        if record.len() > MAX_RECORD_BYTES {
            let bytes = record.len();
            return Err(IngestError::TooLarge(format!(
                "the request needs a journal record of {bytes} bytes, and the limit is \
                 {MAX_RECORD_BYTES}: split the request"
            )));
        }
        let held = match &payload {
            CommandPayload::Request(pending) => pending.bytes(),
            // The samples are in memory twice: in the payload and in the record.
            CommandPayload::Samples(samples, _) => samples.bytes(),
        };
        let bytes = (COMMAND_BYTES + record.len() + held).min(self.queue_bytes) as u32;
        let full = |_| IngestError::Overload {
            waiting_bytes: self.queue_bytes - self.queue_permits.available_permits(),
        };
        let _permit = self.queue_permits.clone().try_acquire_many_owned(bytes).map_err(full)?;
        let (answer, synced) = oneshot::channel();
        let command = Command { record, payload, answer, queued_at: Instant::now(), _permit };
        self.commands.send(command).map_err(|_| IngestError::Stopping)?;
        Ok(synced)
    }
}

fn walk(
    sender: &EdgeTenant,
    request: &TraceRequest,
    arrival_ns: u64,
    pods: Option<FindPod<'_>>,
) -> Result<Walked, IngestError> {
    let TraceRequest { tenant, encoding, body } = request;
    let walked = sender
        .walkers
        .with_walker(|walker| walker.walk_with_pods(body, *encoding, tenant, arrival_ns, pods));
    walked.map_err(|error| match error {
        WalkError::BadSpans(_) => IngestError::BadData(error.to_string()),
        WalkError::TooMany { .. } => IngestError::TooLarge(error.to_string()),
    })
}

/// Receives the outcome once a record is synced to disk, or could not be.
pub(crate) type SyncReceiver = oneshot::Receiver<Result<(), IngestError>>;

pub(crate) async fn wait_for_sync(synced: SyncReceiver) -> Result<(), IngestError> {
    synced.await.unwrap_or(Err(IngestError::Stopping))
}

/// A 128-bit hash of the body, with the tenant's name as its seed.
pub(crate) fn fingerprint(tenant: &Tenant, body: &[u8]) -> Fingerprint {
    let seed = xxh3_64(tenant.as_str().as_bytes());
    Fingerprint(XxHash3_128::oneshot_with_seed(seed, body))
}

#[cfg(test)]
#[path = "ingest_test.rs"]
mod tests;
