//! Long computations that must not hold up other tasks.

use std::future::poll_fn;
use std::pin::pin;

/// Runs a computation that may take long, while another thread takes over the other tasks of this
/// one. The simulator, and a runtime with one thread, run it in place.
pub fn off_runtime<T>(work: impl FnOnce() -> T) -> T {
    #[cfg(not(madsim))]
    {
        use tokio::runtime::{Handle, RuntimeFlavor};
        let flavor = Handle::try_current().map(|runtime| runtime.runtime_flavor());
        if matches!(flavor, Ok(RuntimeFlavor::MultiThread)) {
            return tokio::task::block_in_place(work);
        }
    }
    work()
}

/// Runs work on more than 1 MiB with [`off_runtime`], and smaller work in place.
pub fn off_runtime_if_large<T>(bytes: usize, work: impl FnOnce() -> T) -> T {
    if bytes > 1 << 20 { off_runtime(work) } else { work() }
}

/// Polls a future that computes long between its waits with [`off_runtime`].
pub async fn poll_off_runtime<F: Future>(work: F) -> F::Output {
    let mut work = pin!(work);
    poll_fn(|context| off_runtime(|| work.as_mut().poll(context))).await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(flavor = "multi_thread", worker_threads = 1)]
    async fn other_tasks_run_during_the_computation() {
        let computation = tokio::spawn(async {
            let (send, receive) = std::sync::mpsc::channel();
            tokio::spawn(async move { send.send(()) });
            off_runtime(|| receive.recv_timeout(std::time::Duration::from_secs(60)))
        });
        assert_eq!(computation.await.unwrap(), Ok(()));
    }
}
