//! Writes refused requests to the log of the process, at a limited rate.

use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;
use tracing::info;

const WINDOW: Duration = Duration::from_secs(60);
const LINES_PER_WINDOW: u32 = 20;

/// A rate-limited log of refused requests. Known callers and strangers have separate budgets of
/// lines, so that strangers cannot crowd out the attempts of known callers.
#[derive(Default)]
pub struct RefusalLog {
    known: Mutex<Budget>,
    strangers: Mutex<Budget>,
}

#[derive(Default)]
struct Budget {
    began: Option<Instant>,
    lines: u32,
    suppressed: u64,
}

impl RefusalLog {
    /// Logs a refused request, unless the budget of lines is used up. `actor` is empty if the
    /// request has no valid credential.
    pub fn log(&self, actor: &str, address: &str, path: &str, reason: &str) {
        let budget = if actor.is_empty() { &self.strangers } else { &self.known };
        let Some(suppressed) = budget.lock().take() else { return };
        let [path, reason] = [path, reason].map(|text| format!("{text:.300}"));
        info!(actor, address, path, outcome = "refused", reason, suppressed, "audit");
    }
}

impl Budget {
    /// Returns the number of lines that were suppressed since the last one, if one may be written.
    fn take(&mut self) -> Option<u64> {
        if self.began.is_none_or(|began| began.elapsed() >= WINDOW) {
            self.began = Some(Instant::now());
            self.lines = 0;
        }
        if self.lines == LINES_PER_WINDOW {
            self.suppressed += 1;
            return None;
        }
        self.lines += 1;
        Some(std::mem::take(&mut self.suppressed))
    }
}
