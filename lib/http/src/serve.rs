//! Serves one router on several listeners.
//!
//! The [`accept_loop()`] limits the connections, and makes their TLS handshakes. When all are
//! taken, one is closed for a new one, even if it has a request in progress. On shutdown, idle
//! connections are closed at once, and running requests may finish within a grace period.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::http::Extensions;
use futures::future::BoxFuture;
use hyper::Request;
use hyper::service::{Service, service_fn};
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use hyper_util::server::conn::auto::Builder;
use hyper_util::service::TowerToHyperService;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpListener;
use tokio::task::yield_now;
use tokio::time::timeout;
use tracing::debug;
use tributary_access::{ConnectionActivity, Evictable};
use tributary_runtime::Shutdown;
use tributary_tcp::{
    AcceptOptions, ConnectionService, Incoming, Port, SecondProtocol, Stream, TlsPolicy,
    accept_loop,
};
use tributary_tls::Alpn;

use crate::escape_request::EscapeRequest;
use crate::write_timeout::WriteTimeout;

/// The time after which an HTTP/2 connection is closed. HTTP/2 has no timeout for headers, so this
/// keeps idle strangers from holding all connections. `tributary ctl` connects for each call.
const MAX_HTTP2_AGE: Duration = Duration::from_secs(300);
/// The maximum number of concurrent requests on one HTTP/2 connection.
const MAX_HTTP2_STREAMS: u32 = 16;
/// A request that arrives this soon after the previous response on its connection counts as
/// pipelined, and yields to other connections first. Otherwise a client could send hundreds at
/// once, and keep a thread until all are served.
const PIPELINED_WITHIN: Duration = Duration::from_micros(100);

#[derive(Clone, Debug)]
pub struct Options {
    /// Maximum number of open connections. For a further one, another is closed.
    pub max_connections: usize,
    /// A connection is closed if the headers of the next request have not arrived after this time.
    pub header_timeout: Duration,
    /// A connection is closed if its client reads less than 64 KiB of a waiting response in this
    /// time.
    pub write_timeout: Duration,
    /// How long running requests may take after shutdown begins.
    pub grace: Duration,
    pub protocol: Protocol,
    pub tls: TlsPolicy,
    /// Takes the connections of edges, if the port also serves the link.
    pub link: Option<Arc<dyn SecondProtocol>>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Protocol {
    Http1,
    /// HTTP/2. A client with TLS may speak HTTP/1 instead, as `wget` does.
    Grpc,
}

impl Default for Options {
    fn default() -> Self {
        Options {
            max_connections: 512,
            header_timeout: Duration::from_secs(60),
            write_timeout: Duration::from_secs(30),
            grace: Duration::from_millis(500),
            protocol: Protocol::Http1,
            tls: TlsPolicy::Off,
            link: None,
        }
    }
}

/// The handler of all connections of a port.
struct Server {
    router: Router,
    options: Options,
    shutdown: Shutdown,
}

/// The handler of one connection.
struct Client {
    router: Router,
    activity: Arc<ConnectionActivity>,
    address: IpAddr,
}

/// The IP address from which a request has come. No header counts, since any client can send it.
pub fn client_address(extensions: &Extensions) -> String {
    extensions.get::<IpAddr>().map(ToString::to_string).unwrap_or_default()
}

/// Serves until shutdown, and then for at most the grace period.
pub fn serve(
    listeners: Vec<TcpListener>,
    router: Router,
    options: Options,
    shutdown: Shutdown,
) -> BoxFuture<'static, ()> {
    let accept_options = AcceptOptions {
        tls: options.tls.clone(),
        max_connections: options.max_connections,
        evictable: Evictable::All,
        handshake_timeout: options.header_timeout,
        grace: options.grace,
    };
    let alpn = if options.protocol == Protocol::Http1 { Alpn::Http1 } else { Alpn::Both };
    let service = Server { router, options, shutdown: shutdown.clone() };
    Box::pin(accept_loop(vec![Port { listeners, alpn, service }], accept_options, shutdown))
}

