//! The body of an HTTP/1 or HTTP/2 request, read in parts.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use bytes::Bytes;
use h2::RecvStream;
use http_body_util::BodyExt;
use hyper::body::{Body as _, Incoming};
use tributary_access::SlotGuard;

use crate::serving::reject_reason::RejectReason;

pub(crate) struct Body {
    stream: BodyStream,
    /// A guard that protects the connection from eviction once the body has arrived completely. Set
    /// for export requests only.
    slot_guard: Option<SlotGuard>,
}

enum BodyStream {
    Http1(Incoming),
    Http2(MeteredStream),
    Refused,
}

/// An HTTP/2 stream that reports released bytes to its connection's driver.
struct MeteredStream {
    stream: RecvStream,
    released: ReleasedBytes,
}

/// The number of bytes that the calls of a connection have released since the driver last looked.
#[derive(Clone, Debug, Default)]
pub(crate) struct ReleasedBytes(Arc<AtomicUsize>);

impl ReleasedBytes {
    pub(crate) fn take(&self) -> usize {
        self.0.swap(0, Ordering::Relaxed)
    }

    fn add(&self, bytes: usize) {
        self.0.fetch_add(bytes, Ordering::Relaxed);
    }
}

impl Drop for MeteredStream {
    fn drop(&mut self) {
        // The unread bytes of a rejected or reset call: h2 releases them together with the stream.
        let unread = self.stream.flow_control().used_capacity();
        self.released.add(unread);
    }
}

impl Body {
    pub(crate) fn http1(incoming: Incoming, slot_guard: Option<SlotGuard>) -> Self {
        Body { stream: BodyStream::Http1(incoming), slot_guard }
    }

    pub(crate) fn http2(
        stream: RecvStream,
        released: ReleasedBytes,
        slot_guard: Option<SlotGuard>,
    ) -> Self {
        Body { stream: BodyStream::Http2(MeteredStream { stream, released }), slot_guard }
    }

    /// Drops the body unread. Its handler gets [`RejectReason::Busy`] in place of the first part.
    pub(crate) fn refuse(&mut self) {
        self.stream = BodyStream::Refused;
    }

    /// Waits for the next part of the body. `None` at its end.
    pub(crate) async fn next(&mut self) -> Result<Option<Bytes>, RejectReason> {
        let part = self.stream.next().await?;
        let is_whole = part.is_none() || self.stream.is_whole();
        if let Some(slot_guard) = &mut self.slot_guard
            && is_whole
        {
            slot_guard.protect();
        }
        Ok(part)
    }

    /// Lets the client send this many more bytes. Call it once a part has been copied or
    /// decompressed.
    pub(crate) fn release(&mut self, bytes: usize) {
        if let BodyStream::Http2(MeteredStream { stream, released }) = &mut self.stream {
            // This fails if the stream has ended. Its bytes are released when it is dropped.
            if stream.flow_control().release_capacity(bytes).is_ok() {
                released.add(bytes);
            }
        }
    }

    /// The `Content-Length` of an HTTP/1 body. It is `None` if the request has no such header, and
    /// always for HTTP/2 and for a refused body.
    pub(crate) fn declared_len(&self) -> Option<u64> {
        match &self.stream {
            BodyStream::Http1(body) => body.size_hint().exact(),
            BodyStream::Http2(_) | BodyStream::Refused => None,
        }
    }
}

impl BodyStream {
    async fn next(&mut self) -> Result<Option<Bytes>, RejectReason> {
        match self {
            BodyStream::Refused => Err(RejectReason::Busy),
            // Trailers are ignored.
            BodyStream::Http2(MeteredStream { stream, .. }) => {
                stream.data().await.transpose().map_err(|error| {
                    let is_protocol_error = error.is_library() && !error.is_io();
                    if is_protocol_error {
                        incomplete_body(&error)
                    } else {
                        RejectReason::Cancelled
                    }
                })
            }
            BodyStream::Http1(body) => {
                while let Some(frame) = body.frame().await {
                    let frame = frame.map_err(|error| {
                        let is_client_gone = error.is_incomplete_message() || error.is_closed();
                        if is_client_gone {
                            RejectReason::Cancelled
                        } else {
                            incomplete_body(&error)
                        }
                    })?;
                    if let Ok(part) = frame.into_data() {
                        return Ok(Some(part));
                    }
                }
                Ok(None)
            }
        }
    }

    fn is_whole(&self) -> bool {
        match self {
            BodyStream::Http1(body) => body.is_end_stream(),
            BodyStream::Http2(MeteredStream { stream, .. }) => stream.is_end_stream(),
            BodyStream::Refused => false,
        }
    }
}

fn incomplete_body(error: &dyn std::error::Error) -> RejectReason {
    RejectReason::BadData(format!("the body is incomplete: {error}"))
}
