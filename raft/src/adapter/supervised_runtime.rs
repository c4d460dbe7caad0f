//! Supervision of the tasks that openraft starts for a Raft group.
//!
//! openraft notices a panic of its main task, but not of all others. If the task that replicates to
//! a follower panicked, the leader would go on without that follower. So each task inherits an
//! owner from the task that has started it, and tells that owner when it fails.

use std::time::Duration;

use futures::future::BoxFuture;
use openraft::{AsyncRuntime, OptionalSend};
use tokio::sync::watch;
use tributary_runtime::catch_failure;

/// The channel on which the tasks of one start of openraft report that one of them has failed.
pub(crate) type HasFailed = watch::Sender<bool>;

tokio::task_local! {
    pub(crate) static OWNER: HasFailed;
}

/// The runtime `R`, with tasks that report their failures to [`OWNER`].
#[derive(Debug)]
pub(crate) struct SupervisedRuntime<R>(R);

impl<R: AsyncRuntime> AsyncRuntime for SupervisedRuntime<R> {
    type JoinError = R::JoinError;
    type JoinHandle<T: OptionalSend + 'static> = R::JoinHandle<T>;
    type Sleep = R::Sleep;
    type Instant = R::Instant;
    type TimeoutError = R::TimeoutError;
    type Timeout<O, F: Future<Output = O> + OptionalSend> = R::Timeout<O, F>;
    type ThreadLocalRng = R::ThreadLocalRng;
    type Mpsc = R::Mpsc;
    type Watch = R::Watch;
    type Oneshot = R::Oneshot;
    type Mutex<T: OptionalSend + 'static> = R::Mutex<T>;

    fn spawn<T>(future: T) -> Self::JoinHandle<T::Output>
    where
        T: Future + OptionalSend + 'static,
        T::Output: OptionalSend + 'static,
    {
        R::spawn(supervised(Box::pin(future)))
    }

    fn sleep(time: Duration) -> R::Sleep {
        R::sleep(time)
    }

    fn sleep_until(deadline: R::Instant) -> R::Sleep {
        R::sleep_until(deadline)
    }

    fn timeout<O, F: Future<Output = O> + OptionalSend>(
        time: Duration,
        future: F,
    ) -> R::Timeout<O, F> {
        R::timeout(time, future)
    }

    fn timeout_at<O, F: Future<Output = O> + OptionalSend>(
        at: R::Instant,
        future: F,
    ) -> R::Timeout<O, F> {
        R::timeout_at(at, future)
    }

    fn is_panic(error: &R::JoinError) -> bool {
        R::is_panic(error)
    }

    fn thread_rng() -> R::ThreadLocalRng {
        R::thread_rng()
    }

    fn new(threads: usize) -> Self {
        SupervisedRuntime(R::new(threads))
    }

    fn block_on<F: Future<Output = T>, T>(&mut self, future: F) -> T {
        self.0.block_on(future)
    }
}

fn supervised<T: Send + 'static>(work: BoxFuture<'static, T>) -> impl Future<Output = T> + Send {
    // A task that serves one call of openraft's API has no owner. Its caller gets an error.
    let owner = OWNER.try_with(HasFailed::clone).unwrap_or_default();
    OWNER.scope(owner, async {
        catch_failure("a task of openraft", work).await.unwrap_or_else(|failure| {
            OWNER.with(|has_failed| has_failed.send_replace(true));
            failure.escalate()
        })
    })
}

#[cfg(test)]
mod tests {
    use openraft::TokioRuntime;

    use super::*;

    type Runtime = SupervisedRuntime<TokioRuntime>;

    #[tokio::test]
    async fn the_panic_of_a_task_that_another_has_started_reaches_the_owner() {
        let has_failed = HasFailed::default();
        let start = || Runtime::spawn(async { Runtime::spawn(async { panic!("boom") }).await });
        let inner: Result<(), _> = OWNER.sync_scope(has_failed.clone(), start).await.unwrap();
        assert!(Runtime::is_panic(&inner.unwrap_err()));
        assert!(*has_failed.borrow());
    }
}
