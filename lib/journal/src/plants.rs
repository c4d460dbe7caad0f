//! Deliberate bugs, which `make chaos-plants` must find: this proves that the chaos tests can find bugs at all.
//!
//! Only builds with the feature `plants` contain them, and there `sow` switches one on. In every other build [`is`]
//! is constantly `false`, so the compiler removes their code.

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Plant {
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

#[cfg(not(feature = "plants"))]
pub const fn is(_: Plant) -> bool {
    false
}

#[cfg(feature = "plants")]
pub use sown::{UnknownPlant, is, sow};

#[cfg(feature = "plants")]
mod sown {
    use std::sync::OnceLock;

    use thiserror::Error;

    use super::Plant;

    static SOWN: OnceLock<Plant> = OnceLock::new();

    const NAMES: [(&str, Plant); 5] = [
        ("fingerprints-forgotten", Plant::FingerprintsForgotten),
        ("waiter-acked-early", Plant::WaiterAckedEarly),
        ("failed-sync-retried", Plant::FailedSyncRetried),
        ("cancelled-request-dropped", Plant::CancelledRequestDropped),
        ("trim-before-apply", Plant::TrimBeforeApply),
    ];

    #[derive(Debug, Error)]
    #[error("no bug is named {name:?}: use one of {}", NAMES.map(|(known, _)| known).join(", "))]
    pub struct UnknownPlant {
        name: String,
    }

    pub fn is(plant: Plant) -> bool {
        SOWN.get() == Some(&plant)
    }

    /// Switches a bug on for the rest of the process. Only the first call has an effect.
    pub fn sow(name: &str) -> Result<(), UnknownPlant> {
        let named = NAMES.into_iter().find(|(known, _)| *known == name);
        let (_, plant) = named.ok_or_else(|| UnknownPlant { name: name.to_owned() })?;
        SOWN.get_or_init(|| plant);
        Ok(())
    }
}
