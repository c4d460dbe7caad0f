//! The core's part in evaluating rules: the way to the Alertmanagers, and rule files on disk.

#[path = "../../../core/rules/src/evaluator/alertmanagers.rs"]
mod alertmanagers;
mod client;
mod files;
mod remote_write;

pub(crate) use alertmanagers::Alertmanagers;
pub(crate) use client::alerts_url;
pub(crate) use files::ConfiguredFiles;

fn lock<T>(value: &std::sync::Mutex<T>) -> std::sync::MutexGuard<'_, T> {
    value.lock().expect("nothing panics while it is held")
}
pub(crate) use remote_write::remote_write_target;
