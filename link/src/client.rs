//! The client of the link: it sends requests to cores, and checks their answers.

use std::net::SocketAddr;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use quinn::{Connection, ConnectionError, Endpoint};
use thiserror::Error;
use tokio::time::{Instant, timeout};
use tributary_proto::link::{
    AnswerKind, LinkAnswer, LinkRequest, MAX_ANSWER_BYTES, Request, RequestKind,
};

use crate::frame;
use crate::pki::CORE_DNS_NAME;
use crate::protocol_errors::ProtocolErrors;
use crate::tls::Identity;

/// Connects to one of several cores, and to the next one when it does not answer.
pub struct Link {
    endpoint: Endpoint,
    identity: Identity,
    /// Names with ports, which are looked up for each connection.
    addresses: Vec<String>,
    /// The index in `addresses` of the core that is asked now.
    current: AtomicUsize,
    /// The connection to it, with its index.
    connection: Arc<Mutex<Option<(usize, Connection)>>>,
    /// Held while a connection is made, so that waiting requests share it.
    connecting: Arc<tokio::sync::Mutex<()>>,
    patience: Patience,
    /// How long the next answer may take, in milliseconds.
    timeout_ms: AtomicU64,
    protocol_errors: ProtocolErrors,
}

/// How long an answer may take. The link adapts between the two: a core that does not answer is left soon, and one that is
/// only slow is not left again and again.
#[derive(Clone, Copy, Debug)]
pub struct Patience {
    pub least: Duration,
    pub most: Duration,
}

impl From<Duration> for Patience {
    /// Always the same.
    fn from(time: Duration) -> Self {
        Patience { least: time, most: time }
    }
}

/// An answer may take this many times as long as the latest ones did.
const SPREAD: u64 = 8;

#[derive(Debug, Error)]
pub enum LinkError {
    #[error("the core at {address} cannot be reached: {reason}")]
    Unreachable { address: String, reason: String },
    #[error("the core at {address} did not answer within {0} s", .timeout.as_secs())]
    Timeout { address: String, timeout: Duration },
    #[error("the connection to {address} broke: {reason}")]
    Broken { address: String, reason: String },
    #[error("the core at {address} violated the protocol: {what}")]
    Protocol { address: String, what: String },
    /// The core has refused the request, which may succeed later or at another core.
    #[error("{0}")]
    Unavailable(String),
    /// The core has refused the request, and sending it again does not help.
    #[error("{0}")]
    Rejected(String),
}

/// How long a connection may take to be made.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);

impl Link {
    /// `addresses` must not be empty.
    pub fn new(
        endpoint: Endpoint,
        identity: Identity,
        addresses: Vec<String>,
        patience: impl Into<Patience>,
        protocol_errors: ProtocolErrors,
    ) -> Self {
        let patience = patience.into();
        assert!(!addresses.is_empty(), "a link needs an address");
        Link {
            endpoint,
            identity,
            addresses,
            current: AtomicUsize::new(0),
            connection: Arc::default(),
            connecting: Arc::default(),
            timeout_ms: AtomicU64::new(patience.least.as_millis() as u64),
            patience,
            protocol_errors,
        }
    }

    fn set_timeout_ms(&self, adapted: impl Fn(u64) -> u64) {
        let Patience { least, most } = self.patience;
        let bounded =
            |ms| Some(adapted(ms).clamp(least.as_millis() as u64, most.as_millis() as u64));
        // It fails only if the closure returns `None`, which it never does.
        let _ = self.timeout_ms.fetch_update(Ordering::Relaxed, Ordering::Relaxed, bounded);
    }

    /// Sends a request and waits for the answer. After an error the request may or may not have been carried out. The next
    /// request goes to the next core if this core gave no valid answer, or pointed to the others.
    pub async fn ask<R: Request>(&self, request: R, bulk: Bytes) -> Result<R::Answer, LinkError> {
        let index = self.current.load(Ordering::Relaxed) % self.addresses.len();
        let connection = self.connection(index).await.inspect_err(|_| self.leave(index, None))?;
        let kind: RequestKind = request.clone().into();
        let asked = kind.name();
        let outcome = match self.exchange(index, &connection, kind, bulk).await {
            Ok(AnswerKind::Unavailable(reason)) => return Err(LinkError::Unavailable(reason)),
            Ok(AnswerKind::Rejected(reason)) => return Err(LinkError::Rejected(reason)),
            Ok(AnswerKind::Elsewhere(reason)) => Err(LinkError::Unavailable(reason)),
            Ok(answer) => {
                let got = answer.name();
                let what =
                    || format!("an answer of the kind {got} is not valid for the request {asked}");
                request.check(answer).ok_or_else(|| self.protocol_error(index, what()))
            }
            Err(error) => Err(error),
        };
        outcome.inspect_err(|_| self.leave(index, Some(&connection)))
    }

    fn protocol_error(&self, index: usize, what: String) -> LinkError {
        let address = self.addresses[index].clone();
        self.protocol_errors.report(&address, &what);
        LinkError::Protocol { address, what }
    }

