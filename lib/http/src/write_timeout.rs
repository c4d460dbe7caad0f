//! A stream that fails if the client stops reading the response.
//!
//! Without a timeout, a client that does not read would occupy the response's memory and one of the
//! connections forever. Only time in which data waits to be sent counts, not the time between two
//! requests.

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::time::{Sleep, sleep};

/// Number of bytes that a client has to read within the timeout. Otherwise a client could keep its
/// connection by reading a few bytes now and then.
const MIN_READ_BYTES: usize = 64 << 10;

pub(crate) struct WriteTimeout<S> {
    stream: S,
    timeout: Duration,
    /// The running timeout. `None` while no data waits to be sent.
    timer: Option<Pin<Box<Sleep>>>,
    /// Number of bytes that the client has read since the timer started.
    read_bytes: usize,
}

impl<S> WriteTimeout<S> {
    pub(crate) fn new(stream: S, timeout: Duration) -> Self {
        WriteTimeout { stream, timeout, timer: None, read_bytes: 0 }
    }

    /// Turns the result of a write into a timeout error if the client has not read enough in time.
    fn check_timeout(
        &mut self,
        written: Poll<io::Result<usize>>,
        cx: &mut Context<'_>,
    ) -> Poll<io::Result<usize>> {
        if let Poll::Ready(written) = written {
            self.read_bytes += *written.as_ref().unwrap_or(&0);
            if self.read_bytes >= MIN_READ_BYTES {
                self.timer = None;
            }
            return Poll::Ready(written);
        }
        let timer = self.timer.get_or_insert_with(|| {
            self.read_bytes = 0;
            Box::pin(sleep(self.timeout))
        });
        ready!(timer.as_mut().poll(cx));
        Poll::Ready(Err(io::Error::new(
            io::ErrorKind::TimedOut,
            "the client has stopped reading the response",
        )))
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for WriteTimeout<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        into: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_read(cx, into)
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for WriteTimeout<S> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        let written = Pin::new(&mut self.stream).poll_write(cx, bytes);
        self.check_timeout(written, cx)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        parts: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let written = Pin::new(&mut self.stream).poll_write_vectored(cx, parts);
        self.check_timeout(written, cx)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    /// Flushes the stream and stops the timer, since the server flushes once all data is written.
    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.timer = None;
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream, duplex};
    use tokio::time::Instant;

    use super::*;

    const TIMEOUT: Duration = Duration::from_secs(30);
    /// Size of the buffer between the server and the client.
    const BUFFER_BYTES: usize = 4 << 10;

    fn pair() -> (WriteTimeout<DuplexStream>, DuplexStream) {
        let (server, client) = duplex(BUFFER_BYTES);
        (WriteTimeout::new(server, TIMEOUT), client)
    }

    #[tokio::test(start_paused = true)]
    async fn client_that_does_not_read_is_disconnected_after_the_timeout() {
        let (mut server, _client) = pair();
        let began = Instant::now();
        let ended = server.write_all(&[0; 2 * BUFFER_BYTES]).await.unwrap_err();
        assert_eq!(ended.kind(), io::ErrorKind::TimedOut);
        assert_eq!(began.elapsed().as_secs(), TIMEOUT.as_secs());
    }

    /// Sends `bytes` to a client that reads `read_bytes` every ten seconds.
    async fn send_to_reader(bytes: usize, read_bytes: usize) -> io::Result<()> {
        let (mut server, mut client) = pair();
        let reading = async {
            let mut buffer = vec![0; read_bytes];
            while client.read_exact(&mut buffer).await.is_ok() {
                sleep(Duration::from_secs(10)).await;
            }
        };
        let page = vec![0; bytes];
        tokio::select! {
            sent = server.write_all(&page) => sent,
            () = reading => unreachable!("the connection is open"),
        }
    }

    #[tokio::test(start_paused = true)]
    async fn slow_client_gets_the_response_unless_it_reads_too_little() {
        send_to_reader(20 * MIN_READ_BYTES, MIN_READ_BYTES / 2)
            .await
            .expect("reads enough in time");
        let ended = send_to_reader(20 * MIN_READ_BYTES, MIN_READ_BYTES / 8).await.unwrap_err();
        assert_eq!(ended.kind(), io::ErrorKind::TimedOut);
    }

    #[tokio::test(start_paused = true)]
    async fn time_between_responses_does_not_count() {
        let (mut server, mut client) = pair();
        for _ in 0..3 {
            let mut received = vec![0; 2 * BUFFER_BYTES];
            let page = [0; 2 * BUFFER_BYTES];
            let sent = async {
                server.write_all(&page).await?;
                server.flush().await
            };
            tokio::try_join!(sent, client.read_exact(&mut received))
                .expect("the client reads at once");
            sleep(2 * TIMEOUT).await;
        }
    }
}
