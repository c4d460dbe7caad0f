//! The core's part in evaluating rules: the HTTP clients for other servers, and rule files on disk.

mod client;
mod files;
mod remote_write;

pub(crate) use client::{alertmanager_target, alerts_url, webhook_target};
pub(crate) use files::ConfiguredFiles;

pub(crate) use remote_write::remote_write_target;