    async fn exchange(
        &self,
        index: usize,
        connection: &Connection,
        kind: RequestKind,
        bulk: Bytes,
    ) -> Result<AnswerKind, LinkError> {
        let address = self.addresses[index].clone();
        let asked = kind.name();
        let answer_timeout = Duration::from_millis(self.timeout_ms.load(Ordering::Relaxed));
        let exchange = async {
            let (mut send, mut receive) = connection.open_bi().await?;
            frame::write(&mut send, &LinkRequest { kind: Some(kind) }, bulk).await?;
            // A slow network may take longer for the request, but not the core for its answer.
            send.stopped().await.map_err(std::io::Error::other)?;
            let answer = frame::read_message::<LinkAnswer>(&mut receive, MAX_ANSWER_BYTES);
            let began = Instant::now();
            let answer = timeout(answer_timeout, answer).await.map_err(std::io::Error::from)??;
            let took_ms = began.elapsed().as_millis() as u64;
            self.set_timeout_ms(|ms| (7 * ms + SPREAD * took_ms) / 8);
            Ok::<_, std::io::Error>(answer)
        };
        match exchange.await {
            Ok((LinkAnswer { kind: Some(kind) }, _)) => Ok(kind),
            Ok(_) => {
                Err(self
                    .protocol_error(index, format!("the answer to {asked} is of an unknown kind")))
            }
            Err(error) if error.kind() == std::io::ErrorKind::InvalidData => {
                let what = format!("the answer to {asked} cannot be read: {error}");
                Err(self.protocol_error(index, what))
            }
            Err(error) if error.kind() == std::io::ErrorKind::TimedOut => {
                Err(LinkError::Timeout { address, timeout: answer_timeout })
            }
            Err(error) => {
                // The reason for which the connection was closed says more than the broken stream.
                let reason =
                    connection.close_reason().map_or(error.to_string(), |reason| explain(&reason));
                Err(LinkError::Broken { address, reason })
            }
        }
    }

    /// Sends later requests to the next core, unless another request did so already.
    fn leave(&self, index: usize, connection: Option<&Connection>) {
        let mut known = self.lock();
        let is_known = |(_, known): &(usize, Connection)| {
            connection.is_none_or(|failed| failed.stable_id() == known.stable_id())
        };
        // A core that was restarted does not know the connection, and would leave requests unanswered.
        if known.as_ref().is_some_and(is_known) {
            *known = None;
        }
        let next = (index + 1) % self.addresses.len();
        let left = self.current.compare_exchange(index, next, Ordering::Relaxed, Ordering::Relaxed);
        // Once for all requests that waited for it.
        if left.is_ok() {
            self.set_timeout_ms(|ms| 2 * ms);
        }
    }

    async fn connection(&self, index: usize) -> Result<Connection, LinkError> {
        if let Some(connection) = self.open_connection(index) {
            return Ok(connection);
        }
        let connecting = self.connecting.clone().lock_owned().await;
        let address = self.addresses[index].clone();
        if self.current.load(Ordering::Relaxed) % self.addresses.len() != index {
            return Err(LinkError::Unreachable {
                address,
                reason: "it did not answer just now".into(),
            });
        }
        if let Some(connection) = self.open_connection(index) {
            return Ok(connection);
        }
        let (endpoint, client) = (self.endpoint.clone(), self.identity.client.clone());
        let known = self.connection.clone();
        // This goes on if the caller gives up: the next one finds the connection, instead of making another.
        let connected = tokio::spawn(async move {
            let _connecting = connecting;
            let connection = connect(&endpoint, client, &address).await;
            let connection =
                connection.map_err(|reason| LinkError::Unreachable { address, reason })?;
            let mut known = known.lock().expect("no code panics while it holds the lock");
            *known = Some((index, connection.clone()));
            Ok(connection)
        });
        connected.await.expect("connecting does not panic")
    }

    fn open_connection(&self, index: usize) -> Option<Connection> {
        let known = self.lock().clone();
        let (_, connection) = known.filter(|(of, _)| *of == index)?;
        connection.close_reason().is_none().then_some(connection)
    }

    fn lock(&self) -> std::sync::MutexGuard<'_, Option<(usize, Connection)>> {
        self.connection.lock().expect("no code panics while it holds the lock")
    }
}

async fn connect(
    endpoint: &Endpoint,
    client: quinn::ClientConfig,
    address: &str,
) -> Result<Connection, String> {
    let mut reason = "the name has no address".to_owned();
    for found in look_up(address).await.map_err(|error| error.to_string())? {
        let connecting = endpoint.connect_with(client.clone(), found, CORE_DNS_NAME);
        let connected = match connecting {
            Ok(connecting) => timeout(CONNECT_TIMEOUT, connecting).await,
            Err(error) => {
                reason = error.to_string();
                continue;
            }
        };
        match connected {
            Ok(Ok(connection)) => return Ok(connection),
            Ok(Err(error)) => reason = explain(&error),
            Err(_) => reason = "no answer: is it running, and does UDP reach it?".into(),
        }
    }
    Err(reason)
}

async fn look_up(address: &str) -> std::io::Result<Vec<SocketAddr>> {
    if let Ok(address) = address.parse() {
        return Ok(vec![address]);
    }
    Ok(tokio::net::lookup_host(address).await?.collect())
}

/// Says what to do about an error of the TLS handshake.
fn explain(error: &ConnectionError) -> String {
    let error = error.to_string();
    let is_of_certificate = ["certificate", "UnknownIssuer", "CertificateUnknown"];
    if !is_of_certificate.iter().any(|sign| error.contains(sign)) {
        return error;
    }
    format!(
        "{error}. Both nodes need valid certificates of the same authority: see 'tributary ctl ca'"
    )
}
