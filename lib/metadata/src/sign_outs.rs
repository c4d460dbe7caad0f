//! When users have signed out. That ends all sessions which they had begun before.

use std::collections::BTreeMap;

use tributary_access::Fingerprint;
use tributary_runtime::DAY_MS;

const MAX_USERS: usize = 10_000;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SignOuts {
    /// The time of each user's last sign-out, by the hash of the user's id.
    pub(crate) by_user: BTreeMap<Fingerprint, i64>,
    /// The time of the latest sign-out that was forgotten. It counts for all users.
    pub(crate) forgotten_ms: i64,
}

impl SignOuts {
    /// How long a sign-out is remembered, in milliseconds. No session lasts longer.
    pub const KEPT_MS: i64 = 7 * DAY_MS;

    /// Ends the sessions of all users that have begun so far.
    pub fn for_everybody(now_ms: i64) -> Self {
        SignOuts { by_user: BTreeMap::new(), forgotten_ms: now_ms }
    }

    pub fn last_ms(&self, user: Fingerprint) -> i64 {
        self.by_user.get(&user).copied().unwrap_or(self.forgotten_ms)
    }

    pub(crate) fn add(&mut self, user: Fingerprint, now_ms: i64) {
        self.by_user.insert(user, self.last_ms(user).max(now_ms));
        let until_ms = match self.by_user.values().min() {
            Some(oldest_ms) if self.by_user.len() > MAX_USERS => *oldest_ms,
            _ => now_ms - Self::KEPT_MS,
        };
        for (_, at_ms) in self.by_user.extract_if(.., |_, at_ms| *at_ms <= until_ms) {
            self.forgotten_ms = self.forgotten_ms.max(at_ms);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_sign_out_still_holds_after_it_is_forgotten() {
        let [first, second] = ["1", "2"].map(Fingerprint::digest);
        let mut sign_outs = SignOuts::default();
        sign_outs.add(first, 100);
        sign_outs.add(first, 50);
        assert_eq!([sign_outs.last_ms(first), sign_outs.last_ms(second)], [100, 0]);
        sign_outs.add(second, 100 + SignOuts::KEPT_MS);
        assert_eq!((sign_outs.last_ms(first), sign_outs.by_user.len()), (100, 1));
    }
}
