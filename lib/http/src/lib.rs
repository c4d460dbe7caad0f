//! The HTTP server that all ports but the OTLP ones use. Each port declares its [`Routes`], and a
//! [`Guard`] checks their permissions.

mod escape_request;
mod guard;
mod read_body;
mod routes;
mod serve;
mod timed_body;
mod write_timeout;

pub use guard::{Authenticator, Guard};
pub use read_body::{BodyError, read_body};
pub use routes::{Methods, Route, Routes};
pub use serve::{Options, Protocol, client_address, serve};
pub use timed_body::{CHUNK_BYTES, timed_body};
