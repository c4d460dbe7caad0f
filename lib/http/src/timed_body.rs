//! A response body that its client has to read in time.
//!
//! A server polls a body only while its client reads. So a body cannot time out by itself, and
//! would hold its memory, its file and its queue slot for as long as the client likes. Here a task
//! holds all that, and gives up.

use std::io;
use std::pin::pin;
use std::time::Duration;

use axum::body::{Body, Bytes};
use futures::{Stream, StreamExt, stream};
use tokio::sync::mpsc;
use tokio::time::{Instant, timeout};

/// The size that the chunks passed to `timed_body` should have.
pub const CHUNK_BYTES: usize = 64 << 10;
/// How long a client may take to read one chunk.
const CHUNK_TIMEOUT: Duration = Duration::from_secs(20);
/// How often the owner of a body is asked whether to abort it, while its client does not read.
const ASK_EVERY: Duration = Duration::from_millis(100);

/// Sends `chunks`, and drops them after the last one, when the client stalls, or after `limit`. The
/// client sees an incomplete body fail.
///
/// `should_abort` can end it earlier. It gets the time for which the body has waited for its client
/// in total.
pub fn timed_body(
    chunks: impl Stream<Item = io::Result<Bytes>> + Send + 'static,
    limit: Duration,
    should_abort: impl Fn(Duration) -> bool + Send + 'static,
) -> Body {
    // `None` marks the end of a complete body.
    let (send, receive) = mpsc::channel(1);
    tokio::spawn(timeout(limit, async move {
        let mut chunks = pin!(chunks);
        let mut waited = Duration::ZERO;
        let mut waited_for_chunk = Duration::ZERO;
        while waited_for_chunk < CHUNK_TIMEOUT && !should_abort(waited) {
            let began = Instant::now();
            let permit = timeout(ASK_EVERY, send.reserve()).await;
            waited += began.elapsed();
            waited_for_chunk += began.elapsed();
            let Ok(permit) = permit else { continue };
            let Ok(permit) = permit else { return };
            let Some(chunk) = chunks.next().await else {
                // What it holds is free before the client sees the end.
                drop(should_abort);
                return permit.send(None);
            };
            permit.send(Some(chunk));
            waited_for_chunk = Duration::ZERO;
        }
    }));
    Body::from_stream(stream::try_unfold(receive, |mut receive| async {
        let chunk = receive.recv().await.ok_or_else(|| {
            io::Error::new(io::ErrorKind::TimedOut, "the client has read too slowly")
        })?;
        io::Result::Ok(chunk.transpose()?.map(|chunk| (chunk, receive)))
    }))
}

#[cfg(test)]
mod tests {
    use axum::body::to_bytes;
    use tokio::sync::oneshot;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_body_that_is_not_read_frees_what_it_holds_and_then_fails() {
        let body = || {
            let (held, freed) = oneshot::channel::<()>();
            let chunks = stream::iter(["a", "b", "c"]).map(move |text| {
                let _ = &held;
                Ok(Bytes::from(text))
            });
            (timed_body(chunks, Duration::from_secs(3600), |_| false), freed)
        };
        assert_eq!(to_bytes(body().0, 3).await.unwrap(), "abc");
        let (unread, freed) = body();
        assert!(timeout(2 * CHUNK_TIMEOUT, freed).await.is_ok());
        assert!(to_bytes(unread, 3).await.is_err());
    }
}
