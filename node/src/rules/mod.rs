//! The core's part in evaluating rules: the HTTP clients for other servers, and rule files on disk.

mod client;
mod files;
mod remote_write;

pub(crate) use client::{alertmanager_target, alerts_url};
pub(crate) use files::ConfiguredFiles;

fn lock<T>(value: &std::sync::Mutex<T>) -> std::sync::MutexGuard<'_, T> {
    value.lock().expect("nothing panics while it is held")
}
pub(crate) use remote_write::remote_write_target;
