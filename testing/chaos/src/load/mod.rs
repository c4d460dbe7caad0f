//! The clients, which send generated spans with retries and hang-ups, and keep the expected
//! counts.

mod client;
mod crew;
mod request;
mod wire;

pub(crate) use self::client::Seen;
pub(crate) use self::crew::Crew;
pub(crate) use self::request::Request;
pub(crate) use self::wire::{How, Outcome, Ports, Wire};
