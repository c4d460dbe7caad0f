//! Detects the protocol of a connection from its first bytes, which are then read again by the HTTP
//! server.

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, ReadBuf};
use tributary_link::tcp::Stream;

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
    /// The number of bytes in `head`, and how many of them were read again.
    len: usize,
    replayed: usize,
    stream: Stream,
    /// Notified when bytes are read.
    stage: Option<Stage>,
    pub(super) time_slice: TimeSlice,
}

impl Sniffed {
    /// Reads the first bytes. Returns `None` if the client has disconnected.
    pub(crate) async fn sniff(stream: Stream) -> io::Result<Option<(Protocol, Self)>> {
        let head = [0; PREFACE.len()];
        let time_slice = TimeSlice::default();
        let mut sniffed = Sniffed { head, len: 0, replayed: 0, stream, stage: None, time_slice };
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
        Pin::new(&mut self.stream).poll_write(cx, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write_vectored(cx, bytes)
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
