//! When users have signed out. That ends all sessions which they had begun before.

use std::collections::BTreeMap;

use tributary_access::Fingerprint;
use tributary_runtime::DAY_MS;

const MAX_USERS: usize = 10_000;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SignOuts {
    /// The time of the last one, by the hash of the user's id.
    pub(crate) by_user: BTreeMap<Fingerprint, i64>,
    /// The time of the latest one that was forgotten. It counts for all users.
    pub(crate) forgotten_ms: i64,
}

impl SignOuts {
    /// No session lasts longer.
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
        let oldest_ms = self.by_user.values().min().filter(|_| self.by_user.len() > MAX_USERS);
        let until_ms = oldest_ms.copied().unwrap_or(now_ms - Self::KEPT_MS);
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
        let [first, second] = ["1", "2"].map(Fingerprint::of);
        let mut all = SignOuts::default();
        all.add(first, 100);
        all.add(first, 50);
        assert_eq!([all.last_ms(first), all.last_ms(second)], [100, 0]);
        all.add(second, 100 + SignOuts::KEPT_MS);
        assert_eq!((all.last_ms(first), all.by_user.len()), (100, 1));
    }
}
