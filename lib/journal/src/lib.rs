//! The storage layer that edges and cores share. This crate does not know what shards store.
//!
//! - [`disk`]: the disk interface, with an implementation on a real disk and one in memory.
//! - [`log`]: the segment log, which edges use as their journal. [`log::streams`] keeps many
//!   streams in one log: the outbox of an edge, and the log of a core's shards.
//! - [`message`]: the record in which an edge's message is stored and sent.
//! - [`DataDir`]: the lock and the format version of a node's directory.
//! - [`injected_bugs`]: bugs that a special build can switch on, to test the tests.

mod data_dir;
pub mod disk;
pub mod injected_bugs;
pub mod log;
pub mod message;

pub use data_dir::{DataDir, DataDirError, FORMAT};
pub use message::{decode_message, encode_message};
