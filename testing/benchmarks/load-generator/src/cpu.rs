//! The CPU time of this process, read from `/proc`.

use anyhow::Context;

/// The unit of `utime` and `stime`, which is the same on every Linux.
const TICKS_A_SECOND: f64 = 100.0;

pub fn process_seconds() -> anyhow::Result<f64> {
    seconds("/proc/self/stat")
}

/// The CPU seconds of all threads but the calling one. A runtime's tasks run on its workers, never
/// on the thread that waits for them in `block_on`.
pub fn other_threads_seconds() -> anyhow::Result<f64> {
    Ok(process_seconds()? - seconds("/proc/thread-self/stat")?)
}

fn seconds(path: &str) -> anyhow::Result<f64> {
    let stat = std::fs::read_to_string(path).context("CPU time is read from /proc")?;
    // The second field may contain anything, even spaces, so parsing starts after its closing
    // parenthesis.
    let fields = stat.rsplit_once(')').with_context(|| format!("{path} has another form"))?.1;
    let fields = fields.split_ascii_whitespace().skip(11).take(2);
    let ticks: u64 = fields.map(str::parse::<u64>).sum::<Result<_, _>>()?;
    Ok(ticks as f64 / TICKS_A_SECOND)
}
