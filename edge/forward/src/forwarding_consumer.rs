//! The consumer that puts requests into the queue, and then passes traces and metrics on to the
//! consumer that stores them.

use std::net::IpAddr;
use std::sync::Arc;

use bytes::Bytes;
use futures::FutureExt;
use futures::future::{BoxFuture, ready};
use tributary_model::{Encoding, Signal, Tenant};
use tributary_otlp::json_to_protobuf;
use tributary_proto::off_runtime_if_large;
use tributary_receivers::{Consumed, Consumer, Context, ExportRequest, IngestError};

use crate::entry::{Audience, Entry, MAX_BODY_BYTES};
use crate::forwarding_handle::ForwardingHandle;
use crate::message::count_items;
use crate::sampling::SamplerHandle;

#[derive(Clone)]
pub struct ForwardingConsumer {
    pub forwarder: ForwardingHandle,
    pub sampler: SamplerHandle,
    /// The next consumer, which gets all traces and metrics, and the other requests if no
    /// destination takes them.
    pub next: Arc<dyn Consumer>,
    pub context: Context,
}

impl Consumer for ForwardingConsumer {
    fn connect(&self, sender: IpAddr) -> BoxFuture<'_, ()> {
        self.next.connect(sender)
    }

    fn admit(&self, tenant: &Tenant) -> Result<(), IngestError> {
        self.next.admit(tenant)
    }

    fn wants_gzip(&self) -> bool {
        self.forwarder.has_destinations()
    }

    fn consume(&self, request: ExportRequest) -> Consumed<'_> {
        if !self.forwarder.takes(request.signal, &request.tenant, Audience::All)
            || self.next.has_accepted(&request)
        {
            return self.next.consume(request);
        }
        let count_error = |error: &IngestError| self.context.metrics.count_error(error);
        let writes = match self.write(&request).inspect_err(count_error) {
            Ok(writes) if writes.is_empty() => return self.next.consume(request),
            Ok(writes) => writes,
            Err(error) => return ready(Err(error)).boxed(),
        };
        async move {
            for write in writes {
                write.await.inspect_err(count_error)?;
            }
            if matches!(request.signal, Signal::Logs | Signal::Profiles) {
                return Ok(None);
            }
            let bytes = request.body.len();
            let permit = self.forwarder.permit_for(bytes).await;
            let counted = off_runtime_if_large(bytes, || self.next.consume(request));
            drop(permit);
            counted.await
        }
        .boxed()
    }
}

impl ForwardingConsumer {
    /// Hands a request to the tail sampler, the queue, or both. The futures have to be awaited in
    /// their order.
    fn write(
        &self,
        request: &ExportRequest,
    ) -> Result<Vec<BoxFuture<'static, Result<(), IngestError>>>, IngestError> {
        let ExportRequest { signal, tenant, body, .. } = request;
        let (mut entry, plain) = self.entry(request)?;
        let mut writes = Vec::new();
        if entry.items == 0 {
            return Ok(writes);
        }
        if *signal == Signal::Traces
            && let Some(sampler) = self.sampler.of(tenant)
        {
            writes.push(sampler.add_request(entry.clone(), &plain, body.clone())?.boxed());
            entry.audience = Audience::Unsampled;
        }
        if self.forwarder.takes(*signal, tenant, entry.audience) {
            // A full queue may reject a request many times, and the sampler must not get each of
            // them.
            writes.insert(0, self.forwarder.append(entry, body.clone()).boxed());
        }
        Ok(writes)
    }

    /// Returns the entry, and its body without compression.
    fn entry(&self, request: &ExportRequest) -> Result<(Entry, Bytes), IngestError> {
        let signal = request.signal;
        let tenant = request.tenant.clone();
        let (plain, gzip) = match request.encoding {
            Encoding::Protobuf => (request.body.clone(), request.gzip.clone()),
            Encoding::Json => (
                json_to_protobuf(signal, &request.body).map_err(IngestError::BadData)?.into(),
                None,
            ),
        };
        if plain.len() > MAX_BODY_BYTES {
            return Err(IngestError::TooLarge(format!(
                "the request has more than {MAX_BODY_BYTES} bytes as protobuf: split it"
            )));
        }
        let items = count_items(signal, &plain).map_err(IngestError::BadData)? as u32;
        let arrival_ms = self.context.clock.now_ms();
        let plain_bytes = plain.len() as u32;
        let entry = Entry {
            audience: Audience::All,
            signal,
            tenant,
            items,
            arrival_ms,
            plain_bytes,
            is_gzip: gzip.is_some(),
            body: gzip.unwrap_or_else(|| plain.clone()),
        };
        Ok((entry, plain))
    }
}
