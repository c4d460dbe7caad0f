//! How a core finds the cluster time from the clocks in the heartbeats (decision 0099).

use tributary_runtime::{Clock, MAX_CLOCK_OFFSET};
use tributary_time::{Millis, Timestamp};

use crate::node::peer_report::PeerReport;
use crate::node::raft_node::RaftNode;

impl RaftNode {
    /// Sets the clock to the time on which a quorum agrees, and returns whether there is one.
    /// Otherwise the clock goes on by monotonic time.
    pub(crate) fn agree_on_time(&self) -> bool {
        if self.is_alone() {
            self.clock.set(None);
            return true;
        }
        let now = self.clock.now();
        let reports = self.reports();
        let others = reports.iter().map(|report| report.clock_near(now));
        let clocks = others.chain([self.clock.own()]).collect();
        let agreed = median_of_agreeing(clocks, self.quorum(), now);
        let mut time = agreed;
        // A core that has just started has no earlier agreement to go on from, but another one may.
        if time.is_none() && !self.clock.is_set() {
            time = reports.iter().find_map(PeerReport::cluster_time_now);
        }
        if let Some(time) = time {
            self.clock.set(Some(time));
        }
        agreed.is_some()
    }

    /// Whether this core has compared its clock with enough others. Before that it may be wrong.
    pub(crate) fn has_checked_time(&self) -> bool {
        self.clock.is_set() || self.reports().len() + 1 >= self.quorum()
    }

    /// How far the clock of a core is ahead of the cluster time, if that core answers.
    pub(crate) fn clock_offset(&self, core: u64) -> Option<Millis> {
        let now = self.clock.now();
        let clock = if core == self.id {
            self.clock.own()
        } else {
            self.peer_report(core)?.clock_near(now)
        };
        Some(clock.saturating_since(now))
    }
}

/// The median of the clocks, or `None` unless a quorum of them agree. It lies among the agreeing
/// clocks. `present`, the cluster time so far, decides between the two middle ones of an even
/// number.
fn median_of_agreeing(
    mut clocks: Vec<Timestamp>,
    quorum: usize,
    present: Timestamp,
) -> Option<Timestamp> {
    clocks.sort_unstable();
    let agree = |window: &[Timestamp]| window[0].abs_diff(window[quorum - 1]) <= MAX_CLOCK_OFFSET;
    if !clocks.windows(quorum).any(agree) {
        return None;
    }
    Some(present.clamp(clocks[(clocks.len() - 1) / 2], clocks[clocks.len() / 2]))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn median_ms(clocks_ms: Vec<i64>, quorum: usize, present_ms: i64) -> Option<i64> {
        let clocks = clocks_ms.into_iter().map(Timestamp::from_ms).collect();
        median_of_agreeing(clocks, quorum, Timestamp::from_ms(present_ms)).map(Timestamp::as_ms)
    }

    #[test]
    fn one_wrong_clock_of_three_does_not_move_the_time() {
        for wrong_ms in [0, 995_000, 1_020_000, i64::MAX] {
            let agreed_ms = median_ms(vec![wrong_ms, 1_000_000, 1_000_010], 2, wrong_ms);
            assert!(matches!(agreed_ms, Some(1_000_000 | 1_000_010)), "{wrong_ms}: {agreed_ms:?}");
        }
    }

    #[test]
    fn two_clocks_that_differ_a_little_keep_the_time_so_far() {
        assert_eq!(median_ms(vec![1_020_000, 1_000_000], 2, 1_000_003), Some(1_000_003));
    }

    #[test]
    fn there_is_no_agreement_without_a_quorum_of_similar_clocks() {
        for clocks in [vec![1_000_000], vec![1_000_000, 1_300_000], vec![0, 1_000_000, 2_000_000]] {
            assert_eq!(median_ms(clocks, 2, 1_000_000), None);
        }
    }
}
