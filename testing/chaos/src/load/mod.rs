//! The clients, which send generated spans with retries and hang-ups, and keep the expected
//! counts.

mod client;
mod clients;
mod request;
mod wire;

pub(crate) use self::client::Seen;
pub(crate) use self::clients::Clients;
pub(crate) use self::request::Request;
pub(crate) use self::wire::{Outcome, Ports, Transport, Wire};
