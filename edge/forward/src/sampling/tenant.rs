//! The sampler of one tenant: its state, and the writer of its waiting log.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use parking_lot::{Mutex, MutexGuard};
use serde::{Deserialize, Serialize};
use tokio::sync::{Notify, OnceCell, mpsc, oneshot};
use tokio::time::Instant;
use tributary_model::{TailSampling, Tenant, Threshold};
use tributary_receivers::IngestError;
use tributary_runtime::{Metric, metric_specs};
use tributary_wal::{Index, LogError, MAX_RECORD_BYTES};

use super::environment::Environment;
use super::metrics::SamplerMetrics;
use super::policies::Policies;
use super::rate::SpanRate;
use super::record::{Decision, Record, Summary};
use super::waiting::{Waiting, WaitingRecord};
use crate::addressed_entry::AddressedEntry;
use crate::entry::{Audience, Entry};
use crate::record_log::{APPEND_BYTES, MAX_SEGMENT_BYTES, RecordLog, RecordReader, record_bytes};

metric_specs! {
    /// 1 if the node has not exchanged ids with the cores for ten seconds.
    Gauge "tributary_tail_sampling_disconnected" ["tenant"] => DISCONNECTED;
    /// The share that is kept of the traces that match no condition.
    Gauge "tributary_tail_sampling_probability" ["tenant"] => PROBABILITY;
    /// Spans and decisions that wait on disk. The limit for all tenants is
    /// `forwarding.tail_sampling_max_size`.
    Gauge "tributary_tail_sampling_waiting_bytes" ["tenant"] => WAITING_BYTES;
    /// Memory used for decisions, and for the index of the spans that wait. The limit for all
    /// tenants is a [share of `memory`](../guides/memory.md#budgets).
    Gauge "tributary_tail_sampling_memory_bytes" ["tenant"] => MEMORY_BYTES;
    /// Requests and lists of ids that were lost, because they could not be read.
    Counter "tributary_tail_sampling_damaged_records_total" ["tenant"] => DAMAGED_RECORDS;
}

/// The time without a response from the relay after which an edge counts as disconnected. It is
/// longer than a Raft election on the cores takes.
const ALONE_AFTER: Duration = Duration::from_secs(10);
/// How long after spans were evicted from the waiting log the node's health still reports that as a
/// problem.
const REPORT_EVICTION_FOR: Duration = Duration::from_secs(60);

pub(crate) struct TenantSampler {
    pub(super) tenant: Tenant,
    pub(super) environment: Arc<Environment>,
    pub(super) metrics: SamplerMetrics,
    /// Wakes the task that releases kept spans, so that its next round begins at once.
    pub(super) hurry: Notify,
    log: OnceCell<Arc<RecordLog>>,
    /// The channel to the writer of the waiting log. The receivers' memory for bodies limits its
    /// length.
    appends: mpsc::UnboundedSender<Append>,
    policies: Mutex<Arc<Policies>>,
    state: Mutex<State>,
}

#[derive(Default)]
pub(super) struct State {
    pub(super) waiting: Waiting,
    pub(super) rate: SpanRate,
    /// The time since which the edge has waited for a response from the relay, or `None` if it is
    /// not waiting.
    pub(super) unanswered_since: Option<Instant>,
    pub(super) last_eviction: Option<Instant>,
    /// The last time at which the edge and the relay had all of each other's decisions.
    pub(super) last_in_step: Option<Instant>,
}

/// The saved progress of a tenant's sampler: the fields of [`Waiting`] that a replay of the waiting
/// log cannot restore.
#[derive(Default, Serialize, Deserialize)]
struct Progress {
    released: u64,
    published: u64,
    relay: u64,
    relay_position: u64,
}

pub(super) struct Append {
    record: Record,
    encoded: [Bytes; 2],
    /// The request's body. It is held only so that it counts against the receivers' memory budget
    /// until the write ends, even if the client has disconnected.
    _body: Bytes,
    answer: oneshot::Sender<Result<(), IngestError>>,
}

impl TenantSampler {
    /// Creates a tenant's sampler. The returned receiver has to be passed to
    /// [`TenantSampler::write`].
    pub(super) fn new(
        tenant: Tenant,
        environment: Arc<Environment>,
    ) -> (Arc<Self>, mpsc::UnboundedReceiver<Append>) {
        let (appends, appended) = mpsc::unbounded_channel();
        let policies = Mutex::new(Arc::new(Policies::new(TailSampling::default())));
        environment.usage.tenants.add(1);
        (
            Arc::new(TenantSampler {
                tenant,
                environment,
                metrics: Default::default(),
                hurry: Default::default(),
                log: Default::default(),
                appends,
                policies,
                state: Default::default(),
            }),
            appended,
        )
    }

