//! Converts the requests and responses between cores to the messages of `query.proto`, and back.

pub(crate) mod answers;
#[cfg(feature = "fuzzing")]
pub mod fuzzing;
pub(crate) mod listing;
mod packed_rows;
pub(crate) mod requests;
pub(crate) mod samples;

#[cfg(test)]
#[path = "messages_test.rs"]
mod tests;
