//! Finds the time up to which a source has counted all that its partitions had (decision 0146). No IO.
//!
//! The timestamps of messages are not used, since they come from the clocks of the producers. Instead,
//! the source notes where its partitions end, and is complete up to that moment when it has got there.

use std::collections::BTreeMap;
use std::time::Duration;

use tokio::time::Instant;

/// The time without a report after which the brokers count as having been unreachable.
const OUTAGE: Duration = Duration::from_secs(20);
/// How long a source stays incomplete after that. Its producers could not reach the brokers either, and
/// a Collector retries with a backoff of up to 45 seconds.
const PRODUCER_BACKOFF: Duration = Duration::from_secs(60);

/// The partitions in which messages wait, by their topic and number.
pub type Backlog = BTreeMap<(String, i32), PartitionOffsets>;

#[derive(Clone, Copy)]
pub struct PartitionOffsets {
    /// The offset after the last message that was counted.
    pub counted: i64,
    /// The offset after the partition's last message.
    pub end: i64,
}

pub(crate) struct Progress {
    pub(crate) complete_at: Option<Instant>,
    /// An earlier backlog that has not been counted yet, with its time.
    awaited: Option<(Instant, Backlog)>,
    reported_at: Instant,
    /// The time before which the producers may not have delivered what they have kept back.
    producers_back_at: Instant,
}

impl Default for Progress {
    fn default() -> Self {
        let now = Instant::now();
        Progress { complete_at: None, awaited: None, reported_at: now, producers_back_at: now }
    }
}

impl Progress {
    /// Records the backlog of a client that works. Its brokers have last responded at `time`.
    pub(crate) fn record(&mut self, time: Instant, backlog: Backlog) {
        let now = Instant::now();
        if now - std::mem::replace(&mut self.reported_at, now) >= OUTAGE {
            self.producers_back_at = now + PRODUCER_BACKOFF;
            self.awaited = None;
        }
        if now < self.producers_back_at {
            return;
        }
        let is_counted = |(_, awaited): &mut (Instant, Backlog)| {
            awaited.iter().all(|(partition, earlier)| {
                backlog.get(partition).is_none_or(|present| present.counted >= earlier.end)
            })
        };
        if let Some((time, _)) = self.awaited.take_if(is_counted) {
            self.complete_at = Some(time);
        }
        if backlog.is_empty() {
            self.complete_at = Some(time);
        } else {
            self.awaited.get_or_insert((time, backlog));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn source_is_complete_up_to_the_last_backlog_that_it_has_counted() {
        let began = Instant::now();
        let mut progress = Progress::default();
        for (second, offsets, complete_s) in [
            (5, Some((0, 100)), None),
            (10, Some((100, 110)), Some(5)),
            (15, Some((105, 200)), Some(5)),
            (20, Some((150, 300)), Some(10)),
            (25, None, Some(25)),
            // The brokers are unreachable for a while.
            (200, None, Some(25)),
            (215, None, Some(25)),
            (230, None, Some(25)),
            (245, None, Some(25)),
            (260, None, Some(260)),
        ] {
            tokio::time::sleep_until(began + Duration::from_secs(second)).await;
            let waiting = offsets
                .map(|(counted, end)| (("spans".into(), 0), PartitionOffsets { counted, end }));
            progress.record(Instant::now(), waiting.into_iter().collect());
            let found_s = progress.complete_at.map(|at| (at - began).as_secs());
            assert_eq!(found_s, complete_s, "at {second} s");
        }
    }
}
