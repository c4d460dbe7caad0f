//! Sends the entries of the queue to one destination, several requests at a time, and repeats each
//! until it has an answer.

use std::io::Write;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use flate2::write::GzEncoder;
use futures::{StreamExt, stream};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::sleep;
use tributary_model::Signal;
use tributary_proto::{Backoff, Outcome, off_runtime_if_large};

use crate::destination::{Compression, Destination, Export};
use crate::entry::Entry;
use crate::message::{count_items, split};
use crate::progress::{DropReason, InFlight, Progress};
use crate::record_log::{RecordLog, RecordReader};

/// How long a sender that has caught up waits for more entries to join.
const LINGER: Duration = Duration::from_millis(100);
/// Entries are joined up to this size. Proxies often reject more than 1 MiB.
const JOINED_BYTES: usize = 1000 << 10;
/// A batch ends after this many entries, including those for other destinations.
const BATCH_ENTRIES: usize = 4096;
/// Memory for the entries in flight. Beyond it the sender reads no more. A larger entry is sent
/// alone.
const IN_FLIGHT_BYTES: u32 = 16 << 20;
/// The backoff after the queue could not be read.
const READ_BACKOFF: Duration = Duration::from_secs(10);

/// A destination with its progress.
#[derive(Clone)]
pub(crate) struct Sender {
    pub(crate) destination: Arc<Destination>,
    pub(crate) progress: Arc<Progress>,
}

struct Input {
    reader: RecordReader,
    /// An entry that did not fit into the last batch.
    held: Option<Entry>,
    memory: Arc<Semaphore>,
}

/// Entries of one tenant and signal that are sent together.
struct Batch {
    entries: Vec<Entry>,
    _memory: OwnedSemaphorePermit,
}

impl Sender {
    /// Never returns.
    pub(crate) async fn run(self, queue: Arc<RecordLog>) {
        let first = queue.extent().first;
        let reader = RecordReader::new(queue, self.progress.restart(first));
        let input = Input {
            reader,
            held: None,
            memory: Arc::new(Semaphore::new(IN_FLIGHT_BYTES as usize)),
        };
        let this = &self;
        let read = |mut input| async move { Some((this.read_batch(&mut input).await, input)) };
        let deliveries = stream::unfold(input, read).map(|batch| this.deliver(batch));
        let mut done = deliveries.buffered(self.destination.concurrency).boxed();
        while done.next().await.is_some() {
            self.progress.finish_oldest_batch();
        }
    }

    async fn read_batch(&self, input: &mut Input) -> Batch {
        let mut entries = Vec::from_iter(input.held.take());
        let mut bytes = entries.first().map_or(0, |entry| entry.plain_bytes as usize);
        let began = input.reader.position();
        for _ in 0..BATCH_ENTRIES {
            if entries.first().is_some_and(|first| !is_joinable(first)) {
                break;
            }
            match input.reader.read().await {
                Ok(Some(entry))
                    if !self.destination.takes(entry.signal, &entry.tenant, entry.audience) => {}
                Ok(Some(entry)) => {
                    let fits = |first: &Entry| {
                        (first.signal, &first.tenant) == (entry.signal, &entry.tenant)
                            && is_joinable(&entry)
                            && bytes + entry.plain_bytes as usize
                                <= JOINED_BYTES.min(self.destination.message_bytes)
                    };
                    if !entries.first().is_none_or(fits) {
                        input.held = Some(entry);
                        break;
                    }
                    bytes += entry.plain_bytes as usize;
                    entries.push(entry);
                }
                Ok(None) if entries.is_empty() && input.reader.position() == began => {
                    input.reader.await_entry().await;
                    sleep(LINGER).await;
                }
                Ok(None) => break,
                Err(error) => {
                    self.progress.report_failure(format!("the queue cannot be read: {error}"), "");
                    sleep(READ_BACKOFF).await;
                    self.progress.report_recovery();
                }
            }
        }
        let mut end = input.reader.position();
        end.0 -= u64::from(input.held.is_some());
        let items = entries.iter().map(|entry| u64::from(entry.items)).sum();
        self.progress.begin_batch(InFlight {
            end,
            items,
            arrival_ms: entries.first().map(|entry| entry.arrival_ms),
        });
        let memory = input.memory.clone().acquire_many_owned((bytes as u32).min(IN_FLIGHT_BYTES));
        Batch { entries, _memory: memory.await.expect("the semaphore is never closed") }
    }

    async fn deliver(&self, batch: Batch) {
        let Some(first) = batch.entries.first() else { return };
        if batch.entries.len() == 1 {
            return self.deliver_entry(first).await;
        }
        let body =
            Bytes::from(Vec::from_iter(batch.entries.iter().map(|entry| &*entry.body)).concat());
        let items = batch.entries.iter().map(|entry| entry.items).sum();
        let joined = Entry { items, plain_bytes: body.len() as u32, body, ..first.clone() };
        // Unless it goes through as one message, each entry is tried alone, so that only those at
        // fault are dropped.
        if let Ok(Prepared { messages, filtered, too_large: 0, failed: 0, .. }) =
            self.prepare(&joined)
            && messages.len() <= 1
        {
            let sent = match messages.first() {
                Some((message, items)) => self.send(message, *items).await,
                None => Ok(()),
            };
            if sent.is_ok() {
                return self.progress.count_dropped(DropReason::Filtered, filtered, "");
            }
        }
        for entry in &batch.entries {
            self.deliver_entry(entry).await;
        }
    }

