//! How a core finds the cluster time from the clocks in the heartbeats (decision 0099).

use tributary_runtime::{Clock, MAX_CLOCK_OFFSET_MS};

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
        let now_ms = self.clock.now_ms();
        let reports = self.reports();
        let others = reports.iter().map(|report| report.clock_near(now_ms));
        let clocks = others.chain([self.clock.own_ms()]).collect();
        let agreed_ms = median_of_agreeing(clocks, self.quorum(), now_ms);
        let mut time_ms = agreed_ms;
        // A core that has just started has no earlier agreement to go on from, but another one may.
        if time_ms.is_none() && !self.clock.is_set() {
            time_ms = reports.iter().find_map(PeerReport::cluster_ms_now);
        }
        if let Some(time_ms) = time_ms {
            self.clock.set(Some(time_ms));
        }
        agreed_ms.is_some()
    }

    /// Whether this core has compared its clock with enough others. Before that it may be wrong.
    pub(crate) fn has_checked_time(&self) -> bool {
        self.clock.is_set() || self.reports().len() + 1 >= self.quorum()
    }

    /// How far the clock of a core is ahead of the cluster time, if that core answers.
    pub(crate) fn clock_offset_ms(&self, core: u64) -> Option<i64> {
        let now_ms = self.clock.now_ms();
        let clock_ms = if core == self.id {
            self.clock.own_ms()
        } else {
            self.peer_report(core)?.clock_near(now_ms)
        };
        Some(clock_ms.saturating_sub(now_ms))
    }
}

/// The median of the clocks, or `None` unless a quorum of them agree. It lies among the agreeing
/// clocks. `present_ms`, the cluster time so far, decides between the two middle ones of an even
/// number.
fn median_of_agreeing(mut clocks: Vec<i64>, quorum: usize, present_ms: i64) -> Option<i64> {
    clocks.sort_unstable();
    let agree = |window: &[i64]| window[0].abs_diff(window[quorum - 1]) <= MAX_CLOCK_OFFSET_MS;
    if !clocks.windows(quorum).any(agree) {
        return None;
    }
    Some(present_ms.clamp(clocks[(clocks.len() - 1) / 2], clocks[clocks.len() / 2]))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_wrong_clock_of_three_does_not_move_the_time() {
        for wrong_ms in [0, 995_000, 1_020_000, i64::MAX] {
            let agreed_ms = median_of_agreeing(vec![wrong_ms, 1_000_000, 1_000_010], 2, wrong_ms);
            assert!(matches!(agreed_ms, Some(1_000_000 | 1_000_010)), "{wrong_ms}: {agreed_ms:?}");
        }
    }

    #[test]
    fn two_clocks_that_differ_a_little_keep_the_time_so_far() {
        assert_eq!(median_of_agreeing(vec![1_020_000, 1_000_000], 2, 1_000_003), Some(1_000_003));
    }

    #[test]
    fn there_is_no_agreement_without_a_quorum_of_similar_clocks() {
        for clocks in [vec![1_000_000], vec![1_000_000, 1_300_000], vec![0, 1_000_000, 2_000_000]] {
            assert_eq!(median_of_agreeing(clocks, 2, 1_000_000), None);
        }
    }
}
