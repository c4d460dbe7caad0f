//! HTTP/1.1, with one request after the other on a connection, as SDKs send them.

use std::net::{Ipv4Addr, SocketAddr};
use std::time::Duration;

use anyhow::Context;
use bytes::Bytes;
use http::{HeaderValue, Method, Request, header, request};
use http_body_util::{BodyExt, Full};
use hyper::client::conn::http1::{SendRequest, handshake};
use hyper_util::rt::TokioIo;
use tokio::net::TcpStream;
use tokio::task::JoinSet;

use crate::body::Body;
use crate::response::{Response, Status};

/// Sends a GET to a port of this machine, on a connection of its own.
pub async fn get(port: u16, path: &str) -> anyhow::Result<Response> {
    send_once(Method::GET, port, path).await
}

/// Sends an empty POST to a port of this machine, on a connection of its own.
pub async fn post(port: u16, path: &str) -> anyhow::Result<Response> {
    send_once(Method::POST, port, path).await
}

async fn send_once(method: Method, port: u16, path: &str) -> anyhow::Result<Response> {
    let to = SocketAddr::from((Ipv4Addr::LOCALHOST, port));
    let sent = async {
        let mut connection = Connection::new(TcpStream::connect(to).await?, to).await?;
        connection.ready().await?;
        connection.send(Request::builder().method(&method).uri(path), Bytes::new()).await
    };
    sent.await.with_context(|| format!("{method} {path} on port {port}"))
}

/// A connection, which is closed when it is dropped, even in the middle of a request.
pub(crate) struct Connection {
    sender: SendRequest<Full<Bytes>>,
    host: HeaderValue,
    _driver: JoinSet<()>,
}

impl Connection {
    pub(crate) async fn new(stream: TcpStream, to: SocketAddr) -> anyhow::Result<Connection> {
        let (sender, connection) = handshake(TokioIo::new(stream)).await?;
        let mut driver = JoinSet::new();
        // The sender reports any error of the connection.
        driver.spawn(async move { drop(connection.await) });
        Ok(Connection { sender, host: to.to_string().parse()?, _driver: driver })
    }

    pub(crate) async fn ready(&mut self) -> anyhow::Result<()> {
        Ok(self.sender.ready().await?)
    }

    pub(crate) async fn export(&mut self, body: &Body) -> anyhow::Result<Response> {
        let media = if body.is_json { "application/json" } else { "application/x-protobuf" };
        let mut request = Request::post("/v1/traces").header(header::CONTENT_TYPE, media);
        if let Some(encoding) = body.encoding {
            request = request.header(header::CONTENT_ENCODING, encoding);
        }
        self.send(request, body.content()).await
    }

    async fn send(&mut self, request: request::Builder, body: Bytes) -> anyhow::Result<Response> {
        let request = request.header(header::HOST, &self.host).body(Full::new(body))?;
        let (head, body) = self.sender.send_request(request).await?.into_parts();
        let retry_after = head.headers.get(header::RETRY_AFTER);
        let seconds = retry_after.and_then(|value| value.to_str().ok()?.parse().ok());
        Ok(Response {
            status: Status::Http(head.status.as_u16()),
            retry_after: seconds.map(Duration::from_secs),
            body: body.collect().await?.to_bytes(),
        })
    }
}