    async fn deliver_entry(&self, entry: &Entry) {
        let drop = |reason, items, detail: &str| self.progress.count_dropped(reason, items, detail);
        let prepared = off_runtime_if_large(entry.plain_bytes as usize, || self.prepare(entry));
        let Prepared { messages, filtered, too_large, failed, failure } = match prepared {
            Ok(prepared) => prepared,
            Err(reason) => return drop(DropReason::Malformed, entry.items.into(), &reason),
        };
        drop(DropReason::Filtered, filtered, "");
        drop(DropReason::EditFailed, failed, &failure);
        drop(
            DropReason::TooLarge,
            too_large,
            "one of them does not fit into the destination's max_message",
        );
        for (message, items) in messages {
            if let Err(reason) = self.send(&message, items).await {
                drop(DropReason::Rejected, items, &reason);
            }
        }
    }

    /// Edits, splits and compresses an entry. If nothing of that is needed, its bytes are sent as
    /// they are.
    fn prepare(&self, entry: &Entry) -> Result<Prepared, String> {
        let Destination { edits, compression, message_bytes, .. } = &*self.destination;
        let signal = entry.signal;
        let items = u64::from(entry.items);
        let is_gzip = *compression == Compression::Gzip
            || (*compression == Compression::AsReceived && entry.is_gzip);
        let export = |body| Export { signal, tenant: entry.tenant.clone(), body, is_gzip };
        let goes_as_it_is = is_gzip == entry.is_gzip
            && entry.body.len().max(entry.plain_bytes as usize) <= *message_bytes;
        let unchanged = || {
            Ok(Prepared {
                messages: vec![(export(entry.body.clone()), items)],
                ..Prepared::default()
            })
        };
        if goes_as_it_is && edits.is_empty() {
            return unchanged();
        }
        let plain = entry.plain().map_err(|error| error.to_string())?;
        let mut prepared = Prepared::default();
        let edited = if edits.is_empty() {
            plain.clone()
        } else {
            let edited = edits.apply(signal, &plain).map_err(|error| error.to_string())?;
            prepared.failed = edited.failed;
            prepared.failure = edited.failure.map(|error| error.to_string()).unwrap_or_default();
            edited.request.into()
        };
        if goes_as_it_is && edited == plain {
            return unchanged();
        }
        let kept = count_items(signal, &edited)?;
        prepared.filtered = items.saturating_sub(kept + prepared.failed);
        prepared.too_large = kept;
        // gzip makes random bytes a little longer.
        let limit_bytes = if is_gzip { message_bytes - message_bytes / 8 } else { *message_bytes };
        for part in split(edited, limit_bytes).map_err(|error| error.to_string())? {
            let items = count_items(signal, &part)?;
            prepared.too_large -= items;
            if items > 0 {
                prepared.messages.push((export(if is_gzip { gzip(&part) } else { part }), items));
            }
        }
        Ok(prepared)
    }

    /// Fails with the reason if the destination rejects the message for good.
    async fn send(&self, message: &Export, items: u64) -> Result<(), String> {
        let mut backoff = Backoff::outgoing();
        let mut has_failed = false;
        let result = loop {
            match self.destination.exporter.export(message).await {
                Outcome::Accepted { rejected, reason } => {
                    self.progress.count_sent(message.signal, items.saturating_sub(rejected));
                    self.progress.count_dropped(DropReason::Rejected, rejected.min(items), &reason);
                    break Ok(());
                }
                Outcome::Rejected { reason } | Outcome::TooLarge { reason } => break Err(reason),
                Outcome::Unavailable { cause, reason, detail, retry_after } => {
                    self.progress.count_failure(cause);
                    self.progress.report_failure(reason, &detail);
                    sleep(backoff.next_delay_after(retry_after)).await;
                    has_failed = true;
                }
            }
        };
        if has_failed {
            self.progress.report_recovery();
        }
        result
    }
}

/// The messages of an entry, each with its number of items, and the numbers of items that are in
/// none of them.
#[derive(Default)]
struct Prepared {
    messages: Vec<(Export, u64)>,
    filtered: u64,
    too_large: u64,
    /// The items that could not be edited, and the reason for the last of them.
    failed: u64,
    failure: String,
}

/// Two protobuf messages in a row are one message. That holds neither for gzip members, of which
/// tonic reads only the first, nor for profiles, which refer to a dictionary by position.
fn is_joinable(entry: &Entry) -> bool {
    !entry.is_gzip && entry.signal != Signal::Profiles
}

fn gzip(plain: &[u8]) -> Bytes {
    let mut encoder =
        GzEncoder::new(Vec::with_capacity(plain.len() / 4), flate2::Compression::fast());
    let written = encoder.write_all(plain).and_then(|()| encoder.finish());
    written.expect("a vector takes all bytes").into()
}
