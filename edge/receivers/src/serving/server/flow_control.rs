//! A budget for HTTP/2 flow control: the bytes that all clients together may send without waiting
//! for permission.
//!
//! A client may fill a granted window at any moment, so the window counts in full until it is used
//! up. It cannot be taken back, only not be renewed.
//!
//! A new connection gets its fair share: half the budget divided by the number of open HTTP/2
//! connections, and at most a quarter of what is free, so that there is capacity for the next one.
//! While it is in use, its window follows the current fair share. The window of an idle connection
//! cannot shrink, so idle connections with large windows are closed while the budget is short.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use tokio::sync::watch;
use tributary_runtime::{Budget, Permit};

use crate::metrics::ReceiverMetrics;
use crate::serving::options::MIN_FLOW_CONTROL_BYTES as MIN_GRANT_BYTES;

const MAX_GRANT_BYTES: usize = 16 << 20;
const MAX_STREAM_WINDOW_BYTES: usize = 4 << 20;
const MIN_FRAME_BYTES: usize = 16 << 10;
/// The smallest connection window of HTTP/2 in bytes, one less than the smallest grant.
const MIN_HTTP2_WINDOW_BYTES: usize = (1 << 16) - 1;

pub(crate) struct FlowControlBudget {
    bytes: Budget,
    /// The number of open HTTP/2 connections.
    open: AtomicUsize,
    short: watch::Sender<bool>,
}

impl FlowControlBudget {
    /// Creates the budget. One below the smallest grant is raised to that, or no client could
    /// connect.
    pub(crate) fn new(budget_bytes: usize, metrics: Arc<ReceiverMetrics>) -> Arc<Self> {
        let capacity = budget_bytes.max(MIN_GRANT_BYTES);
        Arc::new(FlowControlBudget {
            bytes: Budget::with_metrics(capacity, metrics.flow_control.clone()),
            open: AtomicUsize::new(0),
            short: watch::Sender::new(false),
        })
    }

    /// Waits until there is capacity for one more connection.
    pub(crate) async fn admit(self: &Arc<Self>) -> FlowControlGrant {
        // Idle connections learn of the shortage before the new one has to wait.
        self.update_shortage(MIN_GRANT_BYTES);
        let permit = self.bytes.acquire(MIN_GRANT_BYTES).await;
        FlowControlGrant {
            budget: self.clone(),
            permit,
            target_bytes: MIN_GRANT_BYTES,
            min_target_bytes: MIN_GRANT_BYTES,
            is_open: false,
        }
    }

    fn fair_share_bytes(&self) -> usize {
        let open = self.open.load(Ordering::Relaxed).max(1);
        (self.bytes.capacity() / (2 * open)).clamp(MIN_GRANT_BYTES, MAX_GRANT_BYTES)
    }

    /// Updates the signal `short`, which says that the budget is nearly used up, as if another
    /// `wanted` bytes were already taken.
    fn update_shortage(&self, wanted: usize) {
        let free = self.bytes.free().saturating_sub(wanted);
        self.short.send_if_modified(|short| {
            let is_short = free < self.bytes.capacity() / if *short { 4 } else { 8 };
            std::mem::replace(short, is_short) != is_short
        });
    }
}

/// The part of the flow control budget that is granted to one connection. Released when it is
/// dropped.
pub(crate) struct FlowControlGrant {
    budget: Arc<FlowControlBudget>,
    /// The bytes that the client may still send, or that have been received and not released yet.
    permit: Permit,
    /// The size in bytes up to which the connection's flow control window is refilled.
    target_bytes: usize,
    /// The minimum of `target_bytes`: the smallest grant, or one frame.
    min_target_bytes: usize,
    is_open: bool,
}

/// The HTTP/2 settings of a new connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ConnectionSettings {
    pub(crate) window: FlowControlWindow,
    /// The maximum frame size. It cannot be changed later, and h2 reads a whole frame before
    /// checking the window.
    pub(crate) frame: u32,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct FlowControlWindow {
    pub(crate) connection: u32,
    pub(crate) stream: u32,
}

