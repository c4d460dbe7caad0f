//! The client of the link: it sends requests to cores, and checks their answers.

use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use bytes::Bytes;
use quinn::{Connection, Endpoint};
use thiserror::Error;
use tokio::time::timeout;
use tributary_proto::link::{
    AnswerKind, LinkAnswer, LinkRequest, MAX_ANSWER_BYTES, Request, RequestKind,
};

use crate::connect::{connect_to_any, explain};
use crate::frame;
use crate::protocol_errors::ProtocolErrors;
use crate::tls::Identity;

/// Connects to one of several cores, and to the next one when the connection fails.
pub struct Link {
    endpoint: Endpoint,
    identity: Identity,
    /// Names with ports in the order of preference. They are looked up for each connection.
    addresses: Vec<String>,
    /// The id of the only core that may answer, if there is one.
    to: Option<u64>,
    state: Arc<Mutex<LinkState>>,
    /// Held while a connection is made, so that waiting requests share the attempt.
    connecting: Arc<tokio::sync::Mutex<()>>,
    answer_timeout: Duration,
    protocol_errors: ProtocolErrors,
}

#[derive(Default)]
struct LinkState {
    /// The index in `addresses` of the core that is connected, or is tried first.
    index: usize,
    connection: Option<Connection>,
    /// The number of attempts to connect that have failed, and the reason for the last failure.
    failures: u64,
    last_failure: String,
}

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

impl Link {
    /// `addresses` must not be empty. `answer_timeout` is for a core that hangs: QUIC notices a dead one within seconds.
    pub fn new(
        endpoint: Endpoint,
        identity: Identity,
        addresses: Vec<String>,
        answer_timeout: Duration,
        protocol_errors: ProtocolErrors,
    ) -> Self {
        assert!(!addresses.is_empty(), "a link needs an address");
        Link {
            endpoint,
            identity,
            addresses,
            to: None,
            state: Arc::default(),
            connecting: Arc::default(),
            answer_timeout,
            protocol_errors,
        }
    }

    /// Returns a link whose requests only the core with this id answers.
    #[must_use]
    pub fn only_to(self, core: u64) -> Self {
        Link { to: Some(core), ..self }
    }

    /// The round trip of the connection as QUIC measures it, if there is a connection.
    pub fn round_trip(&self) -> Option<Duration> {
        self.open_connection().map(|(_, connection)| connection.rtt())
    }

    /// Changes to a core that is preferred to the current one, if such a core accepts the request `probe`.
    pub async fn return_to_preferred<R: Request>(&self, probe: R) {
        let preferred = &self.addresses[..lock(&self.state).index];
        let client = self.identity.client_config();
        let Ok((index, connection)) = connect_to_any(&self.endpoint, &client, preferred).await
        else {
            return;
        };
        let answer = self.exchange(index, &connection, probe.clone().into(), Bytes::new()).await;
        if answer.is_ok_and(|answer| probe.check(answer).is_some()) {
            let mut state = lock(&self.state);
            (state.index, state.connection) = (index, Some(connection));
        }
    }

    /// Sends a request and waits for the answer. After an error the request may or may not have been carried out. The next
    /// request goes to the next core if this core gave no valid answer, or pointed to the others.
    pub async fn ask<R: Request>(&self, request: R, bulk: Bytes) -> Result<R::Answer, LinkError> {
        let (index, connection) = self.connection().await?;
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
        outcome.inspect_err(|_| self.leave(&connection))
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
        let answer_timeout = self.answer_timeout;
        let exchange = async {
            let (mut send, mut receive) = connection.open_bi().await?;
            frame::write(&mut send, &LinkRequest { to: self.to, kind: Some(kind) }, bulk).await?;
            // A slow network may take longer for the request, but not the core for its answer.
            send.stopped().await.map_err(std::io::Error::other)?;
            let answer = frame::read_message::<LinkAnswer>(&mut receive, MAX_ANSWER_BYTES);
            timeout(answer_timeout, answer).await.map_err(std::io::Error::from)?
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
    fn leave(&self, failed: &Connection) {
        let mut state = lock(&self.state);
        if state.connection.take_if(|known| known.stable_id() == failed.stable_id()).is_some() {
            state.index = (state.index + 1) % self.addresses.len();
        }
    }

    async fn connection(&self) -> Result<(usize, Connection), LinkError> {
        if let Some(open) = self.open_connection() {
            return Ok(open);
        }
        let failures = lock(&self.state).failures;
        let connecting = self.connecting.clone().lock_owned().await;
        if self.open_connection().is_none() && lock(&self.state).failures == failures {
            let attempt = self.connect();
            // This goes on if the caller gives up: the next one finds the connection, instead of making another.
            let attempted = tokio::spawn(async move {
                let _connecting = connecting;
                attempt.await;
            });
            attempted.await.expect("connecting does not panic");
        }
        let state = lock(&self.state);
        let connection = state.connection.clone().ok_or_else(|| LinkError::Unreachable {
            address: self.addresses[state.index].clone(),
            reason: state.last_failure.clone(),
        })?;
        Ok((state.index, connection))
    }

    /// Tries all cores, beginning with the current one, and writes the result to `state`.
    fn connect(&self) -> impl Future<Output = ()> + use<> {
        let (endpoint, client) = (self.endpoint.clone(), self.identity.client_config());
        let state = self.state.clone();
        let first = lock(&state).index;
        let mut addresses = self.addresses.clone();
        addresses.rotate_left(first);
        async move {
            let connected = connect_to_any(&endpoint, &client, &addresses).await;
            let mut state = lock(&state);
            match connected {
                Ok((position, connection)) => {
                    state.index = (first + position) % addresses.len();
                    state.connection = Some(connection);
                    state.last_failure = "the connection has ended".into();
                }
                Err(reason) => {
                    state.connection = None;
                    state.failures += 1;
                    state.last_failure = reason;
                }
            }
        }
    }

    fn open_connection(&self) -> Option<(usize, Connection)> {
        let state = lock(&self.state);
        let connection = state.connection.clone()?;
        connection.close_reason().is_none().then_some((state.index, connection))
    }
}

fn lock(state: &Mutex<LinkState>) -> MutexGuard<'_, LinkState> {
    state.lock().expect("no code panics while it holds the lock")
}
