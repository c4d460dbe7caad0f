//! A stream that escapes quotes and angle brackets in request lines.
//!
//! They are not allowed there, so the HTTP parser rejects URLs such as
//! `/api/v1/query?query=up{job="a"}`, without a useful error. Prometheus accepts them, so they are
//! escaped before the parser reads them.
//!
//! ```text
//! GET /?a="b" HTTP/1.1 ⏎  Host: x ⏎  ⏎  GET …           after headers without a body, the next request line follows
//! ╰── request line ───╯  ╰─ headers ─╯  ╰─ line ─╯       after a request with a body, nothing is escaped any more
//! ```

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

pub(crate) struct EscapeRequest<S> {
    stream: S,
    position: Position,
    /// Escaped bytes. The parser has read those before `consumed`.
    escaped: Vec<u8>,
    consumed: usize,
}

/// The part of a request in which the next byte is.
enum Position {
    /// In a request line, after this many bytes of it.
    RequestLine(usize),
    /// In a header line. Contains its first bytes, in lower case.
    Header(Vec<u8>),
    /// After headers that announce a body.
    Body,
}

/// Number of bytes that are read from the connection at a time.
const READ_BYTES: usize = 8 << 10;
/// A request with one of these headers may have a body.
const BODY_HEADERS: [&[u8]; 2] = [b"content-length:", b"transfer-encoding:"];
/// The number of bytes at the start of a header line that are kept, to compare them with
/// `BODY_HEADERS`.
const LONGEST_HEADER: usize = BODY_HEADERS[1].len();

impl<S> EscapeRequest<S> {
    pub(crate) fn new(stream: S) -> Self {
        EscapeRequest {
            stream,
            position: Position::RequestLine(0),
            escaped: Vec::new(),
            consumed: 0,
        }
    }

    fn escape(&mut self, read: &[u8]) {
        for (index, byte) in read.iter().copied().enumerate() {
            match self.position {
                Position::RequestLine(_) => match byte {
                    b'"' => self.escaped.extend(b"%22"),
                    b'<' => self.escaped.extend(b"%3C"),
                    b'>' => self.escaped.extend(b"%3E"),
                    other => self.escaped.push(other),
                },
                Position::Header(_) => self.escaped.push(byte),
                Position::Body => return self.escaped.extend(&read[index..]),
            }
            self.position.advance(byte);
        }
    }
}

impl Position {
    fn advance(&mut self, byte: u8) {
        let next = match self {
            Position::RequestLine(bytes) if byte != b'\n' => {
                *bytes += 1;
                return;
            }
            // Ignore empty lines before a request line.
            Position::RequestLine(0 | 1) => Position::RequestLine(0),
            Position::RequestLine(_) => Position::Header(Vec::new()),
            Position::Header(line) if byte != b'\n' => {
                if line.len() < LONGEST_HEADER {
                    line.push(byte.to_ascii_lowercase());
                }
                return;
            }
            Position::Header(line) if BODY_HEADERS.iter().any(|name| line.starts_with(name)) => {
                Position::Body
            }
            Position::Header(line) if matches!(line[..], [] | [b'\r']) => Position::RequestLine(0),
            Position::Header(_) => Position::Header(Vec::new()),
            Position::Body => return,
        };
        *self = next;
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for EscapeRequest<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        into: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let this = &mut *self;
        if this.consumed == this.escaped.len() {
            if matches!(this.position, Position::Body) {
                return Pin::new(&mut this.stream).poll_read(cx, into);
            }
            let mut buffer = [0; READ_BYTES];
            let mut read = ReadBuf::new(&mut buffer);
            ready!(Pin::new(&mut this.stream).poll_read(cx, &mut read))?;
            this.escaped = Vec::new();
            this.consumed = 0;
            this.escape(read.filled());
        }
        let remaining = &this.escaped[this.consumed..];
        let count = remaining.len().min(into.remaining());
        into.put_slice(&remaining[..count]);
        this.consumed += count;
        Poll::Ready(Ok(()))
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for EscapeRequest<S> {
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
        parts: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write_vectored(cx, parts)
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
    use tokio::io::{AsyncReadExt, AsyncWriteExt, duplex};

    use super::*;

    /// Returns what the parser reads if the request arrives in chunks of `chunk_bytes`.
    async fn escaped(sent: &str, chunk_bytes: usize) -> String {
        let (server, mut client) = duplex(chunk_bytes);
        let mut read = String::new();
        let mut stream = EscapeRequest::new(server);
        let send = async {
            client.write_all(sent.as_bytes()).await?;
            client.shutdown().await
        };
        tokio::try_join!(send, stream.read_to_string(&mut read)).expect("the connection is open");
        read
    }

    #[tokio::test]
    async fn only_request_lines_are_escaped() {
        let head = "Host: \"x\"\r\nX: <y>\r\n\r\n";
        let body = "Content-Length: 3\r\n\r\n\"<>POST /\" HTTP/1.1\r\n\r\n";
        let sent = format!("GET /?a=\"<b>\" HTTP/1.1\r\n{head}\r\nPOST /\" HTTP/1.1\r\n{body}");
        let expected =
            format!("GET /?a=%22%3Cb%3E%22 HTTP/1.1\r\n{head}\r\nPOST /%22 HTTP/1.1\r\n{body}");
        for chunk_bytes in [1, 7, 4096] {
            assert_eq!(escaped(&sent, chunk_bytes).await, expected);
        }
    }
}
