//! A request's body: received in parts, decompressed, limited in size, and counted against a memory
//! budget.
//!
//! ```text
//! Body ─ part ─▶ Unpacker ┬ identity ───────▶ Output ─▶ DecodedBody
//!   ▲              │      ├ inflate  ──────▶    │ BodyBudget: a permit for each byte
//!   └── release ───┘      └ unzstd  ───────▶    └ size limit
//! ```
//!
//! A received part counts against its connection's flow control window until it has been copied or
//! decompressed, and is then released. The output counts against the
//! [`BodyBudget`](crate::BodyBudget). So every buffered byte is counted in one of the two.

mod coding;
mod inflate;
mod output;
mod parts;
mod unpacker;
mod unzstd;

pub(crate) use coding::Coding;
pub(crate) use parts::{Body, ReleasedBytes};
pub(crate) use unpacker::{DecodedBody, Unpacker};

#[cfg(feature = "testing")]
pub mod compress;
