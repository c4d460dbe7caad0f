//! When users have signed out. That ends all sessions which they had begun before.

use std::collections::BTreeMap;

use tributary_access::Fingerprint;
use tributary_time::{Millis, Timestamp};

const MAX_USERS: usize = 10_000;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SignOuts {
    /// The time of each user's last sign-out, by the hash of the user's id.
    pub(crate) by_user: BTreeMap<Fingerprint, Timestamp>,
    /// The time of the latest sign-out that was removed from `by_user`. It counts as the last
    /// sign-out of every user who is not listed there.
    pub(crate) forgotten: Timestamp,
}

impl SignOuts {
    /// How long a sign-out is remembered. No session lasts longer.
    pub const KEPT: Millis = Millis::from_days(7);

    /// Creates the state in which every user has signed out at `now`, which ends all sessions that
    /// began before.
    pub fn for_everybody(now: Timestamp) -> Self {
        SignOuts { by_user: BTreeMap::new(), forgotten: now }
    }

    pub fn last(&self, user: Fingerprint) -> Timestamp {
        self.by_user.get(&user).copied().unwrap_or(self.forgotten)
    }

    pub(crate) fn add(&mut self, user: Fingerprint, now: Timestamp) {
        self.by_user.insert(user, self.last(user).max(now));
        let until = match self.by_user.values().min() {
            Some(oldest) if self.by_user.len() > MAX_USERS => *oldest,
            _ => now - Self::KEPT,
        };
        for (_, at) in self.by_user.extract_if(.., |_, at| *at <= until) {
            self.forgotten = self.forgotten.max(at);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_sign_out_still_holds_after_it_is_forgotten() {
        let [first, second] = ["1", "2"].map(Fingerprint::digest);
        let at = Timestamp::from_ms;
        let mut sign_outs = SignOuts::default();
        sign_outs.add(first, at(100));
        sign_outs.add(first, at(50));
        assert_eq!([sign_outs.last(first), sign_outs.last(second)], [at(100), at(0)]);
        sign_outs.add(second, at(100) + SignOuts::KEPT);
        assert_eq!((sign_outs.last(first), sign_outs.by_user.len()), (at(100), 1));
    }
}
