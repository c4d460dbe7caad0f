//! The consumer that puts requests into the queue, and then passes traces on to the consumer that counts them.

use std::net::IpAddr;
use std::sync::Arc;

use futures::FutureExt;
use futures::future::{BoxFuture, ready};
use tributary_model::{Encoding, Tenant};
use tributary_proto::off_runtime_if_large;
use tributary_receivers::{
    Consumed, Consumer, Context, ExportRequest, IngestError, LARGE_BYTES, Signal,
};

use crate::entry::Entry;
use crate::forwarder::ForwarderHandle;
use crate::message::{count_items, json};

/// The largest body in the queue. Only JSON with long lists of small numbers grows beyond the receivers' limit.
const MAX_BODY_BYTES: usize = 64 << 20;

pub struct Forwarding {
    pub forwarder: ForwarderHandle,
    /// It gets all traces, and the other requests if no destination takes them.
    pub next: Arc<dyn Consumer>,
    pub context: Context,
}

impl Consumer for Forwarding {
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
        if !self.forwarder.takes(request.signal, &request.tenant)
            || self.next.has_accepted(&request)
        {
            return self.next.consume(request);
        }
        let count_error = |error: &IngestError| self.context.metrics.count_error(error);
        let entry = match self.entry(&request).inspect_err(count_error) {
            Ok(entry) if entry.items == 0 => return self.next.consume(request),
            Ok(entry) => entry,
            Err(error) => return ready(Err(error)).boxed(),
        };
        let durable = self.forwarder.append(
            entry,
            request.body.clone(),
            self.context.access.is_shared(&request.tenant),
        );
        async move {
            durable.await.inspect_err(count_error)?;
            if request.signal != Signal::Traces {
                return Ok(None);
            }
            let bytes = request.body.len();
            let permit = if bytes >= LARGE_BYTES {
                Some(self.forwarder.large_bodies.acquire().await)
            } else {
                None
            };
            let counted = off_runtime_if_large(bytes, || self.next.consume(request));
            drop(permit);
            counted.await
        }
        .boxed()
    }
}

impl Forwarding {
    fn entry(&self, request: &ExportRequest) -> Result<Entry, IngestError> {
        let (signal, tenant) = (request.signal, request.tenant.clone());
        let (plain, gzip) = match request.encoding {
            Encoding::Protobuf => (request.body.clone(), request.gzip.clone()),
            Encoding::Json => (
                json::to_protobuf(signal, &request.body).map_err(IngestError::BadData)?.into(),
                None,
            ),
        };
        if plain.len() > MAX_BODY_BYTES {
            return Err(IngestError::TooLarge(format!(
                "the request has more than {MAX_BODY_BYTES} bytes as protobuf: split it"
            )));
        }
        let items = count_items(signal, &plain).map_err(IngestError::BadData)? as u32;
        let (arrival_ms, plain_bytes) = (self.context.clock.now_ms(), plain.len() as u32);
        Ok(Entry {
            signal,
            tenant,
            items,
            arrival_ms,
            plain_bytes,
            is_gzip: gzip.is_some(),
            body: gzip.unwrap_or(plain),
        })
    }
}
