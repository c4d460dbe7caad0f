//! The protocols that a TLS handshake offers by ALPN (application-layer protocol negotiation).

/// The versions of HTTP that a port speaks. Go's gRPC rejects a server that does not announce
/// HTTP/2.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Alpn {
    Http1,
    Http2,
    Both,
}

impl Alpn {
    /// The names of the protocols in the handshake, beginning with the preferred one.
    pub fn names(self) -> Vec<Vec<u8>> {
        let [http2, http1] = ["h2", "http/1.1"].map(Vec::from);
        match self {
            Alpn::Http1 => vec![http1],
            Alpn::Http2 => vec![http2],
            Alpn::Both => vec![http2, http1],
        }
    }
}
