//! The tasks that fill, prune and verify the bucket. Each has its own loop, so that a slow upload
//! of tables does not delay the log.

mod check;
pub(crate) mod log;
pub(crate) mod metadata;
pub(crate) mod tables;
pub(crate) mod uploader;
pub(crate) mod verify;
