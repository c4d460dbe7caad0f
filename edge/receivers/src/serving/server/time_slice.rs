//! Limits how long an HTTP/2 connection reads before other tasks get their turn.
//!
//! h2 decodes frames for as long as the socket has bytes, and flow control does not apply to
//! headers. Tokio interrupts it only after 128 reads, which can be 2 MiB of tiny header fields.

use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

const DURATION: Duration = Duration::from_micros(250);

/// The end of the current time slice, which a connection's driver shares with its socket. There is
/// no limit until the first slice begins.
#[derive(Clone, Default)]
pub(super) struct TimeSlice(Arc<Mutex<Option<Instant>>>);

impl TimeSlice {
    pub(super) fn begin(&self) {
        *self.0.lock() = Some(Instant::now() + DURATION);
    }

    /// Returns `Pending` once the slice is over. The connection is woken at once, so that the
    /// [`Scheduler`](super::scheduler::Scheduler) decides whether it goes on.
    pub(super) fn poll_proceed(&self, cx: &mut Context<'_>) -> Poll<()> {
        if self.0.lock().is_some_and(|end| end <= Instant::now()) {
            cx.waker().wake_by_ref();
            return Poll::Pending;
        }
        Poll::Ready(())
    }
}

#[cfg(test)]
mod tests {
    use std::future::poll_fn;

    use tokio::time::advance;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_task_whose_slice_is_over_is_woken_for_the_next_one() {
        let slice = TimeSlice::default();
        slice.begin();
        advance(DURATION).await;
        let mut polls = 0;
        let reading = poll_fn(|cx| {
            polls += 1;
            if polls == 3 {
                slice.begin();
            }
            slice.poll_proceed(cx)
        });
        reading.await;
        assert_eq!(polls, 3);
    }
}
