//! One HTTP/1.1 connection. Dropping it closes it, even in the middle of a request.

use anyhow::Context;
use bytes::Bytes;
use http::{Request, StatusCode, request};
use http_body_util::{BodyExt, Full};
use hyper::client::conn::http1::{SendRequest, handshake};
use hyper_util::rt::TokioIo;
use tokio::net::TcpStream;
use tokio::task::JoinHandle;

pub(crate) struct HttpLink {
    sender: SendRequest<Full<Bytes>>,
    connection: JoinHandle<()>,
}

impl HttpLink {
    pub(crate) async fn connect(port: u16) -> anyhow::Result<HttpLink> {
        let stream = TcpStream::connect(("127.0.0.1", port)).await?;
        stream.set_nodelay(true)?;
        let (sender, connection) = handshake(TokioIo::new(stream)).await?;
        // The sender reports any error of the connection.
        let connection = tokio::spawn(async move { drop(connection.await) });
        Ok(HttpLink { sender, connection })
    }

    pub(crate) async fn send(
        &mut self,
        request: Request<Full<Bytes>>,
    ) -> anyhow::Result<(StatusCode, Bytes)> {
        self.sender.ready().await?;
        let answer = self.sender.send_request(request).await?;
        let status = answer.status();
        Ok((status, answer.into_body().collect().await?.to_bytes()))
    }
}

impl Drop for HttpLink {
    fn drop(&mut self) {
        self.connection.abort();
    }
}

/// One GET on a connection of its own.
pub(crate) async fn get(port: u16, path: &str) -> anyhow::Result<(StatusCode, Bytes)> {
    ask(port, Request::get(path)).await
}

/// One POST with nothing in it.
pub(crate) async fn post(port: u16, path: &str) -> anyhow::Result<(StatusCode, Bytes)> {
    ask(port, Request::post(path)).await
}

async fn ask(port: u16, request: request::Builder) -> anyhow::Result<(StatusCode, Bytes)> {
    let request = request.header("host", "localhost").body(Full::default())?;
    let what = format!("{} {} on port {port}", request.method(), request.uri());
    HttpLink::connect(port).await?.send(request).await.context(what)
}