impl FlowControlWindow {
    fn for_target(target_bytes: usize) -> Self {
        // The smallest grant is one byte larger than the smallest HTTP/2 window.
        let connection =
            if target_bytes <= MIN_GRANT_BYTES { MIN_HTTP2_WINDOW_BYTES } else { target_bytes };
        let stream = (target_bytes / 4).clamp(MIN_HTTP2_WINDOW_BYTES, MAX_STREAM_WINDOW_BYTES);
        FlowControlWindow { connection: connection as u32, stream: stream as u32 }
    }
}

impl FlowControlGrant {
    /// Reduces the grant to the read buffer of an HTTP/1 connection, which has no windows.
    pub(crate) fn shrink_to(&mut self, bytes: usize) {
        self.release(self.permit.amount().saturating_sub(bytes));
    }

    /// Grows the grant to the fair share, for a new HTTP/2 connection.
    pub(crate) fn open_http2(&mut self) -> ConnectionSettings {
        self.is_open = true;
        self.budget.open.fetch_add(1, Ordering::Relaxed);
        let free = self.budget.bytes.free() + self.permit.amount();
        self.grow_to(self.budget.fair_share_bytes().min(free / 4));
        self.target_bytes = self.permit.amount();
        let frame = (self.target_bytes / 16).max(MIN_FRAME_BYTES);
        self.min_target_bytes = frame.max(MIN_GRANT_BYTES);
        ConnectionSettings {
            window: FlowControlWindow::for_target(self.target_bytes),
            frame: frame as u32,
        }
    }

    /// Adapts the grant to the current fair share. `released` is the number of bytes that were
    /// received and freed since the last call. Returns the new window if it should be announced to
    /// the client: each change costs frames, so only if the size halves or doubles, or if it
    /// shrinks while the budget is short.
    pub(crate) fn adjust(&mut self, released: usize) -> Option<FlowControlWindow> {
        let granted = self.permit.amount();
        if granted > self.target_bytes {
            self.release(released.min(granted - self.target_bytes));
        }
        let share = self.budget.fair_share_bytes().max(self.min_target_bytes);
        let is_short = *self.budget.short.borrow();
        if share <= self.target_bytes / 2 || (is_short && share < self.target_bytes) {
            self.target_bytes = share;
            return Some(FlowControlWindow::for_target(share));
        }
        if share >= 2 * self.target_bytes {
            let free = self.budget.bytes.free();
            self.grow_to(share.min(self.permit.amount() + free / 4));
            let reached = share.min(self.permit.amount());
            if reached >= 2 * self.target_bytes {
                self.target_bytes = reached;
                return Some(FlowControlWindow::for_target(reached));
            }
        }
        None
    }

    /// Whether the budget is short and this connection has more than twice its fair share. An idle
    /// connection can return it only by closing.
    pub(crate) fn is_over_share(&self) -> bool {
        let fair = 2 * self.budget.fair_share_bytes().max(self.min_target_bytes);
        *self.budget.short.borrow() && self.permit.amount() > fair
    }

    pub(crate) fn short(&self) -> watch::Receiver<bool> {
        self.budget.short.subscribe()
    }

    #[cfg(test)]
    pub(crate) fn bytes(&self) -> usize {
        self.permit.amount()
    }

    /// Grows the grant to `wanted` bytes in total, if they are free.
    fn grow_to(&mut self, wanted: usize) {
        let more = wanted.saturating_sub(self.permit.amount());
        if more > 0 && self.permit.try_grow(more) {
            self.budget.update_shortage(0);
        }
    }

    fn release(&mut self, bytes: usize) {
        if bytes > 0 {
            self.permit.shrink(bytes);
            self.budget.update_shortage(0);
        }
    }
}

impl Drop for FlowControlGrant {
    fn drop(&mut self) {
        if self.is_open {
            self.budget.open.fetch_sub(1, Ordering::Relaxed);
        }
        self.release(self.permit.amount());
    }
}

#[cfg(test)]
#[path = "flow_control_test.rs"]
mod tests;
