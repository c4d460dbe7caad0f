//! The HTTP server that all ports but the OTLP ones use: it accepts connections, limits them, and shuts down in bounded
//! time. The routes are in the module of each port. Also reads and writes RFC 3339 times.

mod activity;
mod escape_request;
mod guard;
mod read_body;
mod serve;
mod timed_body;
mod write_timeout;

pub use guard::{Demands, Guard};
pub(crate) use read_body::{BodyError, read_body};
pub use serve::{Options, Protocol, serve};
pub(crate) use timed_body::{CHUNK_BYTES, timed_body};
