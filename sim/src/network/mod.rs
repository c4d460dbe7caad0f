//! The simulated network. It delays and loses datagrams and the segments of TCP, and can block each
//! direction between any two nodes for both.

mod inbox;
mod socket;
mod stream;
mod stream_end;
mod switch;

pub(crate) use socket::endpoint;
pub(crate) use stream::{EdgeNetwork, listen};
pub(crate) use switch::Network;
