//! An HTTP/2 client with control over each step of a call.

use std::net::SocketAddr;

use bytes::Bytes;
use h2::client::{ResponseFuture, SendRequest};
use h2::{Reason, SendStream};
use http::{HeaderMap, Request, StatusCode};
use tokio::net::TcpStream;
use tokio::task::JoinHandle;

pub(crate) struct Http2Client {
    send: SendRequest<Bytes>,
    connection: JoinHandle<Result<(), h2::Error>>,
}

/// A call whose headers have been sent.
pub(crate) struct Http2Call {
    response: ResponseFuture,
    body: SendStream<Bytes>,
}

/// The complete response to a call.
#[derive(Debug)]
pub(crate) struct CallResult {
    pub(crate) http: StatusCode,
    pub(crate) headers: HeaderMap,
    pub(crate) body: Bytes,
    /// The gRPC status from the trailers, or from the headers if the call failed at once.
    pub(crate) code: Option<i32>,
    pub(crate) message: String,
    pub(crate) details: Option<String>,
}

impl Http2Client {
    pub(crate) async fn connect(at: SocketAddr) -> Self {
        let stream = TcpStream::connect(at).await.unwrap();
        let (send, connection) = h2::client::handshake(stream).await.unwrap();
        Http2Client { send, connection: tokio::spawn(connection) }
    }

    pub(crate) async fn call(&mut self, path: &str, headers: &[(&str, &str)]) -> Http2Call {
        self.try_call(path, headers).await.unwrap()
    }

    pub(crate) async fn try_call(
        &mut self,
        path: &str,
        headers: &[(&str, &str)],
    ) -> Result<Http2Call, h2::Error> {
        let mut request = Request::post(format!("http://x{path}"));
        if !headers.iter().any(|(name, _)| *name == "content-type") {
            request = request.header("content-type", "application/grpc");
        }
        for (name, value) in headers {
            request = request.header(*name, *value);
        }
        self.begin(request.body(()).unwrap()).await
    }

    pub(crate) async fn begin(&mut self, request: Request<()>) -> Result<Http2Call, h2::Error> {
        let mut send = self.send.clone().ready().await?;
        let (response, body) = send.send_request(request, false)?;
        Ok(Http2Call { response, body })
    }

    /// Makes a call with one message.
    pub(crate) async fn export(&mut self, path: &str, framed: &[u8]) -> CallResult {
        let mut call = self.call(path, &[]).await;
        call.send(framed, true);
        call.answer().await
    }

    /// Waits until the server has closed the connection.
    pub(crate) async fn ended(self) -> Result<(), h2::Error> {
        self.connection.await.unwrap()
    }

    pub(crate) fn hang_up(self) {
        self.connection.abort();
    }
}

impl Http2Call {
    pub(crate) fn send(&mut self, bytes: &[u8], is_end: bool) {
        self.body.send_data(Bytes::copy_from_slice(bytes), is_end).unwrap();
    }

    pub(crate) fn reset(mut self) {
        self.body.send_reset(Reason::CANCEL);
    }

    pub(crate) async fn answer(self) -> CallResult {
        let (head, mut body) = self.response.await.unwrap().into_parts();
        let mut bytes = Vec::new();
        while let Some(part) = body.data().await {
            let part = part.unwrap();
            body.flow_control().release_capacity(part.len()).unwrap();
            bytes.extend_from_slice(&part);
        }
        let trailers = body.trailers().await.unwrap();
        CallResult::new(head, bytes.into(), trailers.as_ref())
    }

    /// Returns the response's body as a stream, for calls that stay open.
    pub(crate) async fn stream(self) -> h2::RecvStream {
        self.response.await.unwrap().into_body()
    }
}

impl CallResult {
    pub(crate) fn new(
        head: http::response::Parts,
        body: Bytes,
        trailers: Option<&HeaderMap>,
    ) -> Self {
        let status = trailers.unwrap_or(&head.headers);
        let field = |name| status.get(name).map(|value| value.to_str().unwrap().to_owned());
        CallResult {
            http: head.status,
            code: field("grpc-status").map(|code| code.parse().unwrap()),
            message: field("grpc-message").unwrap_or_default().replace("%20", " "),
            details: field("grpc-status-details-bin"),
            headers: head.headers.clone(),
            body,
        }
    }
}
