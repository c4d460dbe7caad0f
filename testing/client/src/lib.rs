//! The client with which the load generator and the chaos tests send OTLP traces, over gRPC or
//! HTTP/1.1, and call the other HTTP ports of a node.
//!
//! It sends a [`Body`] byte for byte and without copying it, whether or not it is valid OTLP. It
//! never repeats a request, and leaves the meaning of a status to its caller. It shares no code
//! with the product.

mod body;
mod channel;
mod credentials;
mod grpc;
mod http1;
mod response;

pub use self::body::{Body, Compression};
pub use self::channel::{Channel, ExportError, Protocol};
pub use self::credentials::Credentials;
pub use self::http1::{get, post};
pub use self::response::{Response, Status};
