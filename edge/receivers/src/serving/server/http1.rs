//! One HTTP/1 connection: served by hyper on the HTTP port, rejected with an explanation on the
//! gRPC port.

use std::convert::Infallible;
use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;
use std::task::Poll;

use bytes::Bytes;
use http::header::CONTENT_TYPE;
use http::{HeaderValue, Request, Response};
use http_body_util::Full;
use hyper::body::Incoming;
use hyper::server::conn::http1::Builder;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::time::{Instant, sleep_until, timeout};
use tracing::debug;
use tributary_access::ConnectionSlot;
use tributary_model::Encoding;

use super::head::trim_head;
use super::port::Port;
use super::sniff::Sniffed;
use super::stage::{ExpiredWait, Stage};
use super::timers::{ConnectionTimers, TimerAction};
use crate::serving::body::Body;
use crate::serving::grpc;
use crate::serving::http::{Tasks, answer_http1, encoding_of, error_response};
use crate::serving::read_timeout::DISCARD_TIMEOUT;
use crate::serving::reject_reason::RejectReason;
use crate::serving::service::Service;

/// The size of the read buffer in bytes. A request's head must fit into it.
pub(crate) const BUFFER_BYTES: usize = 32 << 10;

pub(crate) async fn serve(
    io: Sniffed,
    service: Arc<Service>,
    age_jitter: u8,
    slot: &ConnectionSlot,
) {
    // Hyper drops the call when the connection ends. These tasks let an export that has begun
    // finish anyway.
    let tasks = Tasks::default();
    let stage = Stage::new(Instant::now());
    let io = TokioIo::new(io.with_stage(stage.clone()));
    let answer = |request: Request<Incoming>| {
        let service = service.clone();
        let tasks = tasks.clone();
        let stage = stage.clone();
        async move {
            stage.request_started();
            let slot_guard = Port::Http.exports(request.uri().path()).then(|| slot.guard());
            let request = trim_head(request).map(|incoming| Body::http1(incoming, slot_guard));
            let response = answer_http1(&service, request, &tasks).await;
            slot.responded();
            stage.response_sent();
            Ok::<Response<Full<_>>, Infallible>(response.map(Full::new))
        }
    };
    let mut builder = Builder::new();
    // Hyper's own timeout would cover both reading a head and the idle time before it.
    builder.header_read_timeout(None).max_buf_size(BUFFER_BYTES);
    let mut serving = Box::pin(builder.serve_connection(io, service_fn(answer)));
    let mut timers = ConnectionTimers::new(service.timeouts, Instant::now(), age_jitter);
    let mut stop = pin!(service.shutdown.requested());
    let mut tick = pin!(sleep_until(timers.http1_deadline()));
    let ended = loop {
        let next = poll_fn(|cx| {
            if let Poll::Ready(ended) = serving.as_mut().poll(cx) {
                return Poll::Ready(Some(ended));
            }
            // The connection may have read or sent something, which moves the deadline.
            let stage_deadline = stage.deadline(&service.timeouts).map(|(end, _)| end);
            let timer_deadline = timers.http1_deadline();
            let end =
                stage_deadline.map_or(timer_deadline, |deadline| deadline.min(timer_deadline));
            if tick.deadline() != end {
                tick.as_mut().reset(end);
            }
            tick.as_mut().poll(cx).map(|()| None)
        });
        tokio::select! {
            next = next => {
                if let Some(ended) = next {
                    break ended;
                }
                let now = Instant::now();
                let expired = stage.deadline(&service.timeouts).filter(|(end, _)| *end <= now);
                if let Some((_, expired)) = expired {
                    if expired == ExpiredWait::Head {
                        service.metrics().connections_ended_header_timeout.add(1);
                    }
                    break Ok(());
                }
                match timers.due_http1_action(now) {
                    Some(TimerAction::Drain) => serving.as_mut().graceful_shutdown(),
                    Some(_) => break Ok(()),
                    None => {}
                }
            }
            () = slot.evicted() => {
                if !slot.is_protected() {
                    break Ok(());
                }
                timers.drain(Instant::now());
                serving.as_mut().graceful_shutdown();
            }
            () = &mut stop, if !timers.is_draining() => {
                timers.drain(Instant::now());
                serving.as_mut().graceful_shutdown();
            }
        }
    };
    if let Err(error) = ended {
        debug!(%error, "a connection ended with an error");
        if error.is_parse() {
            service.metrics().connections_ended_malformed.add(1);
        }
    }
    // The socket is closed at once. Requests that have been read are still processed to their end.
    drop(serving);
    tasks.join().await;
}

/// Responds to an HTTP/1 request on the gRPC port with an error.
pub(crate) async fn reject_http1(mut io: Sniffed, service: &Service) {
    let reason = RejectReason::ContentType(grpc::EXPECTED_CONTENT_TYPE);
    reason.count(service.metrics());
    let mut read = Vec::with_capacity(1 << 10);
    let head = async {
        while !read.windows(4).any(|four| four == b"\r\n\r\n") && read.len() < BUFFER_BYTES {
            if io.read_buf(&mut read).await? == 0 {
                break;
            }
        }
        std::io::Result::Ok(())
    };
    match timeout(service.timeouts.header, head).await {
        Ok(Ok(())) => {}
        Ok(Err(_)) => return,
        Err(_) => return service.metrics().connections_ended_header_timeout.add(1),
    }
    let answer = serialize(error_response(&reason, encoding_of_text(&read)));
    let ending = async {
        io.write_all(&answer).await?;
        io.shutdown().await?;
        // Closing a connection with unread bytes resets it, and the client may lose the response.
        let mut rest = [0; 4 << 10];
        while io.read(&mut rest).await? > 0 {}
        std::io::Result::Ok(())
    };
    let _ = timeout(DISCARD_TIMEOUT, ending).await;
}

/// The encoding for the response, from the content type in the raw request head. JSON if the type
/// is not an OTLP one.
fn encoding_of_text(head: &[u8]) -> Encoding {
    let types = head.split(|&byte| byte == b'\n').filter_map(|line| {
        let colon = line.iter().position(|&byte| byte == b':')?;
        if !line[..colon].eq_ignore_ascii_case(b"content-type") {
            return None;
        }
        let value = HeaderValue::from_bytes(line[colon + 1..].trim_ascii()).ok()?;
        Some((CONTENT_TYPE, value))
    });
    encoding_of(&types.collect()).unwrap_or(Encoding::Json)
}

fn serialize(response: Response<Bytes>) -> Vec<u8> {
    let (head, body) = response.into_parts();
    let mut text = format!("HTTP/1.1 {}\r\n", head.status).into_bytes();
    for (name, value) in &head.headers {
        text.extend([name.as_str().as_bytes(), b": ", value.as_bytes(), b"\r\n"].concat());
    }
    let end = format!("connection: close\r\ncontent-length: {}\r\n\r\n", body.len());
    [text.as_slice(), end.as_bytes(), &body].concat()
}
