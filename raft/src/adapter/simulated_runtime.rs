//! openraft's runtime in the simulator: the tasks and timers of madsim, and the channels of tokio.

use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::{Duration, Instant};

use openraft::{AsyncRuntime, OptionalSend, TokioRuntime};
use tokio::task::{JoinError, JoinHandle};
use tokio::time::{Sleep, sleep, sleep_until};

#[derive(Debug)]
pub(crate) struct SimulatedRuntime;

pin_project_lite::pin_project! {
    /// A future with a deadline. It exists because the type of madsim's own timeout future cannot
    /// be named.
    pub(crate) struct Timeout<F> {
        #[pin]
        future: F,
        #[pin]
        sleep: Sleep,
    }
}

impl<F: Future> Future for Timeout<F> {
    type Output = Result<F::Output, &'static str>;

    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        let this = self.project();
        if let Poll::Ready(output) = this.future.poll(context) {
            return Poll::Ready(Ok(output));
        }
        this.sleep.poll(context).map(|()| Err("it took too long"))
    }
}

impl AsyncRuntime for SimulatedRuntime {
    type JoinError = JoinError;
    type JoinHandle<T: OptionalSend + 'static> = JoinHandle<T>;
    type Sleep = Sleep;
    type Instant = Instant;
    type TimeoutError = &'static str;
    type Timeout<R, T: Future<Output = R> + OptionalSend> = Timeout<T>;
    type ThreadLocalRng = <TokioRuntime as AsyncRuntime>::ThreadLocalRng;
    type Mpsc = <TokioRuntime as AsyncRuntime>::Mpsc;
    type Watch = <TokioRuntime as AsyncRuntime>::Watch;
    type Oneshot = <TokioRuntime as AsyncRuntime>::Oneshot;
    type Mutex<T: OptionalSend + 'static> = <TokioRuntime as AsyncRuntime>::Mutex<T>;

    fn spawn<T>(future: T) -> JoinHandle<T::Output>
    where
        T: Future + OptionalSend + 'static,
        T::Output: OptionalSend + 'static,
    {
        tokio::spawn(future)
    }

    fn sleep(time: Duration) -> Sleep {
        sleep(time)
    }

    fn sleep_until(deadline: Instant) -> Sleep {
        sleep_until(deadline)
    }

    fn timeout<R, F: Future<Output = R> + OptionalSend>(time: Duration, future: F) -> Timeout<F> {
        Timeout { future, sleep: sleep(time) }
    }

    fn timeout_at<R, F: Future<Output = R> + OptionalSend>(at: Instant, future: F) -> Timeout<F> {
        Timeout { future, sleep: sleep_until(at) }
    }

    fn is_panic(error: &JoinError) -> bool {
        error.is_panic()
    }

    /// Returns the usual random number generator. It is deterministic here too, since the simulator
    /// replaces the system call by which it is seeded.
    fn thread_rng() -> Self::ThreadLocalRng {
        TokioRuntime::thread_rng()
    }

    fn new(_: usize) -> Self {
        SimulatedRuntime
    }

    fn block_on<F: Future<Output = T>, T>(&mut self, _: F) -> T {
        unreachable!("only the tests of openraft start a runtime")
    }
}
