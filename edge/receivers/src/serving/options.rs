//! The receivers' settings.

use std::time::Duration;

use tributary_access::{AllowedHosts, KeyPolicy};
use tributary_tcp::TlsPolicy;

#[derive(Clone, Debug, Default)]
pub struct Options {
    pub keys: KeyPolicy,
    pub hosts: AllowedHosts,
    pub tls: TlsPolicy,
    pub limits: Limits,
    pub timeouts: Timeouts,
    /// The web pages that may send requests to the HTTP port. None by default.
    pub cors: Option<Cors>,
}

/// The least number of bytes of [`Limits::flow_control_bytes`] that a connection takes, because an
/// HTTP/2 client may send 64 KiB before it has read the server's settings.
pub const MIN_FLOW_CONTROL_BYTES: usize = 64 << 10;

/// Limits on memory, connections and concurrent calls.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Limits {
    /// The maximum size of a request in bytes, both as sent and decompressed. Larger requests are
    /// rejected with a permanent error.
    pub request_bytes: usize,
    /// The maximum size in bytes of all buffered bodies together, including the memory of their
    /// decoders. Further bodies are rejected with a retryable error.
    pub max_buffered_bytes: usize,
    /// The maximum number of bytes that all clients together may send without waiting for
    /// permission: HTTP/2 flow control windows and HTTP/1 read buffers. The more connections are
    /// open, the less each one gets. If nothing is left for a new connection, an idle one is
    /// closed.
    pub flow_control_bytes: usize,
    /// The maximum number of connections of all listeners together. For a further one, an idle
    /// connection is closed, or the new one waits. Each connection needs [`MIN_FLOW_CONTROL_BYTES`]
    /// of `flow_control_bytes`, which limits their number too.
    pub connections: usize,
    /// The maximum number of concurrent calls on one HTTP/2 connection. Clients delay further
    /// calls.
    pub streams: u32,
    /// The number of calls that all HTTP/2 connections together may have beyond the first ten of
    /// each. Further calls are refused, and clients send them again.
    pub shared_calls: usize,
    /// The maximum size of the decompressed headers of an HTTP/2 request, in bytes. HTTP/1 headers
    /// are limited by the read buffer.
    pub head_bytes: u32,
}

impl Default for Limits {
    fn default() -> Self {
        Limits {
            request_bytes: 64 << 20,
            max_buffered_bytes: 128 << 20,
            flow_control_bytes: 64 << 20,
            connections: 1024,
            streams: 128,
            shared_calls: 2048,
            head_bytes: 16 << 10,
        }
    }
}

/// Time limits of connections and requests.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Timeouts {
    /// How long the edge waits for the body of a request in total, before it rejects the request
    /// with a retryable error.
    pub read: Duration,
    /// How long the edge waits for the first bytes of a connection, and for a complete HTTP/1
    /// request head, before it closes the connection.
    pub header: Duration,
    /// How long a connection may go without a request before it is closed.
    pub idle: Duration,
    /// The maximum age of a connection, varied by up to 10 %. Clients then connect again, which
    /// spreads them over the edges behind a load balancer.
    pub age: Duration,
    /// How long the calls in progress may take to end after the client was asked to close the
    /// connection.
    pub leave: Duration,
    /// The interval of pings on an HTTP/2 connection.
    pub ping: Duration,
    /// How long to wait for the response to a ping before the connection is closed.
    pub pong: Duration,
    /// How long requests in progress may take to end at shutdown.
    pub grace: Duration,
}

impl Default for Timeouts {
    fn default() -> Self {
        Timeouts {
            read: Duration::from_secs(30),
            header: Duration::from_secs(60),
            idle: Duration::from_secs(5 * 60),
            age: Duration::from_secs(30 * 60),
            leave: Duration::from_secs(30),
            ping: Duration::from_secs(60),
            pong: Duration::from_secs(20),
            grace: Duration::from_millis(500),
        }
    }
}

/// The web pages that may send requests from a browser (CORS).
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Cors {
    /// Allowed origins, such as `https://shop.example.com`. Each may contain one `*`, which matches
    /// any text.
    pub allowed_origins: Vec<String>,
    /// Headers that a page may set in addition to those that OTLP needs. `*` allows any.
    pub allowed_headers: Vec<String>,
    /// How long a browser may cache the response to a preflight request. Left to the browser if
    /// unset.
    pub max_age: Option<Duration>,
}
