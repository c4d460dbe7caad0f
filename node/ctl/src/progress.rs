//! Follows a change of the cluster: what is left, and how long that will take.

use std::time::Duration;

use anyhow::Result;
use tokio::time::{Instant, sleep};
use tributary_admin_proto::StatusResponse;
use tributary_admin_proto::json::non_empty;

use crate::client::{AdminArgs, Denied};
use crate::table::{size, time};

const ASK_EVERY: Duration = Duration::from_millis(500);
const PRINT_EVERY: Duration = Duration::from_secs(2);
/// The text that begins the estimated time at the end of a progress line. A change of the estimate
/// alone is no progress.
const ESTIMATE: &str = "; about ";

/// After this time without progress, the warnings of the status are printed, since they usually
/// name the reason.
const STUCK_AFTER: Duration = Duration::from_secs(30);
/// How long the core may be out of reach, as it is while it starts.
pub(crate) const UNREACHABLE_TIMEOUT: Duration = Duration::from_secs(30);

/// The shards and bytes that a cluster still has to copy to finish a change, such as the drain of a
/// core.
#[derive(Clone, Copy, Default)]
pub(crate) struct Backlog {
    pub(crate) shards: usize,
    pub(crate) bytes: u64,
}

impl Backlog {
    pub(crate) fn from_status(status: &StatusResponse) -> Self {
        Backlog {
            shards: status.shards.iter().filter(|shard| !shard.is_settled()).count(),
            bytes: status.shards.iter().map(|shard| shard.bytes_to_copy).sum(),
        }
    }

    /// Estimates the remaining time at the pace since `earlier`. Shards are of about the same size.
    fn time_left(self, earlier: Backlog, elapsed: Duration) -> Option<Duration> {
        let done = earlier.shards.checked_sub(self.shards).filter(|done| *done > 0)?;
        Some(elapsed.mul_f64(self.shards as f64 / done as f64))
    }
}

/// Prints the progress to standard error until the status meets a condition, and returns that
/// status.
pub(crate) async fn wait_until(
    admin: &AdminArgs,
    is_done: impl Fn(&StatusResponse) -> bool,
) -> Result<StatusResponse> {
    let mut most = Backlog::default();
    let mut most_at = Instant::now();
    follow(admin, |status| {
        let backlog = Backlog::from_status(status);
        if backlog.shards > most.shards {
            most = backlog;
            most_at = Instant::now();
        }
        let mut line = format!(
            "shards left: {} of {}, {} to copy",
            backlog.shards,
            status.shards.len(),
            size(backlog.bytes)
        );
        for core in &status.cores {
            let state = core.phase().leaving().or(non_empty(&core.problem).map(|_| "unreachable"));
            if let Some(state) = state {
                line += &format!("; {} is {state}", core.name);
            }
        }
        if let Some(left) = backlog.time_left(most, most_at.elapsed()) {
            line += &format!("{ESTIMATE}{} more", time(left.as_secs() + 1));
        }
        (!is_done(status)).then_some(line)
    })
    .await
}

/// Prints each new line that `progress` returns to standard error, until it returns none. Returns
/// the last status.
pub(crate) async fn follow(
    admin: &AdminArgs,
    mut progress: impl FnMut(&StatusResponse) -> Option<String>,
) -> Result<StatusResponse> {
    let mut printed = String::new();
    let mut print_next = Instant::now();
    loop {
        let status = once_reachable(UNREACHABLE_TIMEOUT, || admin.status()).await?;
        let Some(line) = progress(&status) else { return Ok(status) };
        if line.split(ESTIMATE).next() != printed.split(ESTIMATE).next()
            && Instant::now() >= print_next
        {
            eprintln!("{line}");
            printed = line;
            print_next = Instant::now() + PRINT_EVERY;
        } else if Instant::now() >= print_next + STUCK_AFTER {
            for warning in &status.warnings {
                eprintln!("Warning: {warning}.");
            }
            print_next = Instant::now();
        }
        sleep(ASK_EVERY).await;
    }
}

/// Repeats a call while the core is out of reach, as it is while it restarts.
pub(crate) async fn once_reachable<A, F: Future<Output = Result<A>>>(
    timeout: Duration,
    call: impl Fn() -> F,
) -> Result<A> {
    let began = Instant::now();
    loop {
        match call().await {
            Err(error) if began.elapsed() < timeout && !error.is::<Denied>() => {
                sleep(ASK_EVERY).await;
            }
            answer => return answer,
        }
    }
}
