//! Detects the protocol of a connection from its first bytes, which are then read again by the HTTP
//! server.

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, ReadBuf};
use tributary_tcp::Stream;

use super::stage::Stage;
use super::time_slice::TimeSlice;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Protocol {
    Http1,
    Http2,
    /// Neither HTTP/1 nor HTTP/2; most likely TLS.
    Other,
}

/// The beginning of the HTTP/2 preface. No HTTP/1 method begins with it.
const PREFACE: &[u8; 3] = b"PRI";

/// A connection whose first bytes have been read ahead.
pub(crate) struct Sniffed {
    head: [u8; PREFACE.len()],
    /// The number of bytes in `head`.
    len: usize,
    /// The number of bytes of `head` that the HTTP server has read again.
    replayed: usize,
    stream: Stream,
    /// The stage of an HTTP/1 connection, which is notified when bytes are read.
    stage: Option<Stage>,
    pub(super) time_slice: TimeSlice,
    /// True while a write is pending. Nothing is then read, since the responses to a client that
    /// does not read would pile up.
    is_write_blocked: bool,
}

impl Sniffed {
    /// Reads the first bytes. Returns `None` if the client has disconnected.
    pub(crate) async fn sniff(stream: Stream) -> io::Result<Option<(Protocol, Self)>> {
        let head = [0; PREFACE.len()];
        let time_slice = TimeSlice::default();
        let mut sniffed = Sniffed {
            head,
            len: 0,
            replayed: 0,
            stream,
            stage: None,
            time_slice,
            is_write_blocked: false,
        };
        loop {
            let read = sniffed.stream.read(&mut sniffed.head[sniffed.len..]).await?;
            if read == 0 {
                return Ok(None);
            }
            sniffed.len += read;
            let head = &sniffed.head[..sniffed.len];
            let protocol = match head {
                _ if head == PREFACE => Protocol::Http2,
                _ if PREFACE.starts_with(head) => continue,
                [first, ..] if first.is_ascii_uppercase() => Protocol::Http1,
                _ => Protocol::Other,
            };
            return Ok(Some((protocol, sniffed)));
        }
    }

    pub(crate) fn with_stage(self, stage: Stage) -> Self {
        Sniffed { stage: Some(stage), ..self }
    }

    /// Records whether a write is blocked, and returns its result. One task reads and writes, so
    /// the end of a blocked write can wake the reader.
    fn after_write<T>(&mut self, cx: &Context<'_>, written: Poll<T>) -> Poll<T> {
        if self.is_write_blocked && written.is_ready() {
            cx.waker().wake_by_ref();
        }
        self.is_write_blocked = written.is_pending();
        written
    }
}

impl AsyncRead for Sniffed {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        if self.replayed < self.len {
            let more = buffer.remaining().min(self.len - self.replayed);
            buffer.put_slice(&self.head[self.replayed..self.replayed + more]);
            self.replayed += more;
            return Poll::Ready(Ok(()));
        }
        if self.is_write_blocked {
            return Poll::Pending;
        }
        ready!(self.time_slice.poll_proceed(cx));
        let before = buffer.filled().len();
        let polled = Pin::new(&mut self.stream).poll_read(cx, buffer);
        if let Some(stage) = &self.stage
            && buffer.filled().len() > before
        {
            stage.bytes_read();
        }
        polled
    }
}

impl AsyncWrite for Sniffed {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        let written = Pin::new(&mut self.stream).poll_write(cx, bytes);
        self.after_write(cx, written)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let written = Pin::new(&mut self.stream).poll_write_vectored(cx, bytes);
        self.after_write(cx, written)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;
    use tokio::io::AsyncWriteExt;
    use tokio::net::{TcpListener, TcpStream};
    use tokio::task::unconstrained;
    use tributary_tcp::{TlsAcceptor, TlsPolicy};
    use tributary_tls::Alpn;

    use super::*;

    #[tokio::test]
    async fn nothing_is_read_while_the_client_does_not_read() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let mut client = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
        client.write_all(b"PRI *").await.unwrap();
        let (accepted, _) = listener.accept().await.unwrap();
        let tls = TlsAcceptor::new(&TlsPolicy::default(), Alpn::Both);
        let stream = tls.accept(accepted, None).await.unwrap().unwrap();
        let (_, mut server) = Sniffed::sniff(stream).await.unwrap().unwrap();
        server.read_exact(&mut [0; 4]).await.unwrap();

        let mut unread_bytes = 0;
        while let Some(written) = unconstrained(server.write(&[0; 4096])).now_or_never() {
            unread_bytes += written.unwrap();
        }
        assert!(server.read_u8().now_or_never().is_none());
        client.read_exact(&mut vec![0; unread_bytes]).await.unwrap();
        server.write_u8(0).await.unwrap();
        assert_eq!(server.read_u8().await.unwrap(), b'*');
    }
}
