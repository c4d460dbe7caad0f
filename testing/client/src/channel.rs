//! A connection to an OTLP port, which is opened again when it has broken.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context;
use thiserror::Error;
use tokio::net::TcpStream;
use tokio::sync::Mutex;
use tokio::time::timeout;

use crate::body::Body;
use crate::credentials::Credentials;
use crate::response::Response;
use crate::{grpc, http1};

/// The time that a connection may take to open, with its handshakes.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);

/// One connection, which is opened on first use and closed when the channel is dropped.
///
/// Concurrent exports share it over gRPC. Over HTTP/1.1, a channel is for one export at a time.
pub struct Channel {
    protocol: Protocol,
    to: SocketAddr,
    credentials: Arc<Credentials>,
    open: Mutex<Option<Connection>>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Protocol {
    Grpc,
    Http,
}

#[derive(Debug, Error)]
pub enum ExportError {
    /// The receiver has not processed the request.
    #[error("the request was not sent: {0:#}")]
    NotSent(anyhow::Error),
    /// The receiver may have accepted the request.
    #[error("no complete response came: {0:#}")]
    NoResponse(anyhow::Error),
}

enum Connection {
    Grpc(grpc::Connection),
    Http(http1::Connection),
}

impl Channel {
    pub fn new(protocol: Protocol, to: SocketAddr) -> Channel {
        Channel { protocol, to, credentials: Arc::default(), open: Mutex::new(None) }
    }

    /// Returns a channel that uses these credentials if its protocol is gRPC.
    #[must_use]
    pub fn with_credentials(self, credentials: Arc<Credentials>) -> Channel {
        Channel { credentials, ..self }
    }

    /// Opens the connection now, so that the first export does not have to.
    pub async fn connect(&self) -> anyhow::Result<()> {
        let connection = self.ready().await?;
        *self.open.lock().await = Some(connection);
        Ok(())
    }

    /// Sends a body to the trace service. Dropping the future resets the gRPC stream, or closes the
    /// HTTP/1.1 connection.
    pub async fn export(&self, body: &Body) -> Result<Response, ExportError> {
        match self.ready().await.map_err(ExportError::NotSent)? {
            Connection::Grpc(connection) => {
                let authorization = self.credentials.next_authorization();
                connection.export(body, authorization).await.map_err(|error| {
                    if grpc::is_refused_stream(&error) {
                        ExportError::NotSent(error)
                    } else {
                        ExportError::NoResponse(error)
                    }
                })
            }
            Connection::Http(mut connection) => {
                let response = connection.export(body).await.map_err(ExportError::NoResponse)?;
                *self.open.lock().await = Some(Connection::Http(connection));
                Ok(response)
            }
        }
    }

    /// Returns a connection that can take a request: the open one, or else a new one. A gRPC
    /// connection also stays in the channel.
    async fn ready(&self) -> anyhow::Result<Connection> {
        let open = match &mut *self.open.lock().await {
            Some(Connection::Grpc(shared)) => Some(Connection::Grpc(shared.clone())),
            exclusive => exclusive.take(),
        };
        if let Some(mut connection) = open
            && connection.ready().await.is_ok()
        {
            return Ok(connection);
        }
        let opened = timeout(CONNECT_TIMEOUT, Box::pin(self.open_connection())).await;
        let connection = opened.context("the connection took too long")??;
        if let Connection::Grpc(shared) = &connection {
            *self.open.lock().await = Some(Connection::Grpc(shared.clone()));
        }
        Ok(connection)
    }

    async fn open_connection(&self) -> anyhow::Result<Connection> {
        let to = self.to;
        let stream = TcpStream::connect(to).await;
        let stream = stream.with_context(|| format!("no connection to {to}"))?;
        stream.set_nodelay(true)?;
        let mut connection = match (self.protocol, &self.credentials.tls) {
            (Protocol::Http, _) => Connection::Http(http1::Connection::new(stream, to).await?),
            (Protocol::Grpc, None) => Connection::Grpc(grpc::Connection::new(stream, to).await?),
            (Protocol::Grpc, Some(tls)) => {
                let stream = Box::new(tls.connect(to.ip().into(), stream).await?);
                Connection::Grpc(grpc::Connection::new(stream, to).await?)
            }
        };
        connection.ready().await?;
        Ok(connection)
    }
}

impl Connection {
    async fn ready(&mut self) -> anyhow::Result<()> {
        match self {
            Connection::Grpc(connection) => connection.ready().await,
            Connection::Http(connection) => connection.ready().await,
        }
    }
}
