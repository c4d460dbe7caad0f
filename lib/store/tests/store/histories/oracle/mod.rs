//! The oracle. It uses plain maps of integers, and none of the store's arithmetic.

pub(crate) mod plain;
pub(crate) mod state;
pub(crate) mod worlds;
