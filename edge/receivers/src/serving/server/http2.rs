//! One HTTP/2 connection, of either port, on the h2 crate.
//!
//! ```text
//! socket ─▶ h2 ─ call ─▶ calls ─▶ grpc or http ─▶ response
//!            ▲             │ all calls of a connection run in its one task
//!            └── released ─┘
//! ```
//!
//! The connection and its calls are polled in turn until none of them can make progress. So the
//! responses of many calls leave in one write, and a request needs no task and no wakeup of its
//! own.
//!
//! A running call is never dropped. If the client resets it or disconnects, the call still runs to
//! its end, which comes soon if it is waiting for its body. So a request that was passed to the
//! ingest is counted in any case.

use std::future::poll_fn;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use futures::stream::FuturesUnordered;
use futures::{Stream, StreamExt};
use h2::server::{Builder, Connection, SendResponse};
use h2::{Ping, PingPong, Reason, RecvStream};
use http::Request;
use tokio::time::{Instant, sleep_until, timeout};
use tracing::debug;
use tributary_access::ConnectionSlot;
use tributary_runtime::Permit;

use super::call_limiter::CallLimiter;
use super::flow_control::{FlowControlGrant, FlowControlWindow};
use super::head::trim_head;
use super::port::Port;
use super::sniff::Sniffed;
use super::time_slice::TimeSlice;
use super::timers::{ConnectionTimers, TimerAction};
use crate::metrics::ReceiverMetrics;
use crate::serving::body::{Body, ReleasedBytes};
use crate::serving::grpc;
use crate::serving::http::answer_http2;
use crate::serving::service::{CallOutcome, Service};

/// The maximum number of calls that the client has reset before h2 returned them. With more, h2
/// closes the connection.
const MAX_PENDING_RESETS: usize = 20;
/// The maximum number of streams that h2 resets because of the client's errors before it closes the
/// connection.
const MAX_STREAM_ERRORS: usize = 128;
/// The maximum number of calls that the client may cancel, less those that it let finish. More
/// count as a flood, and the connection is closed.
const MAX_CANCELLED_CALLS: u32 = 256;
/// The maximum number of header fields of a request. More count as a flood, since decoding them
/// takes long. Proxies commonly accept 100, and add a few.
const MAX_HEADER_FIELDS: usize = 128;
const SEND_BUFFER_BYTES: usize = 64 << 10;
/// How long a connection may stay open after it was evicted, so that the client can read the GOAWAY
/// frame.
const GOAWAY_TIMEOUT: Duration = Duration::from_millis(50);

pub(super) async fn serve(
    io: Sniffed,
    port: Port,
    service: Arc<Service>,
    limiter: CallLimiter,
    age_jitter: u8,
    mut grant: FlowControlGrant,
    slot: ConnectionSlot,
) {
    let limits = limiter.limits;
    let time_slice = io.time_slice.clone();
    let settings = grant.open_http2();
    let handshake = Builder::new()
        .initial_window_size(settings.window.stream)
        .initial_connection_window_size(settings.window.connection)
        .max_frame_size(settings.frame)
        .max_header_list_size(limits.head_bytes)
        .max_concurrent_streams(limits.streams)
        // The rest of a rejected body counts as the client's error once h2 forgets its stream.
        .max_concurrent_reset_streams(limits.streams as usize)
        .max_pending_accept_reset_streams(MAX_PENDING_RESETS)
        .max_local_error_reset_streams(Some(MAX_STREAM_ERRORS))
        .max_send_buffer_size(SEND_BUFFER_BYTES)
        .handshake(io);
    let result = tokio::select! {
        result = timeout(service.timeouts.header, handshake) => result,
        () = slot.evicted() => return,
    };
    let mut h2 = match result {
        Ok(Ok(h2)) => h2,
        Ok(Err(error)) => return count_error(service.metrics(), &error),
        Err(_) => return service.metrics().connections_ended_header_timeout.add(1),
    };
    let ping_pong = h2.ping_pong().expect("called only once");
    let timers = ConnectionTimers::new(service.timeouts, Instant::now(), age_jitter);
    let max_calls = 2 * limits.streams as usize;
    let released = ReleasedBytes::default();
    let permits = limiter.connect();
    let begin = |request: Request<RecvStream>, respond, slot: &ConnectionSlot| {
        let is_export = port.exports(request.uri().path());
        let slot_guard = is_export.then(|| slot.guard());
        let request =
            trim_head(request).map(|stream| Body::http2(stream, released.clone(), slot_guard));
        call(port, service.clone(), request, respond, permits.admit(is_export))
    };
    let calls = FuturesUnordered::new();
    let mut driver = Driver {
        metrics: service.metrics(),
        h2: &mut h2,
        begin,
        calls,
        max_calls,
        time_slice,
        released: released.clone(),
        cancelled: 0,
        is_flood: false,
        grant,
        slot,
        pending_window: None,
        timers,
    };
    driver.run(ping_pong, &service).await;
    let Driver { mut calls, grant, slot, .. } = driver;
    // Calls that are waiting for their bodies now get an error and end.
    drop(h2);
    drop((grant, slot));
    while calls.next().await.is_some() {}
}