impl ConnectionService for Server {
    type Grant = ();

    async fn admit(&self) {}

    async fn serve(&self, incoming: Incoming, (): ()) {
        let address = incoming.peer.ip().to_canonical();
        let Ok((stream, slot)) = incoming.handshake_beside(self.options.link.as_deref()).await
        else {
            return;
        };
        let client = Client { router: self.router.clone(), activity: slot.activity(), address };
        tokio::select! {
            biased;
            () = slot.evicted() => {}
            () = handle_connection(stream, client, &self.options, self.shutdown.clone()) => {}
        }
    }
}

async fn handle_connection(stream: Stream, client: Client, options: &Options, shutdown: Shutdown) {
    let protocol = if stream.is_tls_with_http1() { Protocol::Http1 } else { options.protocol };
    let stream = WriteTimeout::new(stream, options.write_timeout);
    let builder = Builder::new(TokioExecutor::new());
    match protocol {
        Protocol::Http1 => {
            let mut builder = builder.http1_only();
            builder.http1().timer(TokioTimer::new()).header_read_timeout(options.header_timeout);
            converse(builder, EscapeRequest::new(stream), client, shutdown).await;
        }
        Protocol::Grpc => {
            let mut builder = builder.http2_only();
            builder.http2().max_concurrent_streams(MAX_HTTP2_STREAMS);
            let _ = timeout(MAX_HTTP2_AGE, converse(builder, stream, client, shutdown)).await;
        }
    }
}

async fn converse(
    builder: Builder<TokioExecutor>,
    stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
    Client { router, activity, address }: Client,
    shutdown: Shutdown,
) {
    let router = TowerToHyperService::new(router);
    let service = service_fn(move |mut request: Request<hyper::body::Incoming>| {
        let activity = activity.clone();
        let is_pipelined = activity.idle_since().elapsed() < PIPELINED_WITHIN;
        let mut in_progress = activity.guard();
        in_progress.protect();
        request.extensions_mut().insert(activity.clone());
        request.extensions_mut().insert(address);
        let response = router.call(request);
        async move {
            if is_pipelined {
                yield_now().await;
            }
            let response = response.await;
            activity.responded();
            drop(in_progress);
            response
        }
    });
    let connection = builder.serve_connection(TokioIo::new(stream), service);
    tokio::pin!(connection);
    let ended = tokio::select! {
        ended = connection.as_mut() => ended,
        () = shutdown.requested() => {
            connection.as_mut().graceful_shutdown();
            connection.await
        }
    };
    if let Err(error) = ended {
        debug!(%error, "a connection failed");
    }
}

#[cfg(test)]
mod tests {
    use axum::Extension;
    use axum::extract::Path;
    use axum::routing::get;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::TcpStream;
    use tokio::sync::{Notify, watch};
    use tokio::time::Instant;
    use tributary_model::Tenant;

    use super::*;

    /// Timeout for events that have to happen in a test.
    const LONG: Duration = Duration::from_secs(60);

    fn with_grace(grace: Duration) -> Options {
        Options { grace, ..Options::default() }
    }