    /// Applies the policies to a request whose uncompressed message is `plain`. The future writes
    /// it to the log.
    pub(crate) fn add_request(
        self: Arc<Self>,
        request: Entry,
        plain: &[u8],
        body: Bytes,
    ) -> Result<impl Future<Output = Result<(), IngestError>> + use<>, IngestError> {
        self.check_capacity()?;
        let rate = self.state().rate.add(request.items);
        let summary = self.policies().apply(plain, rate, request.arrival)?;
        let forwarder = &self.environment.options.forwarder;
        let recipients = forwarder.recipients(request.signal, &self.tenant, Audience::Sampled);
        let request = AddressedEntry { recipients, entry: request };
        Ok(async move { self.append(Record { summary, request: Some(request) }, body).await })
    }

    pub(super) fn add_decisions(
        &self,
        decisions: Vec<Decision>,
        is_own: bool,
    ) -> impl Future<Output = Result<(), IngestError>> + use<> {
        let time = self.environment.options.clock.now();
        let summary =
            Summary { is_own, time, baseline: Threshold::NEVER, decisions, traces: Vec::new() };
        self.append(Record { summary, request: None }, Bytes::new())
    }

    /// Fails if the tenant's waiting log has reached its share of the disk or memory limit. A
    /// record can be evicted only after its kept spans were released to the forwarding queue, so
    /// this happens if the release does not keep up.
    pub(super) fn check_capacity(&self) -> Result<(), IngestError> {
        if self.environment.is_above(1.0, &self.state().waiting) {
            self.hurry.notify_one();
            return Err(IngestError::Queue(
                "tail sampling has reached forwarding.tail_sampling_max_size or its share of memory".into(),
            ));
        }
        Ok(())
    }

    /// The tenant's current sampling policies. If the tenant registry no longer has any, the last
    /// known ones are returned.
    pub(super) fn policies(&self) -> Arc<Policies> {
        let mut known = self.policies.lock();
        let registry = self.environment.options.access.tenant_registry();
        if let Some(changed) =
            registry.sampling(&self.tenant).filter(|latest| **latest != known.config)
        {
            *known = Arc::new(Policies::new(changed.clone()));
        }
        known.clone()
    }

    /// Opens and replays the waiting log at its first use.
    pub(super) async fn log(&self) -> Result<&Arc<RecordLog>, LogError> {
        self.log.get_or_try_init(|| Box::pin(self.recover())).await
    }

    /// Saves the sampler's progress to disk: `released`, the index up to which kept spans are in
    /// the forwarding queue, and the positions in the exchange of decisions with the relay.
    pub(super) async fn store_progress(&self, released: Index) -> Result<(), LogError> {
        let Waiting { published: (Index(published), _), relay, relay_position, .. } =
            self.state().waiting;
        let progress = Progress { released: released.0, published, relay, relay_position };
        let text = serde_json::to_vec(&progress).expect("numbers can be encoded").into();
        Ok(self.environment.options.files.replace(&self.path("progress"), text).await?)
    }

    /// Writes the records from `appends` to the waiting log, and never returns. All records that
    /// wait share one sync (group commit).
    pub(super) async fn write(&self, mut appends: mpsc::UnboundedReceiver<Append>) {
        while let Some(first) = appends.recv().await {
            let mut bytes = record_bytes(&first.encoded);
            let mut batch = vec![first];
            while bytes < APPEND_BYTES
                && let Ok(append) = appends.try_recv()
            {
                bytes += record_bytes(&append.encoded);
                batch.push(append);
            }
            let records = batch.iter().map(|append| append.encoded.clone()).collect();
            let written = self
                .write_records(records)
                .await
                .map_err(|error| IngestError::Queue(error.to_string()));
            for (at, Append { record, encoded, answer, .. }) in (0..).zip(batch) {
                if let Ok(first) = &written {
                    let record = in_memory(Index(first.0 + at), record, record_bytes(&encoded));
                    self.metrics.received_spans.add(record.spans.into());
                    self.environment
                        .usage
                        .track(&mut self.state().waiting, |waiting| waiting.add(record));
                }
                let _ = answer.send(written.clone().map(drop));
            }
        }
    }

