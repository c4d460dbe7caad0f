//! The simulated network. It delays and loses datagrams, and can block each direction between any
//! two nodes.

mod inbox;
mod socket;
mod switch;

pub(crate) use socket::endpoint;
pub(crate) use switch::Network;
