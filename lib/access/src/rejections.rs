//! The samples, data points and log records of a tenant that a node has rejected, by reason.

use std::collections::BTreeMap;
use std::time::Duration;

use tokio::time::Instant;

/// The minimum interval between two log lines about the same reason for rejecting a tenant's data.
/// The node logs it because some SDKs do not print the message in a response.
const LOG_EVERY: Duration = Duration::from_secs(60);
/// A reason for rejecting data is reported to the tenant until it has not occurred for this long.
const RECENT: Duration = Duration::from_secs(600);

#[derive(Debug, Default)]
pub(crate) struct Rejections(BTreeMap<&'static str, ReasonCounts>);

#[derive(Debug)]
struct ReasonCounts {
    total: u64,
    /// The items that were rejected for this reason lately. The count starts again after a time of
    /// [`RECENT`] without a rejection.
    recent: u64,
    last: Instant,
    log_next: Instant,
}

impl Rejections {
    /// Counts rejected items under `reason`, and returns whether it is time to log that reason.
    pub(crate) fn add(&mut self, reason: &'static str, count: u64, now: Instant) -> bool {
        let new = ReasonCounts { total: 0, recent: 0, last: now, log_next: now };
        let counts = self.0.entry(reason).or_insert(new);
        counts.total += count;
        counts.recent = count + if now - counts.last < RECENT { counts.recent } else { 0 };
        counts.last = now;
        let is_due = now >= counts.log_next;
        if is_due {
            counts.log_next = now + LOG_EVERY;
        }
        is_due
    }

    pub(crate) fn totals(&self) -> impl Iterator<Item = (&'static str, u64)> {
        self.0.iter().map(|(reason, counts)| (*reason, counts.total))
    }

    pub(crate) fn recent(&self, now: Instant) -> BTreeMap<String, u64> {
        let recent = self.0.iter().filter(|(_, counts)| now - counts.last < RECENT);
        recent.map(|(reason, counts)| ((*reason).to_owned(), counts.recent)).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reason_is_logged_once_a_minute_and_reported_for_ten() {
        let mut rejections = Rejections::default();
        let began = Instant::now();
        let at = |seconds| began + Duration::from_secs(seconds);
        let logged = [0, 59, 60, 61].map(|seconds| rejections.add("otlp_logs", 2, at(seconds)));
        assert_eq!(logged, [true, false, true, false]);
        assert_eq!(rejections.recent(at(660)), [("otlp_logs".to_owned(), 8)].into());
        assert!(rejections.recent(at(661)).is_empty());
        rejections.add("otlp_logs", 1, at(661));
        assert_eq!(rejections.recent(at(661))["otlp_logs"], 1);
        assert_eq!(rejections.totals().collect::<Vec<_>>(), [("otlp_logs", 9)]);
    }
}
