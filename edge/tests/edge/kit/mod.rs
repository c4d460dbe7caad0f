//! What all tests of whole edges share: disks, running edges and cores, and requests.

pub(crate) mod core;
pub(crate) mod place;
pub(crate) mod process;
pub(crate) mod requests;
pub(crate) mod world;

/// Runs on a runtime of one thread whose time passes only while all tasks wait.
pub(crate) fn paused<T>(work: impl Future<Output = T>) -> T {
    let runtime =
        tokio::runtime::Builder::new_current_thread().enable_all().start_paused(true).build();
    runtime.expect("a runtime").block_on(work)
}
