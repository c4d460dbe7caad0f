//! OTLP/gRPC directly on HTTP/2, so that a body goes to the socket without a copy.

use std::future::poll_fn;
use std::net::SocketAddr;
use std::sync::Arc;

use anyhow::Context;
use bytes::Bytes;
use h2::Reason;
use h2::client::SendRequest;
use http::{HeaderMap, HeaderValue, Request, Uri, Version, header};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::task::JoinSet;

use crate::body::{Body, unframe};
use crate::response::{Response, Status};

const PATH: &str = "/opentelemetry.proto.collector.trace.v1.TraceService/Export";

/// An HTTP/2 connection, which is closed when its last clone is dropped.
#[derive(Clone)]
pub(crate) struct Connection {
    sender: SendRequest<Bytes>,
    uri: Uri,
    _driver: Arc<JoinSet<()>>,
}

impl Connection {
    pub(crate) async fn new(
        stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
        to: SocketAddr,
    ) -> anyhow::Result<Connection> {
        let (sender, connection) = h2::client::handshake(stream).await?;
        let mut driver = JoinSet::new();
        // The streams report any error of the connection.
        driver.spawn(async move { drop(connection.await) });
        let uri = format!("http://{to}{PATH}").parse()?;
        Ok(Connection { sender, uri, _driver: Arc::new(driver) })
    }

    pub(crate) async fn ready(&mut self) -> anyhow::Result<()> {
        Ok(poll_fn(|context| self.sender.poll_ready(context)).await?)
    }

    pub(crate) async fn export(
        mut self,
        body: &Body,
        authorization: Option<HeaderValue>,
    ) -> anyhow::Result<Response> {
        let mut request = Request::post(self.uri.clone())
            .version(Version::HTTP_2)
            .header(header::CONTENT_TYPE, HeaderValue::from_static("application/grpc"))
            .header(header::TE, HeaderValue::from_static("trailers"));
        if let Some(authorization) = authorization {
            request = request.header(header::AUTHORIZATION, authorization);
        }
        if let Some(encoding) = body.encoding {
            request = request.header("grpc-encoding", encoding);
        }
        let (response, mut stream) = self.sender.send_request(request.body(())?, false)?;
        stream.send_data(body.framed.clone(), true)?;
        let (head, mut rest) = response.await?.into_parts();
        // A receiver that refuses a request before its end sends the status in the head, and may
        // then reset the stream.
        if head.headers.contains_key("grpc-status") {
            return response_of(&head.headers, Bytes::new());
        }
        let mut framed = Vec::new();
        while let Some(part) = rest.data().await {
            let part = part?;
            rest.flow_control().release_capacity(part.len())?;
            framed.extend_from_slice(&part);
        }
        let trailers = rest.trailers().await?.unwrap_or_default();
        let message = unframe(&framed, text(&head.headers, "grpc-encoding"))?;
        response_of(&trailers, message).with_context(|| format!("HTTP {}", head.status))
    }
}

/// Whether the receiver has reset the stream with the promise that it has not processed it.
pub(crate) fn is_refused_stream(error: &anyhow::Error) -> bool {
    error.downcast_ref().and_then(h2::Error::reason) == Some(Reason::REFUSED_STREAM)
}

fn response_of(trailers: &HeaderMap, message: Bytes) -> anyhow::Result<Response> {
    let code = text(trailers, "grpc-status").context("the response has no grpc-status")?;
    let status = Status::Grpc(code.parse()?);
    let body = if status == Status::GRPC_OK {
        message
    } else {
        text(trailers, "grpc-message").unwrap_or_default().to_owned().into()
    };
    Ok(Response { status, retry_after: None, body })
}

fn text<'a>(headers: &'a HeaderMap, name: &str) -> Option<&'a str> {
    headers.get(name)?.to_str().ok()
}
