//! The two directions of one request's stream, on either transport.

use std::future::poll_fn;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use futures::future::BoxFuture;
use tokio::io::{AsyncRead, ReadBuf};
use tributary_runtime::Counter;

pub(crate) enum Sender {
    Quic(quinn::SendStream),
    Http2(h2::SendStream<Bytes>),
}

pub(crate) enum Receiver {
    Quic(quinn::RecvStream),
    Http2 {
        stream: h2::RecvStream,
        /// The bytes of the last HTTP/2 data frame that have not been read yet.
        unread: Bytes,
        /// The bytes that were read from all streams of the connection.
        consumed: Arc<Counter>,
    },
}

/// Waits until the core has the whole request, and gives the stream of the response.
pub(crate) type Delivery = BoxFuture<'static, io::Result<Receiver>>;

/// The server's handle for responding to a request, before it has read the whole request.
pub(crate) enum Responder {
    Quic(quinn::SendStream),
    Http2(h2::server::SendResponse<Bytes>),
}

impl Responder {
    /// Tells the client that its request has arrived. QUIC has done that by itself.
    pub(crate) fn acknowledge(self) -> io::Result<Sender> {
        match self {
            Responder::Quic(stream) => Ok(Sender::Quic(stream)),
            Responder::Http2(mut responder) => {
                let stream = responder.send_response(http::Response::new(()), false);
                stream.map(Sender::Http2).map_err(io::Error::other)
            }
        }
    }
}

impl Sender {
    /// Waits until flow control admits all bytes.
    pub(crate) async fn write(&mut self, mut bytes: Bytes) -> io::Result<()> {
        let stream = match self {
            Sender::Quic(stream) => return Ok(stream.write_chunk(bytes).await?),
            Sender::Http2(stream) => stream,
        };
        while !bytes.is_empty() {
            stream.reserve_capacity(bytes.len());
            while stream.capacity() == 0 {
                let granted = poll_fn(|cx| stream.poll_capacity(cx)).await;
                granted.ok_or(io::ErrorKind::BrokenPipe)?.map_err(io::Error::other)?;
            }
            let admitted = bytes.split_to(stream.capacity().min(bytes.len()));
            stream.send_data(admitted, false).map_err(io::Error::other)?;
        }
        Ok(())
    }

    pub(crate) fn finish(&mut self) -> io::Result<()> {
        match self {
            Sender::Quic(stream) => stream.finish().map_err(io::Error::other),
            Sender::Http2(stream) => stream.send_data(Bytes::new(), true).map_err(io::Error::other),
        }
    }

    /// Returns when the peer has cancelled the stream, and so no longer waits for the rest of its
    /// data.
    pub(crate) async fn cancelled(&mut self) {
        match self {
            Sender::Quic(stream) => drop(stream.stopped().await),
            Sender::Http2(stream) => drop(poll_fn(|cx| stream.poll_reset(cx)).await),
        }
    }

    /// Waits until the peer has received all data of a finished stream. Over HTTP/2, which does not
    /// report that, it returns at once.
    pub(crate) async fn linger(self) {
        if let Sender::Quic(stream) = self {
            let _ = stream.stopped().await;
        }
    }
}

impl Receiver {
    pub(super) fn from_http2(stream: h2::RecvStream, consumed: Arc<Counter>) -> Self {
        Receiver::Http2 { stream, unread: Bytes::new(), consumed }
    }
}

impl AsyncRead for Receiver {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let (stream, unread, consumed) = match self.get_mut() {
            Receiver::Quic(stream) => return AsyncRead::poll_read(Pin::new(stream), cx, buffer),
            Receiver::Http2 { stream, unread, consumed } => (stream, unread, consumed),
        };
        while unread.is_empty() {
            let Some(arrived) = ready!(stream.poll_data(cx)) else { return Poll::Ready(Ok(())) };
            *unread = arrived.map_err(io::Error::other)?;
        }
        let length = unread.len().min(buffer.remaining());
        buffer.put_slice(&unread.split_to(length));
        consumed.add(length as u64);
        Poll::Ready(stream.flow_control().release_capacity(length).map_err(io::Error::other))
    }
}
