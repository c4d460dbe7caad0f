//! The HTTP server that all ports but the OTLP ones use: it accepts connections, limits them, and shuts down in bounded
//! time. The routes are in the module of each port. Also reads and writes RFC 3339 times.

mod escape_request;
mod guard;
pub mod rfc3339;
mod serve;
mod write_timeout;

pub use guard::{Demands, Guard};
pub use serve::{Options, Protocol, serve};