async fn call(
    port: Port,
    service: Arc<Service>,
    mut request: Request<Body>,
    respond: SendResponse<Bytes>,
    permit: Option<Permit>,
) -> CallOutcome {
    if permit.is_none() {
        request.body_mut().refuse();
    }
    match port {
        Port::Grpc => grpc::answer(&service, request, respond).await,
        Port::Http => answer_http2(&service, request, respond).await,
    }
}

struct Driver<'a, Begin, Call> {
    metrics: &'a ReceiverMetrics,
    h2: &'a mut Connection<Sniffed, Bytes>,
    begin: Begin,
    calls: FuturesUnordered<Call>,
    max_calls: usize,
    time_slice: TimeSlice,
    released: ReleasedBytes,
    cancelled: u32,
    is_flood: bool,
    grant: FlowControlGrant,
    slot: ConnectionSlot,
    /// A stream window that could not be announced yet, because h2 allows one unacknowledged
    /// SETTINGS frame at a time.
    pending_window: Option<FlowControlWindow>,
    timers: ConnectionTimers,
}

impl<Begin, Call> Driver<'_, Begin, Call>
where
    Begin: Fn(Request<RecvStream>, SendResponse<Bytes>, &ConnectionSlot) -> Call,
    Call: Future<Output = CallOutcome>,
{
    /// Runs until the connection ends. Some calls may still be running then.
    async fn run(&mut self, mut ping_pong: PingPong, service: &Service) {
        let mut stop = pin!(service.shutdown.requested());
        let mut evicted = pin!(self.slot.evicted());
        let mut is_evicted = false;
        let mut is_stopping = false;
        let mut short = self.grant.short();
        let mut tick = pin!(sleep_until(self.timers.next_deadline(Instant::now())));
        loop {
            tokio::select! {
                // Nearly every wakeup is for the first branch.
                biased;
                () = poll_fn(|cx| self.poll(cx)) => return,
                () = &mut evicted, if !is_evicted => {
                    is_evicted = true;
                    self.evict();
                }
                () = &mut stop, if !is_stopping => {
                    is_stopping = true;
                    self.drain();
                }
                Ok(()) = short.changed() => self.drain_if_over_share(),
                Ok(_) = poll_fn(|cx| ping_pong.poll_pong(cx)) => self.timers.on_pong(),
                () = &mut tick => {
                    let is_idle = self.calls.is_empty();
                    while let Some(due) = self.timers.due_action(Instant::now(), is_idle) {
                        match due {
                            TimerAction::Ping => {
                                // This fails if the connection has ended, which the poll above
                                // detects.
                                let _ = ping_pong.send_ping(Ping::opaque());
                            }
                            TimerAction::Drain => self.drain(),
                            TimerAction::Close => return,
                        }
                    }
                    self.drain_if_over_share();
                }
            }
            tick.as_mut().reset(self.timers.next_deadline(Instant::now()));
        }
    }

    fn drain(&mut self) {
        self.timers.drain(Instant::now());
        self.h2.graceful_shutdown();
    }

    /// Evicts the connection in favour of a new one. If an export is in progress, its response
    /// is sent first. Otherwise a GOAWAY frame tells the client which calls it can safely send
    /// again.
    fn evict(&mut self) {
        if self.slot.is_protected() {
            return self.drain();
        }
        self.h2.abrupt_shutdown(Reason::NO_ERROR);
        self.timers.close_after(GOAWAY_TIMEOUT, Instant::now());
    }

    fn close_flood(&mut self, excess: &str) {
        if !std::mem::replace(&mut self.is_flood, true) {
            debug!("closing a connection with too many {excess}");
            self.metrics.connections_ended_flood.add(1);
            self.h2.abrupt_shutdown(Reason::ENHANCE_YOUR_CALM);
        }
    }

    fn drain_if_over_share(&mut self) {
        if self.calls.is_empty() && !self.timers.is_draining() && self.grant.is_over_share() {
            debug!("closing an idle connection, because others need its flow control window");
            self.drain();
        }
    }

    /// Polls the connection and its calls. Ready when the connection has ended.
    fn poll(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        let mut has_ended = self.poll_calls(cx);
        let mut has_changed = false;
        // The slice begins only now, so that busy calls cannot keep the connection from reading.
        self.time_slice.begin();
        loop {
            has_changed |= has_ended;
            match self.poll_h2(cx) {
                Poll::Ready(Some(call)) => {
                    self.calls.push(call);
                    has_changed = true;
                }
                Poll::Ready(None) => return Poll::Ready(()),
                // h2 may have held back a call because too many were running.
                Poll::Pending if has_ended => {}
                Poll::Pending => break,
            }
            has_ended = self.poll_calls(cx);
        }
        if has_changed {
            self.timers.on_call(Instant::now());
            self.adjust_window();
        }
        Poll::Pending
    }

    /// Polls all calls, and returns whether one has ended.
    fn poll_calls(&mut self, cx: &mut Context<'_>) -> bool {
        let mut has_ended = false;
        while let Poll::Ready(Some(ended)) = Pin::new(&mut self.calls).poll_next(cx) {
            has_ended = true;
            match ended {
                CallOutcome::Answered => {
                    self.cancelled = self.cancelled.saturating_sub(1);
                    self.slot.responded();
                }
                CallOutcome::Cancelled => self.cancelled += 1,
            }
            if self.cancelled == MAX_CANCELLED_CALLS {
                self.close_flood("cancelled calls");
            }
        }
        has_ended
    }

    /// Reads and writes, and returns the next call, or `None` at the end of the connection. While
    /// too many calls are running (including those that the client has reset), no further ones are
    /// taken from h2, which limits how many wait there.
    fn poll_h2(&mut self, cx: &mut Context<'_>) -> Poll<Option<Call>> {
        let next = if self.calls.len() < self.max_calls {
            self.h2.poll_accept(cx)
        } else {
            self.h2.poll_closed(cx).map(|closed| closed.err().map(Err))
        };
        next.map(|next| {
            let (request, respond) =
                next?.inspect_err(|error| count_error(self.metrics, error)).ok()?;
            if request.headers().len() > MAX_HEADER_FIELDS {
                self.close_flood("header fields");
            }
            Some((self.begin)(request, respond, &self.slot))
        })
    }

    fn adjust_window(&mut self) {
        if let Some(window) = self.grant.adjust(self.released.take()) {
            self.h2.set_target_window_size(window.connection);
            self.pending_window = Some(window);
        }
        if let Some(window) = self.pending_window
            && self.h2.set_initial_window_size(window.stream).is_ok()
        {
            self.pending_window = None;
        }
    }
}

/// Counts a connection that ended with an error, by its cause.
fn count_error(metrics: &ReceiverMetrics, error: &h2::Error) {
    debug!(%error, "a connection ended with an error");
    if error.is_io() || error.is_remote() {
        return;
    }
    let ended = match error.reason() {
        Some(Reason::ENHANCE_YOUR_CALM) => &metrics.connections_ended_flood,
        _ => &metrics.connections_ended_malformed,
    };
    ended.add(1);
}
