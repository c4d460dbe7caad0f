//! Compares the product's query results with the data that was sent, exactly.
//!
//! At every window's end, for every group: calls, count, sum and each bucket are running totals, so
//! a span too much, too few, or in a wrong window or bucket shows there and from there on.

mod api;
mod compare;

use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use tributary_oracle::{WINDOW_MS, WindowEnd};
use tributary_traffic::corner_cases::{Groups, Tally};

use self::api::Api;
pub(crate) use self::compare::Difference;
use self::compare::{Answers, compare};

/// A window is flushed this long after its end.
const GRACE: Duration = Duration::from_secs(2);
/// Maximum time from a flush until queries return its data.
const RESPONSE_LIMIT: Duration = Duration::from_secs(20);
/// The largest gap between windows that one range query covers. Windows further apart get separate
/// queries.
const MAX_GAP_WINDOWS: i64 = 30;
const MAX_STEPS: i64 = 200;

pub(crate) struct Oracle {
    api: Api,
    groups: Groups,
}

/// The result of a comparison.
#[derive(Debug, Default)]
pub(crate) struct Verdict {
    /// The number of values that were compared.
    pub(crate) values: u64,
    pub(crate) lost_spans: u64,
    pub(crate) surplus_spans: u64,
    /// The differences in the first wrong window of each group.
    pub(crate) differences: Vec<Difference>,
    pub(crate) warnings: Vec<String>,
}

impl Oracle {
    pub(crate) fn new(api_port: u16, groups: Groups) -> Self {
        Oracle { api: Api::new(api_port, groups.services()), groups }
    }

    /// Waits until all that was sent must be visible, then compares. Nothing may be under way.
    pub(crate) async fn verdict(&self, acked: &Tally) -> anyhow::Result<Verdict> {
        let Some(last) = acked.windows().last().copied() else {
            return Ok(Verdict::default());
        };
        // Late spans of a flushed window go out with the next flush.
        let next = WindowEnd::containing(now().as_nanos() as u64).max(last);
        let flushed = Duration::from_millis(next.0 as u64) + GRACE;
        tokio::time::sleep(flushed.saturating_sub(now()) + Duration::from_millis(300)).await;
        let until = Instant::now() + RESPONSE_LIMIT;
        loop {
            // Only queries that begin after the limit can show that the product has missed it.
            let is_last = Instant::now() > until;
            let found = self.look(acked, next).await;
            match found {
                Ok(verdict) if verdict.differences.is_empty() => return Ok(verdict),
                found if is_last => return found,
                _ => tokio::time::sleep(Duration::from_millis(700)).await,
            }
        }
    }

    async fn look(&self, acked: &Tally, newest: WindowEnd) -> anyhow::Result<Verdict> {
        let mut answers = Answers::default();
        let mut warnings = Vec::new();
        let mut ends: Vec<_> = acked.windows().into_iter().collect();
        ends.push(newest);
        for (from, to) in ranges(&ends) {
            warnings.extend(self.api.read(from, to, &self.groups, &mut answers).await?);
        }
        warnings.sort_unstable();
        warnings.dedup();
        Ok(Verdict { warnings, ..compare(acked, &answers, &self.groups) })
    }
}

/// Time until the next window is flushed.
pub(crate) fn until_flush() -> Duration {
    let width = Duration::from_millis(WINDOW_MS as u64);
    let into_window = (now() - GRACE).as_nanos() % width.as_nanos();
    width - Duration::from_nanos(into_window as u64)
}

/// Ranges that cover all ends and not much besides.
fn ranges(ends: &[WindowEnd]) -> Vec<(WindowEnd, WindowEnd)> {
    let mut ranges: Vec<(WindowEnd, WindowEnd)> = Vec::new();
    for &end in ends {
        match ranges.last_mut() {
            Some((from, to))
                if end.0 - to.0 <= MAX_GAP_WINDOWS * WINDOW_MS
                    && end.0 - from.0 < MAX_STEPS * WINDOW_MS =>
            {
                *to = end;
            }
            _ => ranges.push((end, end)),
        }
    }
    ranges
}

fn now() -> Duration {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ranges_cover_every_end_and_leave_out_long_gaps() {
        let ends = [10_000, 20_000, 60_000, 900_000, 910_000].map(WindowEnd);
        let expected = [(10_000, 60_000), (900_000, 910_000)];
        assert_eq!(ranges(&ends), expected.map(|(a, b)| (WindowEnd(a), WindowEnd(b))));
    }
}
