//! The stage of an HTTP/1 connection: idle, reading a request's head, or handling a request.

use std::sync::Arc;

use parking_lot::Mutex;
use tokio::time::Instant;

use crate::serving::options::Timeouts;

#[derive(Clone, Debug)]
pub(crate) struct Stage(Arc<Mutex<Since>>);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Since {
    Idle(Instant),
    Head(Instant),
    /// A request is in progress. It has timeouts of its own.
    Request,
}

/// Which wait of an HTTP/1 connection has timed out.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ExpiredWait {
    Idle,
    Head,
}

impl Stage {
    /// A new connection, whose first bytes have arrived.
    pub(crate) fn new(now: Instant) -> Self {
        Stage(Arc::new(Mutex::new(Since::Head(now))))
    }

    /// Records that bytes were read. An idle connection thereby begins to wait for the rest of a
    /// request's head.
    pub(crate) fn bytes_read(&self) {
        let mut since = self.0.lock();
        if let Since::Idle(_) = *since {
            *since = Since::Head(Instant::now());
        }
    }

    pub(crate) fn request_started(&self) {
        *self.0.lock() = Since::Request;
    }

    pub(crate) fn response_sent(&self) {
        *self.0.lock() = Since::Idle(Instant::now());
    }

    /// When the current wait times out. `None` during a request.
    pub(crate) fn deadline(&self, timeouts: &Timeouts) -> Option<(Instant, ExpiredWait)> {
        let (since, timeout, expired) = match *self.0.lock() {
            Since::Idle(since) => (since, timeouts.idle, ExpiredWait::Idle),
            Since::Head(since) => (since, timeouts.header, ExpiredWait::Head),
            Since::Request => return None,
        };
        Some((since.checked_add(timeout)?, expired))
    }
}
