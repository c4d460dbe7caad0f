//! The receivers behind real sockets, with a real edge as their consumer.

#![allow(clippy::unwrap_used, reason = "these are tests")]

mod grpc;
mod health;
mod http;
mod http1;
mod http2;
mod remote_write;
mod rig;
