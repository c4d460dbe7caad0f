//! What a member has seen of the other members of its Raft group within the last seconds.

use std::sync::{Mutex, MutexGuard};
use std::time::Duration;

use tokio::time::Instant;

#[derive(Debug, Default)]
pub(crate) struct Activity {
    /// This member and another one agreed on the log, as leader and follower. Two of three members are a majority, so this
    /// member had all committed entries then.
    pub(crate) agreement: LastSeen,
    /// Another member was copying the shard from this one, or was receiving the entries behind its copy.
    pub(crate) copy: LastSeen,
}

/// The time at which an event was last seen.
#[derive(Debug, Default)]
pub(crate) struct LastSeen(Mutex<Option<Instant>>);

/// How long an event counts as recent. Members talk several times a second, even without new entries.
const RECENT: Duration = Duration::from_secs(5);

impl LastSeen {
    pub(crate) fn record(&self) {
        *self.lock() = Some(Instant::now());
    }

    pub(crate) fn is_recent(&self) -> bool {
        self.lock().is_some_and(|seen| seen.elapsed() < RECENT)
    }

    fn lock(&self) -> MutexGuard<'_, Option<Instant>> {
        self.0.lock().expect("nothing panics while it is held")
    }
}
