//! Copies the spans of kept traces from a waiting log to the queue, and deletes what has waited
//! long enough.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::future::join_all;
use tokio::time::{Instant, sleep, timeout};
use tracing::warn;
use tributary_model::Signal;
use tributary_otlp::count_items;
use tributary_runtime::off_runtime_if_large;
use tributary_time::Timestamp;
use tributary_wal::{Index, LogError};

use super::record::Record;
use super::tenant::TenantSampler;
use super::waiting::{MARGIN, Waiting, WaitingRecord};
use crate::addressed_entry::AddressedEntry;
use crate::entry::{Audience, Entry, MAX_BODY_BYTES};
use crate::message::span::select_spans;
use crate::message::split;
use crate::record_log::{APPEND_BYTES, RecordLog, RecordReader};

/// The usual interval between two release rounds, each of which copies the spans of kept traces to
/// the forwarding queue. A round reads a request only once, however many of its traces were
/// decided.
const ROUND_EVERY: Duration = Duration::from_secs(2);
/// The pause after a release round, as a multiple of the time that the round spent rereading older
/// requests. With long traces a round may reread much of the log, and the pause limits that work to
/// about a tenth of the time.
const PAUSE_FACTOR: u32 = 10;
const MAX_PAUSE: Duration = Duration::from_secs(20);
const RETRY_BACKOFF: Duration = Duration::from_secs(1);
/// The time after a start in which no record expires by age, so that the decisions can arrive that
/// were made while the edge was down.
const CATCH_UP: Duration = Duration::from_secs(60);
/// The fraction of the disk or memory limit above which the oldest records of waiting logs are
/// evicted. The rest is headroom for the records that arrive until the next release round.
const EVICT_ABOVE: f64 = 0.875;

pub(super) const EVICTING: &str = "tail sampling ends the wait of spans early, so long traces may be incomplete: raise forwarding.tail_sampling_max_size or memory, or lower the tenant's tail_sampling.wait";

/// Periodically copies the spans of a tenant's kept traces from its waiting log to the forwarding
/// queue, and deletes expired records. Never returns.
pub(super) async fn run(sampler: &TenantSampler) {
    let began = Instant::now();
    let mut pause = ROUND_EVERY;
    loop {
        let _ = timeout(pause, sampler.hurry.notified()).await;
        // The writer reports an error to the clients.
        let Ok(log) = sampler.log().await else { continue };
        let now = sampler.environment.options.clock.now();
        let reading_again = match release(sampler, log).await {
            Ok(time) => time,
            Err(error) => {
                warn!(tenant = %sampler.tenant, "the spans that wait for tail sampling cannot be read, so check the disk: {error}");
                sleep(MAX_PAUSE).await;
                continue;
            }
        };
        expire(sampler, now, began.elapsed() >= CATCH_UP);
        let longest = if sampler.has_evicted_lately() { ROUND_EVERY } else { MAX_PAUSE };
        pause = (PAUSE_FACTOR * reading_again).clamp(ROUND_EVERY, longest);
        let first = sampler.state().waiting.needed().start;
        if let Err(error) = log.trim(first).await {
            warn!(tenant = %sampler.tenant, "the spans that tail sampling has dropped cannot be deleted: {error}");
        }
    }
}