    async fn started(
        router: Router,
        options: Options,
    ) -> (TcpStream, watch::Sender<bool>, tokio::task::JoinHandle<()>) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let (stop, shutdown) = Shutdown::channel();
        let served = tokio::spawn(serve(vec![listener], router, options, shutdown));
        (TcpStream::connect(address).await.unwrap(), stop, served)
    }

    async fn send_get(client: &mut TcpStream, path: &str) {
        let request = format!("GET {path} HTTP/1.1\r\nHost: x\r\n\r\n");
        client.write_all(request.as_bytes()).await.unwrap();
    }

    async fn let_in(
        Path(name): Path<String>,
        Extension(activity): Extension<Arc<ConnectionActivity>>,
    ) {
        activity.set_tenant(&Tenant::new(&name).unwrap());
    }

    async fn ask(client: &mut TcpStream, path: &str) {
        send_get(client, path).await;
        let mut answer = [0; 1000];
        let length = timeout(LONG, client.read(&mut answer)).await.expect("is served").unwrap();
        assert!(answer[..length].starts_with(b"HTTP/1.1 200"));
    }

    #[tokio::test]
    async fn idle_connection_does_not_delay_the_shutdown() {
        let router = Router::new().route("/", get(|| async { "here" }));
        let (mut client, stop, served) = started(router, with_grace(2 * LONG)).await;
        send_get(&mut client, "/").await;
        let mut answer = [0; 12];
        client.read_exact(&mut answer).await.unwrap();
        assert_eq!(&answer, b"HTTP/1.1 200");
        stop.send(true).unwrap();
        timeout(LONG, served).await.expect("does not wait for the grace period").unwrap();
    }

    #[tokio::test]
    async fn strangers_are_evicted_and_a_known_client_keeps_its_connection() {
        let router = Router::new().route("/{name}", get(let_in));
        let (mut known, _stop, _served) =
            started(router, Options { max_connections: 3, ..Options::default() }).await;
        let address = known.peer_addr().unwrap();
        ask(&mut known, "/a").await;
        let mut silent = Vec::new();
        for _ in 0..10 {
            silent.push(TcpStream::connect(address).await.unwrap());
        }
        ask(&mut TcpStream::connect(address).await.unwrap(), "/a").await;
        ask(&mut known, "/a").await;
    }

    #[tokio::test]
    async fn the_tenant_with_most_connections_loses_one() {
        let options = Options { max_connections: 8, ..Options::default() };
        let (mut quiet, _stop, _served) =
            started(Router::new().route("/{name}", get(let_in)), options).await;
        ask(&mut quiet, "/quiet").await;
        let mut hoard = Vec::new();
        for _ in 0..20 {
            let mut client = TcpStream::connect(quiet.peer_addr().unwrap()).await.unwrap();
            ask(&mut client, "/noisy").await;
            hoard.push(client);
        }
        ask(&mut quiet, "/quiet").await;
    }

    #[tokio::test]
    async fn running_request_may_finish_in_the_grace_period() {
        let under_way = Arc::new(Notify::new());
        let go_on = Arc::new(Notify::new());
        let begun = under_way.clone();
        let released = go_on.clone();
        let slow_handler = || async move {
            begun.notify_one();
            released.notified().await;
            "done"
        };
        let router = Router::new().route("/", get(slow_handler));
        let (mut client, stop, served) = started(router, with_grace(2 * LONG)).await;
        let address = client.peer_addr().unwrap();
        send_get(&mut client, "/").await;
        under_way.notified().await;
        stop.send(true).unwrap();
        let closed = async { while TcpStream::connect(address).await.is_ok() {} };
        timeout(LONG, closed).await.expect("accepts no more connections");
        go_on.notify_one();
        let mut answer = String::new();
        client.read_to_string(&mut answer).await.unwrap();
        assert!(answer.ends_with("done"), "{answer}");
        timeout(LONG, served).await.expect("ends with its last request").unwrap();
    }

    #[tokio::test]
    async fn request_that_exceeds_the_grace_period_is_aborted() {
        let under_way = Arc::new(Notify::new());
        let begun = under_way.clone();
        let stuck_handler = || async move {
            begun.notify_one();
            std::future::pending::<&'static str>().await
        };
        let grace = Duration::from_millis(50);
        let (mut client, stop, served) =
            started(Router::new().route("/", get(stuck_handler)), with_grace(grace)).await;
        send_get(&mut client, "/").await;
        under_way.notified().await;
        let began = Instant::now();
        stop.send(true).unwrap();
        timeout(LONG, served).await.expect("the request is aborted").unwrap();
        assert!(began.elapsed() >= grace, "{:?}", began.elapsed());
        let mut answer = String::new();
        let read = client.read_to_string(&mut answer).await;
        assert!(read.is_err() || answer.is_empty(), "{answer}");
    }
}
