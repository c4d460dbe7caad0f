//! The section `store.retention`, and the same in the file of a tenant: how long data is retained,
//! by resolution.

use serde::{Deserialize, Serialize};
use tributary_metadata::Settings;
use tributary_model::Duration;

use crate::checks::Checks;
use crate::yaml::section;

section! {
    /// How long data is retained, by resolution.
    pub struct Retention {
        /// Windows of span metrics at full resolution. Counters keep their values when windows
        /// expire.
        pub raw: Duration = Settings::default().retention.raw,
        /// Older windows, added up by the minute. 0s: no longer than `raw`.
        pub minutes: Duration = Settings::default().retention.minutes,
        /// Still older windows, added up by the hour. 0s: no longer than `minutes` and `raw`.
        pub hours: Duration = Settings::default().retention.hours,
        /// Exemplars: the slowest span of each label set and minute, with a link to its trace.
        pub exemplars: Duration = Settings::default().retention.exemplars,
        /// Stored samples: those of remote write, OTLP metrics, recording rules and SLOs.
        pub samples: Duration = Settings::default().retention.samples,
    }
}

/// The retention of one tenant, where it differs from that of all.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default, deny_unknown_fields)]
pub struct TenantRetention {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub raw: Option<Duration>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub minutes: Option<Duration>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub hours: Option<Duration>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub exemplars: Option<Duration>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub samples: Option<Duration>,
}

/// The shortest retention. Data expires by whole days.
const LEAST: Duration = Duration::days(1);
const MOST: Duration = Duration::days(36_600);

impl Retention {
    pub fn with(&self, own: &TenantRetention) -> Retention {
        Retention {
            raw: own.raw.unwrap_or(self.raw),
            minutes: own.minutes.unwrap_or(self.minutes),
            hours: own.hours.unwrap_or(self.hours),
            exemplars: own.exemplars.unwrap_or(self.exemplars),
            samples: own.samples.unwrap_or(self.samples),
        }
    }

    /// Checks each period, and that no coarser resolution is kept for a shorter time than a finer
    /// one. `at` is the path of this section in the configuration file.
    pub(crate) fn check(&self, at: &str, checks: &mut Checks) {
        checks.within(&format!("{at}.raw"), self.raw, LEAST..=MOST);
        checks.within(&format!("{at}.exemplars"), self.exemplars, LEAST..=MOST);
        checks.within(&format!("{at}.samples"), self.samples, LEAST..=MOST);
        let mut finer = ("raw", self.raw);
        let usual = Retention::default();
        let coarser =
            [("minutes", self.minutes, usual.minutes), ("hours", self.hours, usual.hours)];
        for (name, kept, default) in coarser {
            // A default gives way to a finer resolution that is kept for longer.
            if kept == Duration::ZERO || kept == default {
                continue;
            }
            let (finer_name, least) = finer;
            if !(least..=MOST).contains(&kept) {
                let wanted = format!("0s, or from {least}, as {finer_name} has it, to {MOST}");
                checks.invalid(&format!("{at}.{name}"), kept, wanted);
            }
            finer = (name, kept.max(least));
        }
    }
}

impl From<tributary_access::Retention> for TenantRetention {
    fn from(stored: tributary_access::Retention) -> Self {
        let [raw, minutes, hours, exemplars, samples] = [
            stored.raw_ms,
            stored.minutes_ms,
            stored.hours_ms,
            stored.exemplars_ms,
            stored.samples_ms,
        ]
        .map(|ms| ms.map(Duration::ms));
        TenantRetention { raw, minutes, hours, exemplars, samples }
    }
}

impl From<TenantRetention> for tributary_access::Retention {
    fn from(own: TenantRetention) -> Self {
        let [raw_ms, minutes_ms, hours_ms, exemplars_ms, samples_ms] =
            [own.raw, own.minutes, own.hours, own.exemplars, own.samples]
                .map(|kept| kept.map(Duration::as_ms));
        tributary_access::Retention { raw_ms, minutes_ms, hours_ms, exemplars_ms, samples_ms }
    }
}
