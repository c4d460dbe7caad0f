//! The two transports of the link. Both give each request a stream of its own, with flow control
//! and cancellation, and both carry the same [frames](crate::frame).

pub(crate) mod http2;
mod metered;
mod stream;

use std::fmt;

use tokio::io::{AsyncRead, AsyncWrite};

pub(crate) use metered::{ByteCounts, Metered};
pub(crate) use stream::{Delivery, Receiver, Responder, Sender};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Transport {
    Quic,
    /// HTTP/2 in TLS, on a core's admin port. Only edges use it, where UDP does not work.
    Tcp,
}

/// A bidirectional byte stream, such as a TCP connection or its simulated equivalent.
pub trait ByteStream: AsyncRead + AsyncWrite + Send + Unpin + 'static {}

impl<S: AsyncRead + AsyncWrite + Send + Unpin + 'static> ByteStream for S {}

impl Transport {
    /// The name in metrics and in the admin API.
    pub fn label(self) -> &'static str {
        match self {
            Transport::Quic => "quic",
            Transport::Tcp => "tcp",
        }
    }
}

impl fmt::Display for Transport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.label().to_uppercase())
    }
}
