//! Slow-node detection: whether this core is much slower than a quorum of the others. No IO.
//!
//! The comparison is relative, so an overload of all cores moves nothing. A core without its work
//! may seem fast again, so it waits twice as long after each relapse (decision 0098).

use std::time::Duration;

use tokio::time::Instant;
use tributary_proto::link::{Latencies, SlowCause};

/// The lowest disk latency at which a core can count as slow, however fast the others are.
const MIN_DISK_WAIT: Duration = Duration::from_millis(500);
/// The lowest CPU or network latency at which a core can count as slow, however fast the others
/// are.
const MIN_OTHER_WAIT: Duration = Duration::from_millis(250);
/// A core counts as slow only if its latency is more than this many times that of the other cores.
const RATIO: u64 = 5;
/// The number of latest samples whose median is a core's latency. There is one sample each second.
const SAMPLES: usize = 9;
/// How long a core has to seem slow before it counts as slow. Within this time, a cause that
/// affects all cores shows in the median latencies of the others too, and a single stall drops out
/// of the core's own medians.
const CONFIRMATION: Duration = Duration::from_secs(8);
/// How long a slow core has to seem fast before it counts as recovered. Each relapse doubles that,
/// up to `MAX_PROBATION`.
const MIN_PROBATION: Duration = Duration::from_secs(30);
const MAX_PROBATION: Duration = Duration::from_secs(16 * 60);

#[derive(Default)]
pub(crate) struct Slowness {
    disk: Samples,
    cpu: Samples,
    network: Samples,
    cause: SlowCause,
    /// Since when the comparison with the other cores has disagreed with `cause` on whether this
    /// core is slow.
    contradicted_since: Option<Instant>,
    probation: Duration,
    recovered_at: Option<Instant>,
}

/// The longest times for which this core has waited for its disk, a CPU and the network during one
/// second.
pub(crate) struct Waits {
    /// The duration of the longest write to the log, or `None` if nothing was written.
    pub(crate) disk: Option<Duration>,
    pub(crate) cpu: Duration,
    pub(crate) network: Duration,
}

/// The latest measurements of one latency (disk, CPU or network) in microseconds, the oldest first.
#[derive(Default)]
struct Samples([u64; SAMPLES]);

impl Slowness {
    pub(crate) fn cause(&self) -> SlowCause {
        self.cause
    }

    pub(crate) fn latencies(&self) -> Latencies {
        Latencies {
            disk_us: self.disk.median(),
            cpu_us: self.cpu.median(),
            network_us: self.network.median(),
        }
    }

    /// Adds one second's latency measurements, and updates whether this core counts as slow.
    /// `others` are the latencies of the cores that respond. This core seems slow if at least
    /// `quorum` of them are much faster.
    pub(crate) fn observe(
        &mut self,
        now: Instant,
        waits: &Waits,
        others: &[Latencies],
        quorum: usize,
    ) {
        if let Some(wait) = waits.disk {
            self.disk.push(wait);
        }
        self.cpu.push(waits.cpu);
        self.network.push(waits.network);

        let found = self.compare(others, quorum);
        let was_slow = self.cause != SlowCause::None;
        if was_slow == (found != SlowCause::None) {
            self.cause = found;
            self.contradicted_since = None;
            return;
        }
        let needed = if was_slow { self.probation } else { CONFIRMATION };
        if now - *self.contradicted_since.get_or_insert(now) < needed {
            return;
        }
        self.cause = found;
        self.contradicted_since = None;
        if was_slow {
            self.recovered_at = Some(now);
        } else if self.recovered_at.is_some_and(|at| now - at < MAX_PROBATION) {
            self.probation = MAX_PROBATION.min(2 * self.probation);
        } else {
            self.probation = MIN_PROBATION;
        }
    }

    /// Finds the resource in which this core is much slower than a quorum of the others. The
    /// processor is checked first, since a lack of it lengthens the other waits too.
    fn compare(&self, others: &[Latencies], quorum: usize) -> SlowCause {
        let own = self.latencies();
        let is_slow = |wait_us: fn(&Latencies) -> u64, least: Duration| {
            let is_faster =
                |other: &&Latencies| wait_us(other).saturating_mul(RATIO) < wait_us(&own);
            Duration::from_micros(wait_us(&own)) >= least
                && others.iter().filter(is_faster).count() >= quorum
        };
        if is_slow(|latencies| latencies.cpu_us, MIN_OTHER_WAIT) {
            SlowCause::Cpu
        } else if is_slow(|latencies| latencies.disk_us, MIN_DISK_WAIT) {
            SlowCause::Disk
        } else if is_slow(|latencies| latencies.network_us, MIN_OTHER_WAIT) {
            SlowCause::Network
        } else {
            SlowCause::None
        }
    }
}

impl Samples {
    fn push(&mut self, wait: Duration) {
        self.0.rotate_left(1);
        self.0[SAMPLES - 1] = wait.as_micros() as u64;
    }

    fn median(&self) -> u64 {
        let mut sorted = self.0;
        sorted.sort_unstable();
        sorted[SAMPLES / 2]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the seconds in which the verdict changes, for a core whose writes take 2 s in the
    /// seconds of `is_slow`, beside others whose writes take `others_ms`.
    fn changes(is_slow: impl Fn(u64) -> bool, others_ms: &[u64]) -> Vec<u64> {
        let began = Instant::now();
        let others: Vec<_> = others_ms
            .iter()
            .map(|ms| Latencies { disk_us: ms * 1000, ..Latencies::default() })
            .collect();
        let mut slowness = Slowness::default();
        let mut changes = Vec::new();
        for second in 0..600 {
            let before = slowness.cause();
            let disk = Some(Duration::from_millis(if is_slow(second) { 2000 } else { 5 }));
            let waits = Waits { disk, cpu: Duration::ZERO, network: Duration::ZERO };
            slowness.observe(began + Duration::from_secs(second), &waits, &others, 2);
            if slowness.cause() != before {
                changes.push(second);
            }
        }
        changes
    }

    #[test]
    fn a_slow_disk_is_noticed_within_seconds_and_trusted_again_after_half_a_minute() {
        assert_eq!(changes(|second| (100..200).contains(&second), &[5, 8]), [112, 234]);
    }

    #[test]
    fn a_short_stall_changes_nothing() {
        assert_eq!(changes(|second| (100..107).contains(&second), &[5, 8]), [0; 0]);
    }

    #[test]
    fn a_core_is_not_slow_unless_a_quorum_of_others_is_much_faster() {
        for others_ms in [&[1500, 2500][..], &[5, 1000], &[5]] {
            assert_eq!(changes(|_| true, others_ms), [0; 0]);
        }
    }

    #[test]
    fn each_relapse_doubles_the_time_until_the_core_is_trusted() {
        let changes = changes(|second| second % 200 < 20, &[5, 8]);
        assert_eq!(changes, [12, 54, 212, 284, 412, 544]);
    }
}
