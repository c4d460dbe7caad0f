//! The settings that all cores of a cluster share, and the timers that follow from them.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::{Deserialize, Serialize};

/// Durations in milliseconds, by their paths in the configuration file. Retention is among them, but this crate only keeps it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Settings(pub BTreeMap<String, u64>);

/// The election timeout of cores without any distance between them. It lets two heartbeats come late.
const BASE_ELECTION_TIMEOUT: Duration = Duration::from_millis(700);

impl Settings {
    pub const MAX_ROUND_TRIP: &str = "cluster.max_round_trip";
    pub const REPLACE_AFTER: &str = "cluster.replace_after";
    pub const CERTIFICATE_LIFETIME: &str = "cluster.certificate_lifetime";

    /// How long the certificates for the link live.
    pub fn certificate_lifetime(&self) -> Duration {
        self.get(Self::CERTIFICATE_LIFETIME)
    }

    /// The longest round trip between two cores for which the timers allow.
    pub(crate) fn max_round_trip(&self) -> Duration {
        self.get(Self::MAX_ROUND_TRIP)
    }

    /// How long a leader may be silent before the others elect a new one. A lost packet costs about three round trips.
    pub(crate) fn election_timeout(&self) -> Duration {
        BASE_ELECTION_TIMEOUT + 3 * self.max_round_trip()
    }

    /// How long a core may be silent before the others replace it. `None` means for ever.
    pub(crate) fn replace_after(&self) -> Option<Duration> {
        Some(self.get(Self::REPLACE_AFTER)).filter(|after| !after.is_zero())
    }

    /// The names of the settings that `other` has with another value, or that only one of the two has.
    pub fn differences(&self, other: &Settings) -> Vec<String> {
        let only_other = other.0.keys().filter(|name| !self.0.contains_key(*name));
        let names = self.0.keys().chain(only_other);
        names.filter(|name| self.0.get(*name) != other.0.get(*name)).cloned().collect()
    }

    fn get(&self, name: &str) -> Duration {
        Duration::from_millis(self.0.get(name).copied().unwrap_or(0))
    }
}
