//! Runs a future that never waits for another task.

use std::pin::pin;
use std::task::{Context, Poll, Waker};

/// Polls a future until it is ready. The memory disk and the unpacker yield, but can always
/// continue.
pub(crate) fn block_on<T>(future: impl Future<Output = T>) -> T {
    let mut future = pin!(future);
    let mut context = Context::from_waker(Waker::noop());
    loop {
        if let Poll::Ready(value) = future.as_mut().poll(&mut context) {
            return value;
        }
    }
}
