//! Hysteresis for a core that keeps losing contact with most others. No IO.
//!
//! With very heavy loss, each link is silent most of the time, and looks good for a moment after
//! each response. The core must not get its leaderships back in those moments.

use std::time::Duration;

use tokio::time::Instant;

/// How long an isolation is remembered. Losing contact again within this time is a relapse, which
/// counts until this long after it ends.
const MEMORY: Duration = Duration::from_secs(60);

#[derive(Default)]
pub(super) struct Isolation {
    is_isolated: bool,
    isolated_at: Option<Instant>,
    has_relapsed: bool,
}

impl Isolation {
    pub(super) fn observe(&mut self, now: Instant, is_isolated: bool) {
        if self.isolated_at.take_if(|at| now - *at >= MEMORY).is_some() {
            self.has_relapsed = false;
        }
        if is_isolated {
            self.has_relapsed |= !self.is_isolated && self.isolated_at.is_some();
            self.isolated_at = Some(now);
        }
        self.is_isolated = is_isolated;
    }

    pub(super) fn is_recurring(&self) -> bool {
        self.has_relapsed
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn recurring_seconds(is_isolated: impl Fn(u64) -> bool) -> Vec<u64> {
        let began = Instant::now();
        let mut isolation = Isolation::default();
        let is_recurring = |second: &u64| {
            isolation.observe(began + Duration::from_secs(*second), is_isolated(*second));
            isolation.is_recurring()
        };
        (0..400).filter(is_recurring).collect()
    }

    #[test]
    fn one_outage_of_any_length_is_forgotten_at_once() {
        assert_eq!(recurring_seconds(|second| (10..200).contains(&second)), [0; 0]);
    }

    #[test]
    fn moments_of_contact_do_not_end_a_recurring_isolation() {
        let is_isolated = |second| second < 300 && second % 100 != 50;
        assert_eq!(recurring_seconds(is_isolated), (51..359).collect::<Vec<_>>());
    }
}
