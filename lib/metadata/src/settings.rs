//! The settings that all cores of a cluster share, and the timers that follow from them.

use std::collections::BTreeMap;

use tributary_access::Retention;
use tributary_model::Duration;

/// The election timeout for cores with a round trip of zero. It lets two heartbeats come late.
const BASE_ELECTION_TIMEOUT: Duration = Duration::ms(700);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Settings {
    /// The longest round trip between two cores for which the timers allow.
    pub max_round_trip: Duration,
    /// The time for which a core may be silent before the others replace it. Zero means that it is
    /// never replaced.
    pub replace_after: Duration,
    /// The lifetime of the certificates for the link.
    pub certificate_lifetime: Duration,
    /// The retention of tenants that set none of their own.
    pub retention: RetentionPolicy,
}

/// How long data is retained: windows at full resolution, by the minute and by the hour,
/// exemplars, and stored samples.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RetentionPolicy {
    pub raw: Duration,
    pub minutes: Duration,
    pub hours: Duration,
    pub exemplars: Duration,
    pub samples: Duration,
}

impl Default for Settings {
    fn default() -> Self {
        Settings {
            max_round_trip: Duration::ms(100),
            replace_after: Duration::minutes(15),
            certificate_lifetime: Duration::days(1),
            retention: RetentionPolicy {
                // A month and the week with which it is compared (decision 0083).
                raw: Duration::days(40),
                minutes: Duration::ZERO,
                hours: Duration::days(400),
                exemplars: Duration::days(14),
                samples: Duration::days(400),
            },
        }
    }
}

impl Settings {
    /// The setting with this path in the configuration file.
    pub fn named(&mut self, path: &str) -> Option<&mut Duration> {
        self.fields().into_iter().find(|(name, _)| *name == path).map(|(_, value)| value)
    }

    /// The values in milliseconds, by their paths in the configuration file.
    pub fn by_name(mut self) -> BTreeMap<String, u64> {
        self.fields().map(|(name, value)| (name.to_owned(), value.as_ms())).into()
    }

    /// Builds the settings from the values that [`by_name`](Self::by_name) returns. Missing ones
    /// get their defaults, and unknown ones, as of a newer release, are ignored.
    pub fn from_names(values: &BTreeMap<String, u64>) -> Self {
        let mut settings = Settings::default();
        for (name, value) in settings.fields() {
            if let Some(ms) = values.get(name) {
                *value = Duration::ms(*ms);
            }
        }
        settings
    }

    /// How long a leader may be silent before the others elect a new one. A lost packet costs about
    /// three round trips.
    pub fn election_timeout(&self) -> std::time::Duration {
        BASE_ELECTION_TIMEOUT.get() + 3 * self.max_round_trip.get()
    }

    /// How long a core may be silent before the others replace it, or `None` if they never do.
    pub fn replace_after(&self) -> Option<std::time::Duration> {
        let after = self.replace_after.get();
        if after.is_zero() { None } else { Some(after) }
    }

    fn fields(&mut self) -> [(&'static str, &mut Duration); 8] {
        [
            ("cluster.max_round_trip", &mut self.max_round_trip),
            ("cluster.replace_after", &mut self.replace_after),
            ("cluster.certificate_lifetime", &mut self.certificate_lifetime),
            ("store.retention.raw", &mut self.retention.raw),
            ("store.retention.minutes", &mut self.retention.minutes),
            ("store.retention.hours", &mut self.retention.hours),
            ("store.retention.exemplars", &mut self.retention.exemplars),
            ("store.retention.samples", &mut self.retention.samples),
        ]
    }
}

impl From<RetentionPolicy> for Retention {
    fn from(policy: RetentionPolicy) -> Self {
        Retention {
            raw_ms: Some(policy.raw.as_ms()),
            minutes_ms: Some(policy.minutes.as_ms()),
            hours_ms: Some(policy.hours.as_ms()),
            exemplars_ms: Some(policy.exemplars.as_ms()),
            samples_ms: Some(policy.samples.as_ms()),
        }
    }
}

impl RetentionPolicy {
    /// The policy that applies to a tenant whose `own` values override this one. In the result, no
    /// resolution expires before a finer one.
    pub fn effective(self, own: Retention) -> Self {
        let raw = own.raw_ms.map_or(self.raw, Duration::ms);
        let minutes = own.minutes_ms.map_or(self.minutes, Duration::ms).max(raw);
        let hours = own.hours_ms.map_or(self.hours, Duration::ms).max(minutes);
        RetentionPolicy {
            raw,
            minutes,
            hours,
            exemplars: own.exemplars_ms.map_or(self.exemplars, Duration::ms),
            samples: own.samples_ms.map_or(self.samples, Duration::ms),
        }
    }

    /// Whether any data expires sooner than under the `other` effective policy.
    pub fn is_shorter_than(self, other: Self) -> bool {
        self.raw < other.raw
            || self.minutes < other.minutes
            || self.hours < other.hours
            || self.exemplars < other.exemplars
            || self.samples < other.samples
    }
}
