//! The datagrams that are on their way to one socket.

use std::collections::VecDeque;
use std::net::SocketAddr;
use std::pin::Pin;
use std::task::{Context, Poll, Waker, ready};

use tokio::time::{Instant, Sleep, sleep_until};

/// The capacity of an inbox. Further datagrams are dropped, as the kernel does for a paused
/// process.
const MAX_DATAGRAMS: usize = 4096;

pub(super) struct Datagram {
    pub(super) arrives: Instant,
    pub(super) from: SocketAddr,
    pub(super) content: Vec<u8>,
}

#[derive(Default)]
pub(super) struct Inbox {
    /// The datagrams in flight. All have the same latency, so they are in the order of their
    /// arrival.
    datagrams: VecDeque<Datagram>,
    timer: Option<Sleep>,
    reader: Option<Waker>,
}

impl Inbox {
    pub(super) fn push(&mut self, datagram: Datagram) {
        if self.datagrams.len() < MAX_DATAGRAMS {
            self.datagrams.push_back(datagram);
        }
        if let Some(reader) = self.reader.take() {
            reader.wake();
        }
    }

    pub(super) fn poll_next(&mut self, context: &mut Context<'_>) -> Poll<Datagram> {
        let Some(arrives) = self.datagrams.front().map(|next| next.arrives) else {
            self.reader = Some(context.waker().clone());
            return Poll::Pending;
        };
        if arrives > Instant::now() {
            ready!(Pin::new(self.timer.get_or_insert_with(|| sleep_until(arrives))).poll(context));
        }
        self.timer = None;
        Poll::Ready(self.datagrams.pop_front().expect("it was just seen"))
    }
}
