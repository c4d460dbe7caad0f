//! The schedule of requests: when the next one is due, and when the load ends.

use std::sync::atomic::{AtomicU64, Ordering};
use std::thread;
use std::time::Duration;

use tokio::sync::{Mutex, mpsc};
use tokio::time::Instant;

pub(super) struct Pace {
    end: Instant,
    most: u64,
    given: AtomicU64,
    timetable: Option<Mutex<mpsc::UnboundedReceiver<Instant>>>,
}

/// The time from which the latency of a request is measured.
#[derive(Clone, Copy, Debug)]
pub(super) enum Due {
    At(Instant),
    /// The request is due as soon as it is stamped and packed.
    WhenReady,
}

impl Due {
    /// Returns the start of the latency measurement. Call this when the request is ready.
    pub(super) fn since(self) -> Instant {
        match self {
            Due::At(due) => due,
            Due::WhenReady => Instant::now(),
        }
    }
}

impl Pace {
    pub(super) fn new(lasts: Duration, every: Option<Duration>, most: Option<u64>) -> Self {
        let start = Instant::now();
        let end = start + lasts;
        let timetable = every.map(|every| Mutex::new(timetable(start, end, every)));
        Pace { end, most: most.unwrap_or(u64::MAX), given: AtomicU64::new(0), timetable }
    }

    /// Waits until a request is due, or returns `None` at the end. A worker that comes late finds
    /// it overdue, so a receiver that stalls still gets the requests that it missed.
    pub(super) async fn next(&self) -> Option<Due> {
        let number = self.given.fetch_add(1, Ordering::Relaxed);
        if number >= self.most || Instant::now() >= self.end {
            return None;
        }
        match &self.timetable {
            None => Some(Due::WhenReady),
            Some(timetable) => timetable.lock().await.recv().await.map(Due::At),
        }
    }
}

/// Sends each due time when it arrives. Tokio's timers count whole milliseconds, which is most of
/// an acknowledgement's latency, so a thread keeps the time. It ends when the receiver is dropped.
fn timetable(start: Instant, end: Instant, every: Duration) -> mpsc::UnboundedReceiver<Instant> {
    let (due_now, dues) = mpsc::unbounded_channel();
    thread::spawn(move || {
        for number in 0u64.. {
            let due = start + every.mul_f64(number as f64);
            if due >= end {
                return;
            }
            thread::sleep(due.saturating_duration_since(Instant::now()));
            if due_now.send(due).is_err() {
                return;
            }
        }
    });
    dues
}
