//! The sections of the configuration file, each with its defaults and its checks.

pub(crate) mod backup;
pub(crate) mod cluster;
pub(crate) mod edge;
pub(crate) mod forwarding;
pub(crate) mod kafka;
pub(crate) mod kubernetes;
pub(crate) mod link;
pub(crate) mod listen;
pub(crate) mod local_copy;
pub(crate) mod log;
pub(crate) mod names;
pub(crate) mod oidc;
pub(crate) mod parquet_export;
pub(crate) mod query;
pub(crate) mod receivers;
pub(crate) mod remote_write;
pub(crate) mod retention;
pub(crate) mod rules;
pub(crate) mod store;
pub(crate) mod web_ui;