    pub(super) fn is_alone(&self) -> bool {
        self.state().unanswered_since.is_some_and(|since| since.elapsed() > ALONE_AFTER)
    }

    pub(super) fn has_evicted_lately(&self) -> bool {
        self.state().last_eviction.is_some_and(|last| last.elapsed() < REPORT_EVICTION_FOR)
    }

    pub(super) fn collect(&self) -> Vec<Metric> {
        let labels = &[self.tenant.as_str()];
        let is_alone = self.is_alone();
        let policies = self.policies();
        let State { waiting, rate, .. } = &*self.state();
        let mut metrics = self.metrics.read(labels);
        metrics.extend([
            DISCONNECTED.with_value(labels, is_alone.into()),
            PROBABILITY.with_value(labels, policies.threshold_at(rate.total()).probability()),
            WAITING_BYTES.with_value(labels, waiting.disk_bytes as f64),
            MEMORY_BYTES.with_value(labels, waiting.memory_bytes as f64),
        ]);
        metrics.extend(self.log.get().map(|log| DAMAGED_RECORDS.read(labels, &log.totals.damaged)));
        metrics
    }

    pub(super) fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock()
    }

    fn append(
        &self,
        mut record: Record,
        _body: Bytes,
    ) -> impl Future<Output = Result<(), IngestError>> + use<> {
        let Summary { decisions, time, .. } = &mut record.summary;
        let state = self.state();
        decisions.retain(|decision| !state.waiting.knows(decision, *time));
        drop(state);
        let encoded = record.encode();
        let (answer, answered) = oneshot::channel();
        if record.request.is_none() && record.summary.decisions.is_empty() {
            let _ = answer.send(Ok(()));
        } else if record_bytes(&encoded) > MAX_RECORD_BYTES {
            let reason = format!(
                "tail sampling takes requests of up to {MAX_RECORD_BYTES} bytes: split the request"
            );
            let _ = answer.send(Err(IngestError::TooLarge(reason)));
        } else {
            let _ = self.appends.send(Append { record, encoded, _body, answer });
        }
        async { answered.await.unwrap_or(Err(IngestError::Stopping)) }
    }

    /// Appends records to the waiting log, and returns the index of the first.
    async fn write_records(&self, records: Vec<[Bytes; 2]>) -> Result<Index, LogError> {
        self.log().await?.append(&records).await
    }

    async fn recover(&self) -> Result<Arc<RecordLog>, LogError> {
        let Environment { options, usage, .. } = &*self.environment;
        let segment_bytes = MAX_SEGMENT_BYTES.min(options.disk_bytes / 16);
        let files = options.files.clone();
        let log = RecordLog::open(files, self.path("log"), segment_bytes, Arc::default()).await?;
        // Without a valid index, the kept spans of the whole log are sent again.
        let stored = options.files.read(&self.path("progress")).await?;
        let stored: Progress =
            stored.and_then(|text| serde_json::from_slice(&text).ok()).unwrap_or_default();
        let mut recovered = Waiting::default();
        let mut reader = RecordReader::new(log.clone(), Index(0));
        recovered.released = Index(stored.released).min(log.extent().next);
        recovered.published = (Index(stored.published).min(log.extent().next), 0);
        recovered.relay = stored.relay;
        recovered.relay_position = stored.relay_position;
        while let Some((bytes, record)) =
            reader.read_with(|bytes| Some((bytes.len(), Record::decode(bytes)?))).await?
        {
            recovered.add(in_memory(Index(reader.position().0 - 1), record, bytes));
        }
        usage.track(&mut self.state().waiting, |waiting| *waiting = recovered);
        Ok(log)
    }

    fn path(&self, name: &str) -> String {
        format!("{}/{}/{name}", self.environment.options.dir, self.tenant)
    }
}

fn in_memory(index: Index, Record { summary, request }: Record, bytes: usize) -> WaitingRecord {
    WaitingRecord {
        index,
        summary,
        spans: request.map_or(0, |request| request.entry.items),
        disk_bytes: bytes as u64,
        first_published: Default::default(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_encoding_does_not_change() {
        let text = r#"{"released":1,"published":2,"relay":3,"relay_position":4}"#;
        let decoded: Progress = serde_json::from_str(text).unwrap();
        assert_eq!((decoded.released, decoded.published), (1, 2));
        assert_eq!(serde_json::to_string(&decoded).unwrap(), text);
    }
}
