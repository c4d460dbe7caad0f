//! The link over TCP: HTTP/2 as a multiplexer inside mutual TLS.
//!
//! ```text
//! edge                                       core
//!   first stream ──────────────────────────▶
//!   ◀── every two seconds: the number of bytes that the core has read
//!   each further stream: a request's frame ─▶
//!   ◀── headers, once the request is read ◀── the response's frame
//! ```
//!
//! The heartbeats come from the core, because a ping of the edge would wait behind its backlog in
//! the buffers of the socket and of a proxy.

use std::convert::Infallible;
use std::io;
use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::Bytes;
use futures::FutureExt;
use h2::client::SendRequest;
use h2::{Ping, PingPong};
use parking_lot::Mutex;
use tokio::io::AsyncReadExt;
use tokio::sync::{mpsc, oneshot};
use tokio::time::{Instant, sleep};
use tributary_runtime::{Counter, Task};

use super::{ByteCounts, ByteStream, Delivery, Metered, Receiver, Responder, Sender};
use crate::budget::{CONNECTION_WINDOW_BYTES, STREAM_WINDOW_BYTES};
use crate::identity::{EDGE_IDLE_TIMEOUT, EDGE_KEEP_ALIVE, MAX_REQUESTS};

/// The URL of every request. HTTP/2 requires one, but the link does not use it.
const URL: &str = "https://core.tributary/";
/// How often the edge measures the round trip. That also shows the core that it is alive.
const PING_EVERY: Duration = Duration::from_secs(30);
/// A core closes a connection on which nothing has arrived for this long.
const SERVER_IDLE_TIMEOUT: Duration = Duration::from_secs(90);
/// The most bytes that may have arrived on a connection without a request having read them. It
/// allows for the flow control window, and for the frame headers of many days.
const MAX_UNCONSUMED_BYTES: u64 = CONNECTION_WINDOW_BYTES as u64 + (32 << 20);
/// The size limit of an HTTP/2 header list. Requests and responses have only a few pseudo-headers.
const MAX_HEADER_BYTES: u32 = 1 << 10;

/// An edge's end of a connection. Dropping it closes the connection.
pub(crate) struct Client {
    requests: SendRequest<Bytes>,
    state: Arc<Mutex<ClientState>>,
    pub(crate) counts: Arc<ByteCounts>,
    /// A reference count of the requests that are being sent. Each holds a clone until the core has
    /// read it.
    sending: Arc<()>,
    _driver: Task<()>,
}

#[derive(Clone, Default)]
pub(crate) struct ClientState {
    pub(crate) round_trip: Duration,
    /// The bytes that the core had read at its last heartbeat.
    pub(crate) delivered_bytes: u64,
    pub(crate) close_reason: Option<String>,
}

impl Client {
    /// Opens an HTTP/2 connection on `stream`. It returns once the core has responded, which shows
    /// that the core has accepted the edge's certificate. `counts` are the byte counts of the TCP
    /// connection.
    pub(crate) async fn open(
        stream: Box<dyn ByteStream>,
        counts: Arc<ByteCounts>,
    ) -> Result<Self, String> {
        let mut builder = h2::client::Builder::new();
        builder.enable_push(false).max_header_list_size(MAX_HEADER_BYTES);
        builder.initial_window_size(STREAM_WINDOW_BYTES as u32);
        builder.initial_connection_window_size(CONNECTION_WINDOW_BYTES);
        let handshake = builder.handshake(stream).await;
        let (requests, mut connection) = handshake.map_err(|error| error.to_string())?;
        let pings = connection.ping_pong().expect("this is the first call");
        let state = Arc::<Mutex<ClientState>>::default();
        let (is_open, opened) = oneshot::channel();
        let sending = Arc::new(());
        let monitor = Monitor {
            state: state.clone(),
            counts: counts.clone(),
            sending: Arc::downgrade(&sending),
        };
        let monitored = requests.clone();
        let _driver = Task::spawn("a TCP connection of the link", async move {
            let reason = tokio::select! {
                biased;
                ended = connection => ended.err().map(|error| error.to_string()),
                Err(error) = monitor.run(monitored, pings, is_open) => Some(error.to_string()),
            };
            monitor.state.lock().close_reason =
                reason.or_else(|| Some("the core has closed it".into()));
        });
        match opened.await {
            Ok(()) => Ok(Client { requests, state, counts, sending, _driver }),
            Err(_) => {
                let _ = _driver.await;
                Err(state.lock().close_reason.clone().unwrap_or_default())
            }
        }
    }

    pub(crate) async fn open_stream(&self) -> io::Result<(Sender, Delivery)> {
        let (sender, delivery) = open_stream(self.requests.clone()).await?;
        let sending = self.sending.clone();
        Ok((sender, delivery.inspect(|_| drop(sending)).boxed()))
    }

    pub(crate) fn state(&self) -> ClientState {
        self.state.lock().clone()
    }
}