/// Runs one release round: copies the spans that are newly known to be kept from the waiting log to
/// the forwarding queue. Returns the time that it has spent rereading requests that earlier rounds
/// had read.
async fn release(sampler: &TenantSampler, log: &Arc<RecordLog>) -> Result<Duration, LogError> {
    let (round, memory_bytes) = {
        let waiting = &sampler.state().waiting;
        (waiting.next_round(), waiting.memory_bytes as usize)
    };
    let new = round.new.clone();
    let began = Instant::now();
    let mut reading_again = Duration::ZERO;
    let mut reader = RecordReader::new(log.clone(), Index(0));
    let mut kept = Vec::new();
    let mut kept_bytes = 0;
    for record in off_runtime_if_large(memory_bytes, || round.into_requests()) {
        reader.skip_to(record.index);
        let request = reader.read_with(Record::decode).await?.and_then(|read| read.request);
        let Some(AddressedEntry { recipients, entry: request }) =
            request.filter(|_| reader.position() == record.index.next())
        else {
            // The reader has reported the damage, and has gone beyond it.
            reader = RecordReader::new(log.clone(), record.index.next());
            continue;
        };
        let permit = sampler.environment.permit_for(request.plain_bytes as usize).await;
        match off_runtime_if_large(request.plain_bytes as usize, || {
            kept_entries(sampler, &new, &record, &request)
        }) {
            Ok(entries) => {
                for entry in entries {
                    kept_bytes += entry.body.len();
                    kept.push(AddressedEntry { recipients: recipients.clone(), entry });
                }
            }
            Err(reason) => reader.report_damage(&reason),
        }
        drop(permit);
        if kept_bytes >= APPEND_BYTES {
            forward(sampler, std::mem::take(&mut kept)).await;
            kept_bytes = 0;
        }
        if record.index < new.start {
            reading_again = began.elapsed();
        }
    }
    forward(sampler, kept).await;
    // The round counts all the same, because on a full disk trimming is what frees space.
    if !new.is_empty()
        && let Err(error) = sampler.store_progress(new.end).await
    {
        warn!(tenant = %sampler.tenant, "the progress of tail sampling cannot be stored: {error}");
    }
    sampler.state().waiting.released = new.end;
    Ok(reading_again)
}

/// Builds queue entries with those spans of `request` that the current round releases for
/// forwarding. There are several entries only if the sampling thresholds, which are added to the
/// spans' trace states, make the request too large for one.
fn kept_entries(
    sampler: &TenantSampler,
    new: &Range<Index>,
    record: &WaitingRecord,
    request: &Entry,
) -> Result<Vec<Entry>, String> {
    let plain = request.plain().map_err(|error| error.to_string())?;
    let mut last = None;
    let kept = select_spans(&plain, |span| {
        if span.trace == [0; 16] {
            return None;
        }
        // The spans of a trace are often neighbours.
        let key = (span.trace, span.randomness());
        last.take_if(|(known, _)| *known != key);
        last.get_or_insert_with(|| (key, sampler.state().waiting.releases(new, record, span))).1
    });
    let parts =
        kept.and_then(|kept| split(kept, MAX_BODY_BYTES)).map_err(|error| error.to_string())?;
    parts
        .into_iter()
        .filter(|body| !body.is_empty())
        .map(|body| {
            Ok(Entry {
                audience: Audience::Sampled,
                items: count_items(Signal::Traces, &body)? as u32,
                arrival: sampler.environment.options.clock.now(),
                plain_bytes: body.len() as u32,
                is_gzip: false,
                body,
                ..request.clone()
            })
        })
        .collect()
}

/// Appends entries to the forwarding queue, and retries until it has taken all.
async fn forward(sampler: &TenantSampler, entries: Vec<AddressedEntry>) {
    let forwarder = &sampler.environment.options.forwarder;
    join_all(entries.into_iter().map(|addressed| async move {
        while forwarder.append_addressed(addressed.clone(), Bytes::new()).await.is_err() {
            sleep(RETRY_BACKOFF).await;
        }
        sampler.metrics.kept_spans.add(addressed.entry.items.into());
    }))
    .await;
}

/// Removes the oldest released records from the index of a tenant's waiting log while it is near
/// its disk or memory limit. With `by_age`, it also removes those that at `now` are older than the
/// tenant's `wait` plus `MARGIN`.
fn expire(sampler: &TenantSampler, now: Timestamp, by_age: bool) {
    let TenantSampler { tenant, environment, metrics, .. } = sampler;
    let waited_until = now - sampler.policies().config.wait.to_millis();
    let has_warned = sampler.has_evicted_lately();
    let remove_oldest_if_due = |waiting: &mut Waiting| {
        waiting.remove_oldest_if(|waiting, oldest| {
            (by_age && oldest.time < waited_until - MARGIN)
                || environment.is_above(EVICT_ABOVE, waiting)
        })
    };
    let mut state = sampler.state();
    while let Some(record) = environment.usage.track(&mut state.waiting, remove_oldest_if_due) {
        metrics.unpublished_decisions.add(state.waiting.never_published(&record) as u64);
        if record.summary.time > waited_until {
            metrics.evicted_spans.add(record.spans.into());
            state.last_eviction = Some(Instant::now());
        }
    }
    drop(state);
    if !has_warned && sampler.has_evicted_lately() {
        warn!(%tenant, "{EVICTING}");
    }
}
