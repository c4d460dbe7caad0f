//! The trace of a simulation's events, which is always hashed, and printed on request.

use std::fmt::Display;
use std::sync::Arc;

use parking_lot::Mutex;
use tokio::time::Instant;
use xxhash_rust::xxh3::Xxh3;

#[derive(Clone)]
pub(crate) struct Trace {
    began: Instant,
    inner: Arc<Mutex<Inner>>,
}

struct Inner {
    hash: Xxh3,

    print: bool,
}

impl Trace {
    pub(crate) fn new(print: bool) -> Self {
        let inner = Inner { hash: Xxh3::new(), print };
        Trace { began: Instant::now(), inner: Arc::new(Mutex::new(inner)) }
    }

    /// Records an event. Its text must not depend on memory addresses or on the order of a hash
    /// map.
    pub(crate) fn event(&self, event: impl Display) {
        let line = format!("{:>12.6} {event}", self.began.elapsed().as_secs_f64());
        let mut inner = self.inner.lock();
        inner.hash.update(line.as_bytes());

        if inner.print {
            println!("{line}");
        }
    }

    /// Records a fault, or another event that belongs in the timeline of a failed seed.
    pub(crate) fn fault(&self, event: impl Display) {
        println!("timeline {:>8.3} s  {event}", self.began.elapsed().as_secs_f64());
        self.event(event);
    }

    /// The hash of the events so far.
    pub(crate) fn digest(&self) -> u64 {
        self.inner.lock().hash.digest()
    }
}
