//! Keeps slow searches of regular expressions from holding up the other tasks of a thread.
//!
//! A search mostly takes some nanoseconds for each byte of its text. But with a hostile expression it
//! visits the whole automaton for each byte, and a loop over label values takes minutes. Leaving the
//! runtime costs as much as a hundred usual searches, so a thread does that only after it has timed
//! a slow one.

use std::cell::Cell;
use std::time::{Duration, Instant};

use tributary_runtime::off_runtime;

/// A thread times a search whenever the earlier ones may have taken a few milliseconds together. The
/// unit is the size of the automaton times the length of the text.
const TIMED_WORK: usize = 1 << 24;
/// The work of one search that may take a tenth of a second.
const LONG_WORK: usize = 1 << 29;
const SLOW: Duration = Duration::from_micros(200);
/// How long a thread leaves the runtime for its timed searches after a slow one.
const WARY_FOR: Duration = Duration::from_secs(1);

thread_local! {
    static UNTIMED_WORK: Cell<usize> = const { Cell::new(0) };
    static WAS_SLOW_AT: Cell<Option<Instant>> = const { Cell::new(None) };
}

/// Runs the search of a regular expression whose automaton has `regex_bytes` in `text`.
pub fn guarded_search<T>(regex_bytes: usize, text: &str, search: impl FnOnce() -> T) -> T {
    let work = regex_bytes.saturating_mul(text.len());
    let untimed = UNTIMED_WORK.take().saturating_add(work);
    if untimed < TIMED_WORK {
        UNTIMED_WORK.set(untimed);
        return search();
    }
    let timed = || {
        let began = Instant::now();
        let found = search();
        if began.elapsed() > SLOW {
            WAS_SLOW_AT.set(Some(Instant::now()));
        }
        found
    };
    let is_wary = WAS_SLOW_AT.get().is_some_and(|slow_at| slow_at.elapsed() < WARY_FOR);
    if is_wary || work >= LONG_WORK { off_runtime(timed) } else { timed() }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::sync::atomic::{AtomicBool, Ordering};

    use super::*;

    #[tokio::test(flavor = "multi_thread", worker_threads = 1)]
    async fn other_tasks_run_during_a_loop_of_slow_searches() {
        let searches = tokio::spawn(async {
            let has_run = Arc::new(AtomicBool::new(false));
            let flag = has_run.clone();
            tokio::spawn(async move { flag.store(true, Ordering::Relaxed) });
            (0..10_000).any(|_| {
                guarded_search(TIMED_WORK / 16, "text", || std::thread::sleep(2 * SLOW));
                has_run.load(Ordering::Relaxed)
            })
        });
        assert!(searches.await.unwrap());
    }
}
