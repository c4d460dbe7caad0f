//! Failure detector for the direct link to another core: whether it is silent, keeps being
//! interrupted, or loses many packets. No IO.

use std::collections::VecDeque;
use std::time::Duration;

use tokio::time::Instant;
use tributary_link::PacketCounts;

/// The number of interruptions within `MEMORY` from which a link counts as unreliable.
const MAX_INTERRUPTIONS: usize = 3;
/// How long interruptions and heavy loss count against a link, so that its route does not flap.
const MEMORY: Duration = Duration::from_secs(60);
/// The number of sent packets over which the loss rate is measured. The heartbeats send that many
/// in about ten seconds.
const SAMPLE_PACKETS: u64 = 100;
const HEAVY_LOSS_PERCENT: u64 = 15;

pub(super) struct LinkHealth {
    answered: Instant,
    is_silent: bool,
    /// When the latest interruptions began.
    interruptions: VecDeque<Instant>,
    /// The connection's packet counts at the last call of `observe`.
    totals: PacketCounts,
    /// The packets that were sent and lost since the loss rate was last measured.
    sample: PacketCounts,
    /// Whether the last measurement of the packet loss rate showed heavy loss. A single such
    /// measurement may come from a short interruption.
    was_sample_lossy: bool,
    /// When two measurements in a row last showed heavy packet loss.
    lossy_at: Option<Instant>,
}

impl LinkHealth {
    pub(super) fn new(now: Instant) -> Self {
        LinkHealth {
            answered: now,
            is_silent: false,
            interruptions: VecDeque::new(),
            totals: PacketCounts::default(),
            sample: PacketCounts::default(),
            was_sample_lossy: false,
            lossy_at: None,
        }
    }

    pub(super) fn note_answer(&mut self, now: Instant) {
        self.answered = now;
    }

    /// Updates whether the link is silent, interrupted or lossy. `totals` are the packet counts of
    /// its connection, if it has one.
    pub(super) fn observe(
        &mut self,
        now: Instant,
        max_silence: Duration,
        totals: Option<PacketCounts>,
    ) {
        let is_silent = now - self.answered > max_silence;
        if is_silent && !self.is_silent {
            self.interruptions.push_back(now);
        }
        self.is_silent = is_silent;
        self.interruptions.retain(|began| now - *began < MEMORY);
        self.lossy_at.take_if(|at| now - *at >= MEMORY);

        let totals = totals.unwrap_or_default();
        // A new connection begins with zero.
        let before =
            if self.totals.sent <= totals.sent { self.totals } else { PacketCounts::default() };
        self.totals = totals;
        self.sample.sent += totals.sent - before.sent;
        self.sample.lost += totals.lost.saturating_sub(before.lost);
        if self.sample.sent >= SAMPLE_PACKETS {
            let PacketCounts { sent, lost } = std::mem::take(&mut self.sample);
            let is_lossy = 100 * lost >= HEAVY_LOSS_PERCENT * sent;
            if std::mem::replace(&mut self.was_sample_lossy, is_lossy) && is_lossy {
                self.lossy_at = Some(now);
            }
        }
    }

    pub(super) fn is_silent(&self) -> bool {
        self.is_silent
    }

    pub(super) fn is_lossy(&self) -> bool {
        self.lossy_at.is_some()
    }

    /// Whether the link has lately lost many packets, or was interrupted several times.
    pub(super) fn is_unreliable(&self) -> bool {
        self.is_lossy() || self.interruptions.len() >= MAX_INTERRUPTIONS
    }

    pub(super) fn is_good(&self) -> bool {
        !self.is_silent && !self.is_unreliable()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    /// Looks at a link once a second, and returns the seconds in which it is not good.
    fn bad_seconds(
        answers: impl Fn(u32) -> bool,
        totals: impl Fn(u64) -> PacketCounts,
    ) -> Vec<u32> {
        let began = Instant::now();
        let mut link = LinkHealth::new(began);
        let is_bad = |second: &u32| {
            let now = began + *second * SECOND;
            if answers(*second) {
                link.note_answer(now);
            }
            link.observe(now, SECOND, Some(totals(u64::from(*second))));
            !link.is_good()
        };
        (0..200).filter(is_bad).collect()
    }

    #[test]
    fn one_interruption_counts_only_while_it_lasts() {
        let bad = bad_seconds(|second| !(10..14).contains(&second), |_| PacketCounts::default());
        assert_eq!(bad, [11, 12, 13]);
    }

    #[test]
    fn a_link_that_keeps_being_interrupted_is_avoided_in_between_too() {
        let answers = |second| !(10..40).contains(&second) || second % 10 >= 2;
        let bad = bad_seconds(answers, |_| PacketCounts::default());
        assert_eq!(bad, [11, 21].into_iter().chain(31..71).collect::<Vec<_>>());
    }

    #[test]
    fn heavy_loss_counts_for_a_minute_and_light_loss_does_not() {
        let light = |second| PacketCounts { sent: 20 * second, lost: second };
        assert_eq!(bad_seconds(|_| true, light), [0; 0]);
        let heavy = |second: u64| PacketCounts { sent: 20 * second, lost: 5 * second.min(10) };
        assert_eq!(bad_seconds(|_| true, heavy), (10..70).collect::<Vec<_>>());
    }
}