async fn open_stream(requests: SendRequest<Bytes>) -> io::Result<(Sender, Delivery)> {
    let request = http::Request::post(URL).body(()).expect("the URL is valid");
    let mut requests = requests.ready().await.map_err(io::Error::other)?;
    let (response, stream) = requests.send_request(request, false).map_err(io::Error::other)?;
    let delivery = response.map(|response| {
        Ok(Receiver::from_http2(response.map_err(io::Error::other)?.into_body(), Arc::default()))
    });
    Ok((Sender::Http2(stream), delivery.boxed()))
}

/// Follows the core's heartbeats, and measures the round trip.
struct Monitor {
    state: Arc<Mutex<ClientState>>,
    counts: Arc<ByteCounts>,
    sending: Weak<()>,
}

impl Monitor {
    async fn run(
        &self,
        requests: SendRequest<Bytes>,
        pings: PingPong,
        is_open: oneshot::Sender<()>,
    ) -> io::Result<Infallible> {
        let began = Instant::now();
        let (_sender, delivery) = open_stream(requests).await?;
        let heartbeats = delivery.await?;
        self.state.lock().round_trip = began.elapsed();
        let _ = is_open.send(());
        let limit = EDGE_KEEP_ALIVE + EDGE_IDLE_TIMEOUT.max(3 * began.elapsed());
        tokio::select! {
            biased;
            ended = self.read_heartbeats(heartbeats) => ended,
            ended = self.measure_round_trips(pings) => ended,
            () = await_silence(&self.counts, limit) => Err(io::Error::other("timed out")),
        }
    }

    async fn read_heartbeats(&self, mut heartbeats: Receiver) -> io::Result<Infallible> {
        loop {
            let delivered_bytes = heartbeats.read_u64().await?;
            self.state.lock().delivered_bytes = delivered_bytes;
        }
    }

    async fn measure_round_trips(&self, mut pings: PingPong) -> io::Result<Infallible> {
        loop {
            sleep(PING_EVERY).await;
            // While a ping waits for space in the socket, h2 reads nothing, not even heartbeats.
            if self.sending.strong_count() > 1 {
                continue;
            }
            let began = Instant::now();
            pings.ping(Ping::opaque()).await.map_err(io::Error::other)?;
            self.state.lock().round_trip = began.elapsed();
        }
    }
}

/// Drives a core's end of a connection until it ends, and passes each request's stream on.
pub(crate) async fn serve(
    stream: Box<dyn ByteStream>,
    requests: mpsc::Sender<(Responder, Receiver)>,
) {
    let counts = Arc::<ByteCounts>::default();
    let stream = Metered { stream, counts: counts.clone() };
    tokio::select! {
        biased;
        _ = accept_streams(stream, &counts, requests) => {}
        () = await_silence(&counts, SERVER_IDLE_TIMEOUT) => {}
    }
}

async fn accept_streams(
    stream: Metered,
    counts: &ByteCounts,
    requests: mpsc::Sender<(Responder, Receiver)>,
) -> Option<Infallible> {
    let mut builder = h2::server::Builder::new();
    builder.max_concurrent_streams(MAX_REQUESTS).max_header_list_size(MAX_HEADER_BYTES);
    builder.initial_window_size(STREAM_WINDOW_BYTES as u32);
    builder.initial_connection_window_size(CONNECTION_WINDOW_BYTES);
    let mut connection = builder.handshake::<_, Bytes>(stream).await.ok()?;
    let (_first, responder) = connection.accept().await?.ok()?;
    let mut heartbeats = Responder::Http2(responder).acknowledge().ok()?;
    let consumed = Arc::<Counter>::default();
    let send_heartbeats = async {
        loop {
            sleep(EDGE_KEEP_ALIVE).await;
            heartbeats.write(counts.received.get().to_be_bytes().to_vec().into()).await.ok()?;
        }
    };
    let pass_on = async {
        loop {
            let (request, responder) = connection.accept().await?.ok()?;
            let receiver = Receiver::from_http2(request.into_body(), consumed.clone());
            // The queue has space for all streams. Once the server stops, new ones are reset.
            let _ = requests.try_send((Responder::Http2(responder), receiver));
        }
    };
    tokio::select! {
        biased;
        ended = pass_on => ended,
        ended = send_heartbeats => ended,
        () = await_excess(counts, &consumed) => None,
    }
}

/// Returns once far more has arrived than the requests have read. An unread frame keeps its whole
/// read buffer in memory, so padding could get around the windows of flow control.
async fn await_excess(counts: &ByteCounts, consumed: &Counter) {
    while counts.received.get().saturating_sub(consumed.get()) <= MAX_UNCONSUMED_BYTES {
        sleep(Duration::from_secs(1)).await;
    }
}

/// Returns once nothing has arrived for `limit`. A pause of this process counts as one second.
async fn await_silence(counts: &ByteCounts, limit: Duration) {
    let mut silent_s = 0;
    while silent_s < limit.as_secs() {
        let before = counts.received.get();
        sleep(Duration::from_secs(1)).await;
        silent_s = if counts.received.get() == before { silent_s + 1 } else { 0 };
    }
}
