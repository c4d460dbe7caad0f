//! The consumer that puts requests into the queue, between the two steps of the consumer that
//! stores them.
//!
//! ```text
//! next.prepare ─▶ pod attributes, sampling policies ─▶ queue ─▶ sampler's log ─▶ next's commit
//! └──────── can reject, and writes nothing ────────┘
//! ```
//!
//! So the next consumer alone decides what is valid, and a request that it rejects is not
//! forwarded. Its commit comes last, because from then on it recognises retries.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::sync::Arc;

use bytes::Bytes;
use futures::FutureExt;
use futures::future::BoxFuture;
use parking_lot::Mutex;
use tributary_model::{Signal, Tenant};
use tributary_otlp::pod::{PodKey, PodLookup, add_pod_attributes, missing_pod_bytes};
use tributary_otlp::{count_items, without_broken_items};
use tributary_receivers::{Consumer, Context, ExportRequest, IngestError, Prepared};

use crate::entry::{Audience, Entry, MAX_BODY_BYTES};
use crate::forwarding_handle::ForwardingHandle;
use crate::message::gzip;
use crate::sampling::SamplerHandle;

/// The maximum number of bytes that pod attributes may add to a request. That is enough for a batch
/// of 8,192 items, each of which has a resource of its own.
const MAX_POD_BYTES: usize = 8 << 20;
/// The maximum number of writes that [`Unfinished`] remembers. They take about 3 MiB.
const MAX_UNFINISHED: usize = 1 << 16;
const NOT_FORWARDED: &str = "items that are not valid protobuf are not forwarded";

#[derive(Clone)]
pub struct ForwardingConsumer {
    pub forwarder: ForwardingHandle,
    pub sampler: SamplerHandle,
    /// The consumer that checks all requests, and stores traces and metrics.
    pub next: Arc<dyn Consumer>,
    pub context: Context,
    pub unfinished: Unfinished,
}

/// Remembers by fingerprint which writes, to the queue or to the tail sampler, have succeeded for
/// requests that are not committed yet. If a disk fails between two writes of a request, its retry
/// does not repeat the first.
#[derive(Clone, Default)]
pub struct Unfinished(Arc<Mutex<BTreeSet<(u128, Target)>>>);

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Target {
    Queue,
    Sampler,
}

/// A write of a request to the forwarding queue or to the tail sampler. It begins only when its
/// future is polled.
type Write<'a> = (Target, BoxFuture<'a, Result<(), IngestError>>);

impl Consumer for ForwardingConsumer {
    fn connect(&self, sender: IpAddr) -> BoxFuture<'_, ()> {
        self.next.connect(sender)
    }

    fn admit(&self, signal: Signal, tenant: &Tenant) -> Result<(), IngestError> {
        self.next.admit(signal, tenant)
    }

    fn wants_gzip(&self) -> bool {
        self.forwarder.has_destinations()
    }

    fn prepare(&self, request: ExportRequest) -> Result<Prepared<'_>, IngestError> {
        if !self.forwarder.takes(request.signal, &request.tenant, Audience::All) {
            return self.next.prepare(request);
        }
        let prepared =
            self.next.prepare(ExportRequest { is_forwarded: true, ..request.clone() })?;
        let Prepared { items, has_invalid_items, is_retry, fingerprint, .. } = prepared;
        if is_retry || items == 0 {
            return Ok(prepared);
        }
        let (request, intact) =
            if has_invalid_items { intact_part(request, items)? } else { (request, items) };
        let tenant = request.tenant.clone();
        let request = match self.next.pods() {
            Some(pods) => with_pod_attributes(request, pods)?,
            None => request,
        };
        let writes = self.writes(request, intact)?;
        let commit = async move {
            for (target, write) in writes {
                self.unfinished.write_once(fingerprint, target, write).await?;
            }
            let response = prepared.commit.await?;
            self.unfinished.forget(fingerprint);
            if intact < items {
                let account = self.context.access.account(&tenant);
                account.reject("forward_malformed", items - intact, NOT_FORWARDED);
            }
            Ok(response)
        };
        Ok(Prepared { items, has_invalid_items, is_retry, fingerprint, commit: commit.boxed() })
    }
}

