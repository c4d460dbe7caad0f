//! Fault injection for the suite `panics`, only in builds with debug assertions.
//!
//! If the environment variable `TRIBUTARY_INJECTED_PANIC` has the name of a task, one task of that
//! name panics: when the process receives SIGUSR1, or else when the task would have ended.

use std::sync::LazyLock;
use std::sync::atomic::{AtomicBool, Ordering};

use futures::future::BoxFuture;
use tokio::signal::unix::{SignalKind, signal};

static CHOSEN: LazyLock<Option<String>> =
    LazyLock::new(|| std::env::var("TRIBUTARY_INJECTED_PANIC").ok());
static HAS_PANICKED: AtomicBool = AtomicBool::new(false);

pub(super) fn add_to<T: 'static>(
    name: &'static str,
    mut work: BoxFuture<'static, T>,
) -> BoxFuture<'static, T> {
    if CHOSEN.as_deref() != Some(name) {
        return work;
    }
    let mut signals = signal(SignalKind::user_defined1()).expect("the runtime handles signals");
    Box::pin(async move {
        loop {
            tokio::select! {
                result = &mut work => {
                    panic_if_first();
                    return result;
                }
                _ = signals.recv() => panic_if_first(),
            }
        }
    })
}

fn panic_if_first() {
    if !HAS_PANICKED.swap(true, Ordering::Relaxed) {
        panic!("this panic was injected by a test");
    }
}
