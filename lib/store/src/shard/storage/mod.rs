//! The storage of a shard: its database, its stream in the log, and the folder that currently holds
//! its data.

pub(crate) mod database;
pub(crate) mod load;
pub(crate) mod place;
pub(crate) mod shard_log;
