//! A minimal HTTP/1.1 client for probes. It opens a connection for each request and reads only the status, without
//! redirects.

use std::io;
use std::net::SocketAddr;

use thiserror::Error;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::TcpStream;
use tributary_access::Fingerprint;
use tributary_link::pki::NODE_DNS_NAME;
use tributary_link::tcp::{self, Alpn};

#[derive(Clone, Debug)]
pub(super) struct ProbeRequest {
    pub(super) address: SocketAddr,
    pub(super) path: String,
    method: &'static str,
    /// Additional headers, each with its line end.
    headers: &'static str,
    pub(super) key: Option<String>,
    /// The CA that issued the port's certificate, if the port speaks TLS.
    pub(super) ca: Option<Fingerprint>,
}

#[derive(Debug, Error)]
pub(super) enum RequestError {
    #[error("cannot connect to {0}: {1}")]
    Connect(SocketAddr, io::Error),
    #[error("the connection failed: {0}")]
    Broken(#[from] io::Error),
    #[error("the answer is not HTTP/1.1")]
    NotHttp,
    #[error("server returned HTTP status {0}")]
    Status(u16),
}

/// Length of the start of a response, such as `HTTP/1.1 200`.
const STATUS_BYTES: usize = 12;

impl ProbeRequest {
    pub(super) fn get(address: SocketAddr, path: &str) -> Self {
        ProbeRequest {
            address,
            path: path.to_owned(),
            method: "GET",
            headers: "",
            key: None,
            ca: None,
        }
    }

    /// An OTLP request without spans, which is an empty protobuf message.
    pub(super) fn post_no_spans(address: SocketAddr) -> Self {
        ProbeRequest {
            method: "POST",
            headers: "Content-Type: application/x-protobuf\r\nContent-Length: 0\r\n",
            ..ProbeRequest::get(address, "/v1/traces")
        }
    }

    pub(super) fn url(&self) -> String {
        format!("{}://{}{}", self.scheme(), self.address, self.path)
    }

    pub(super) fn scheme(&self) -> &'static str {
        if self.ca.is_some() { "https" } else { "http" }
    }

    /// Succeeds if the response has a status of 2xx. The caller must set a timeout.
    pub(super) async fn send(&self) -> Result<(), RequestError> {
        let unreachable = |error| RequestError::Connect(self.address, error);
        let stream = TcpStream::connect(self.address).await.map_err(unreachable)?;
        match self.ca {
            Some(ca) => {
                let connected =
                    Box::pin(tcp::connect(stream, ca, NODE_DNS_NAME, Alpn::Http1)).await;
                self.exchange(Box::new(connected.map_err(unreachable)?)).await
            }
            None => self.exchange(stream).await,
        }
    }

    async fn exchange(
        &self,
        mut stream: impl AsyncRead + AsyncWrite + Unpin,
    ) -> Result<(), RequestError> {
        let ProbeRequest { address, path, method, headers, key, .. } = self;
        let key = key.as_ref().map(|key| format!("X-API-Key: {key}\r\n")).unwrap_or_default();
        let head = format!(
            "{method} {path} HTTP/1.1\r\nHost: {address}\r\nUser-Agent: tributary-probe\r\n\
             Connection: close\r\n{headers}{key}\r\n"
        );
        stream.write_all(head.as_bytes()).await?;
        stream.flush().await?;
        let mut status = [0; STATUS_BYTES];
        stream.read_exact(&mut status).await?;
        // Read the whole response: otherwise closing resets the connection, which the server may log as an error.
        tokio::io::copy(&mut stream, &mut tokio::io::sink()).await?;
        match status_code(&status)? {
            200..300 => Ok(()),
            code => Err(RequestError::Status(code)),
        }
    }
}

fn status_code(line: &[u8; STATUS_BYTES]) -> Result<u16, RequestError> {
    let text = std::str::from_utf8(line).ok().and_then(|text| text.strip_prefix("HTTP/1."));
    let code = text.and_then(|text| text.get(2..)).and_then(|code| code.parse().ok());
    code.filter(|code| (100..600).contains(code)).ok_or(RequestError::NotHttp)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn responses_other_than_http_are_errors() {
        assert_eq!(status_code(b"HTTP/1.1 204").unwrap(), 204);
        assert_eq!(status_code(b"HTTP/1.0 503").unwrap(), 503);
        for other in [
            b"SSH-2.0-Open",
            b"HTTP/1.1 abc",
            b"HTTP/1.1 999",
            b"\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff",
        ] {
            assert!(status_code(other).is_err());
        }
    }
}