impl ForwardingConsumer {
    /// Prepares the writes of a request to the forwarding queue, the tail sampler, or both. The
    /// queue comes first, because with `clients_wait` it rejects requests when it is full.
    fn writes(&self, request: ExportRequest, items: u64) -> Result<Vec<Write<'_>>, IngestError> {
        let ExportRequest { signal, tenant, body, gzip, .. } = request;
        if items == 0 {
            return Ok(Vec::new());
        }
        if body.len() > MAX_BODY_BYTES {
            return Err(IngestError::TooLarge(format!(
                "a request that is forwarded can have at most {MAX_BODY_BYTES} bytes: split it"
            )));
        }
        let mut entry = Entry {
            audience: Audience::All,
            signal,
            tenant: tenant.clone(),
            items: items as u32,
            arrival: self.context.clock.now(),
            plain_bytes: body.len() as u32,
            is_gzip: gzip.is_some(),
            body: gzip.unwrap_or_else(|| body.clone()),
        };
        let mut writes = Vec::new();
        if signal == Signal::Traces
            && let Some(sampler) = self.sampler.for_tenant(&tenant)
        {
            let write = sampler.add_request(entry.clone(), &body, body.clone())?;
            writes.push((Target::Sampler, write.boxed()));
            entry.audience = Audience::Unsampled;
        }
        if writes.is_empty() || self.forwarder.takes(signal, &tenant, entry.audience) {
            let write = async move { self.forwarder.append(entry, body).await };
            writes.insert(0, (Target::Queue, write.boxed()));
        }
        Ok(writes)
    }
}

impl Unfinished {
    async fn write_once(
        &self,
        fingerprint: Option<u128>,
        target: Target,
        write: impl Future<Output = Result<(), IngestError>>,
    ) -> Result<(), IngestError> {
        let Some(fingerprint) = fingerprint else { return write.await };
        if self.0.lock().contains(&(fingerprint, target)) {
            return Ok(());
        }
        write.await?;
        let mut written = self.0.lock();
        if written.len() == MAX_UNFINISHED {
            written.pop_first();
        }
        written.insert((fingerprint, target));
        Ok(())
    }

    fn forget(&self, fingerprint: Option<u128>) {
        let Some(fingerprint) = fingerprint else { return };
        let mut written = self.0.lock();
        written.remove(&(fingerprint, Target::Queue));
        written.remove(&(fingerprint, Target::Sampler));
    }
}

/// Removes the malformed items, which would make a destination reject the whole request. Returns
/// the request and the number of items that are left.
fn intact_part(request: ExportRequest, items: u64) -> Result<(ExportRequest, u64), IngestError> {
    let ExportRequest { signal, ref body, .. } = request;
    if request.largest_copy() < body.len() {
        return Ok((request, items));
    }
    let body = request.charged(body.len(), || without_broken_items(signal, body))?;
    if body == request.body {
        return Ok((request, items));
    }
    let intact = count_items(signal, &body).map_err(IngestError::BadData)?;
    Ok((with_body(request, body), intact))
}

/// Gives the resources of spans and logs the attributes of their pods.
fn with_pod_attributes(
    request: ExportRequest,
    pods: &dyn PodLookup,
) -> Result<ExportRequest, IngestError> {
    if !matches!(request.signal, Signal::Traces | Signal::Logs) {
        return Ok(request);
    }
    let find = |key: PodKey<'_>| pods.find(key, request.sender);
    let own_bytes = request.body.len();
    let limit_bytes = request.largest_copy();
    let free_bytes = limit_bytes.min(MAX_BODY_BYTES).saturating_sub(own_bytes).min(MAX_POD_BYTES);
    let added_bytes = missing_pod_bytes(&request.body, &find, free_bytes);
    if added_bytes == 0 {
        return Ok(request);
    }
    let body = request.charged(own_bytes + added_bytes, || {
        add_pod_attributes(&request.body, &find, added_bytes)
    })?;
    Ok(with_body(request, body))
}

/// Replaces the body of a request. If that arrived with gzip, the new one is compressed too, unless
/// there is no memory for it.
fn with_body(mut request: ExportRequest, body: Bytes) -> ExportRequest {
    request.body = body;
    if request.gzip.take().is_some() {
        request.gzip = request.charged(request.body.len(), || gzip(&request.body)).ok();
    }
    request
}
