//! Sends a large response, and keeps its memory charged to its query until the client has read it.
//!
//! The server takes a whole body at once, and keeps it for as long as the client does not read. So
//! it gets copies of one chunk at a time. The request keeps its queue slot meanwhile, but no
//! running slot.

use std::future::poll_fn;
use std::io;
use std::time::Duration;

use axum::body::{BodyDataStream, Bytes, HttpBody};
use axum::http::header;
use axum::response::Response;
use bytes::Buf;
use futures::{StreamExt, stream};
use tracing::{Span, debug_span, warn};
use tributary_http::{CHUNK_BYTES, timed_body};
use tributary_query::report::{TARGET, WatchedQuery};

use super::admission::QueueSlot;
use super::pieces::WHOLE_BYTES;
use crate::workers::Workers;

/// How long a response may wait for its client in total while its query holds the memory lock,
/// which lets one query at a time use most of `query.memory`. After that it is aborted as soon as
/// another tenant needs the lock.
const SLOW_CLIENT: Duration = Duration::from_secs(10);

/// Streams a large response, and holds its query's queue slot and memory until the last piece is
/// sent. A small response is returned unchanged. The pieces are written on the `workers`, and
/// `limit` is the time for all of them.
pub(super) async fn send_holding(
    slot: QueueSlot,
    query: WatchedQuery,
    response: Response,
    workers: &Workers,
    limit: Duration,
) -> Response {
    let length = response.body().size_hint().exact();
    if length.is_some_and(|bytes| bytes <= WHOLE_BYTES as u64) {
        return response;
    }
    let (mut head, body) = response.into_parts();
    if let Some(bytes) = length {
        head.headers.insert(header::CONTENT_LENGTH, bytes.into());
    }
    let should_abort = abort_condition(&slot);
    let sending = Sending {
        pieces: body.into_data_stream(),
        unsent: Bytes::new(),
        _span: debug_span!(target: TARGET, parent: &query.span(), "send"),
        _query: query,
        slot,
    };
    let chunks = stream::try_unfold(sending, Sending::next_chunk).boxed();
    let body = workers.run(async move { timed_body(chunks, limit, should_abort) }).await;
    Response::from_parts(head, body)
}

/// Returns the function that decides whether a response has waited for its client for too long.
fn abort_condition(slot: &QueueSlot) -> impl Fn(Duration) -> bool + Send + use<> {
    let tenant = slot.tenant.clone();
    let memory = slot.memory.with(());
    move |waited| {
        let should_abort = waited > SLOW_CLIENT && memory.delays_other_tenant();
        if should_abort {
            let reason = "its client reads slowly, and another tenant's query needs its memory";
            warn!(%tenant, "a large response is aborted, because {reason}");
        }
        should_abort
    }
}

struct Sending {
    pieces: BodyDataStream,
    /// The bytes of the body's current piece that have not been sent yet.
    unsent: Bytes,
    _span: Span,
    _query: WatchedQuery,
    /// The request's queue slot. It is dropped last, so the next query finds the memory free.
    slot: QueueSlot,
}

impl Sending {
    async fn next_chunk(mut self) -> io::Result<Option<(Bytes, Self)>> {
        while self.unsent.is_empty() {
            let Sending { pieces, unsent, slot, .. } = &mut self;
            let next = poll_fn(|context| slot.memory.count(|| pieces.poll_next_unpin(context)));
            let Some(piece) = next.await else { return Ok(None) };
            *unsent = piece.map_err(io::Error::other)?;
        }
        // The server frees the chunk outside of the query, so it is allocated outside of it too.
        let chunk = Bytes::copy_from_slice(&self.unsent[..self.unsent.len().min(CHUNK_BYTES)]);
        self.unsent.advance(chunk.len());
        // A client that knows the length does not wait for the end of the stream, so the piece is
        // freed before its last chunk is sent.
        if self.unsent.is_empty() {
            self.slot.memory.count(|| self.unsent = Bytes::new());
        }
        Ok(Some((chunk, self)))
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use tokio::time::{Instant, sleep};
    use tributary_model::Tenant;
    use tributary_query::report::SlowQueries;

    use super::*;
    use crate::options::Options;
    use crate::request::admission::Admission;

    async fn send(slot: QueueSlot, limit: Duration) -> BodyDataStream {
        let response = Response::new(vec![0; 100 * CHUNK_BYTES].into());
        let query = SlowQueries::default().watch(Span::none(), &slot.tenant, Default::default());
        let response = send_holding(slot, query, response, &Workers::default(), limit).await;
        response.into_body().into_data_stream()
    }

    #[tokio::test(start_paused = true)]
    async fn a_response_is_freed_before_its_client_has_the_last_byte() {
        let admission = Admission::new(&Options::default(), Arc::default());
        let slot = admission.take_queue_slot(&Tenant::default()).unwrap();
        let query = SlowQueries::default().watch(Span::none(), &slot.tenant, Default::default());
        let text = Arc::<[u8]>::from(vec![0; 2 * WHOLE_BYTES]);
        let response = Response::new(Bytes::from_owner(Arc::clone(&text)).into());
        let limit = Duration::from_secs(5);
        let response = send_holding(slot, query, response, &Workers::default(), limit).await;
        let mut chunks = response.into_body().into_data_stream();
        let mut received_bytes = 0;
        while received_bytes < text.len() {
            received_bytes += chunks.next().await.unwrap().unwrap().len();
        }
        assert_eq!(Arc::strong_count(&text), 1);
    }

    #[tokio::test(start_paused = true)]
    async fn an_unread_answer_keeps_its_queue_slot_until_the_deadline() {
        let options = Options { max_running: 1, max_waiting: 0, ..Options::default() };
        let admission = Admission::new(&options, Arc::default());
        let tenant = Tenant::default();
        let limit = Duration::from_secs(5);
        let _unread = send(admission.take_queue_slot(&tenant).unwrap(), limit).await;
        assert!(admission.take_queue_slot(&tenant).is_err());
        sleep(2 * limit).await;
        assert!(admission.take_queue_slot(&tenant).is_ok());
    }

    #[tokio::test(start_paused = true)]
    async fn a_slow_or_stalled_client_keeps_the_memory_lock_only_until_another_tenant_needs_it() {
        let admission = Admission::new(&Options::default(), Arc::default());
        let slot = |name| admission.take_queue_slot(&Tenant::new(name).unwrap()).unwrap();
        let slow = slot("slow");
        slow.memory.wait_for_lock().await;
        let mut chunks = send(slow, Duration::from_secs(120)).await;
        let read_slowly = async {
            while chunks.next().await.expect("it does not get to the end").is_ok() {
                sleep(Duration::from_secs(1)).await;
            }
        };
        let began = Instant::now();
        let wait_for_lock = async {
            sleep(Duration::from_secs(30)).await;
            slot("other").memory.wait_for_lock().await;
        };
        tokio::join!(read_slowly, wait_for_lock);
        assert!((30..35).contains(&began.elapsed().as_secs()), "{:?}", began.elapsed());

        // The process has one memory lock, so this cannot be a test of its own.
        let stalled = slot("stalled");
        stalled.memory.wait_for_lock().await;
        let _unread = send(stalled, Duration::from_secs(120)).await;
        let began = Instant::now();
        slot("other").memory.wait_for_lock().await;
        assert_eq!(began.elapsed().as_secs(), SLOW_CLIENT.as_secs());
    }
}
