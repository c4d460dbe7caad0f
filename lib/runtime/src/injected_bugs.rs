//! Injected bugs, which `make check SUITE=chaos` must find: this proves that the chaos tests can
//! find bugs at all.
//!
//! Only builds with the feature `injected-bugs` contain them, and there `inject` switches one on.
//! In every other build [`is`] is constantly `false`, so the compiler removes their code.

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum InjectedBug {
    /// After a restart, requests that earlier processes handled are not recognised as duplicates.
    FingerprintsForgotten,
    /// A duplicate of a request in progress is acknowledged before the original is on disk.
    WaiterAckedEarly,
    /// After a failed sync, a second one that succeeds counts as proof that the data is durable.
    FailedSyncRetried,
    /// A request counts as handled without a journal record if its client disconnected.
    CancelledRequestDropped,
    /// The journal is trimmed before the shards have acknowledged its data.
    TrimBeforeApply,
}

#[cfg(not(feature = "injected-bugs"))]
pub const fn is(_: InjectedBug) -> bool {
    false
}

#[cfg(feature = "injected-bugs")]
pub use injected::{UnknownBug, inject, is};

#[cfg(feature = "injected-bugs")]
mod injected {
    use std::sync::OnceLock;

    use thiserror::Error;

    use super::InjectedBug;

    static ACTIVE: OnceLock<InjectedBug> = OnceLock::new();

    const NAMES: [(&str, InjectedBug); 5] = [
        ("fingerprints-forgotten", InjectedBug::FingerprintsForgotten),
        ("waiter-acked-early", InjectedBug::WaiterAckedEarly),
        ("failed-sync-retried", InjectedBug::FailedSyncRetried),
        ("cancelled-request-dropped", InjectedBug::CancelledRequestDropped),
        ("trim-before-apply", InjectedBug::TrimBeforeApply),
    ];

    #[derive(Debug, Error)]
    #[error("no bug is named {name:?}: use one of {}", NAMES.map(|(known, _)| known).join(", "))]
    pub struct UnknownBug {
        name: String,
    }

    pub fn is(bug: InjectedBug) -> bool {
        ACTIVE.get() == Some(&bug)
    }

    /// Switches a bug on for the rest of the process. Only the first call has an effect.
    pub fn inject(name: &str) -> Result<(), UnknownBug> {
        let named = NAMES.into_iter().find(|(known, _)| *known == name);
        let (_, bug) = named.ok_or_else(|| UnknownBug { name: name.to_owned() })?;
        ACTIVE.get_or_init(|| bug);
        Ok(())
    }
}
