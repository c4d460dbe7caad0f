//! The sections `store.retention` and `store.tenants`: how long data is retained, by resolution.

use std::collections::BTreeMap;

use serde::Deserialize;
use tributary_spanmetrics::Tenant;

use super::Duration;
use super::checks::Checks;
use super::yaml::{ToYaml, YamlWriter, quoted, section};

section! {
    /// How long data is retained, by resolution.
    pub struct Retention {
        /// Windows at full resolution, and stored samples. Counters keep their values when windows expire.
        pub raw: Duration = Duration::days(366),
        /// Older windows, added up by the minute. 0s: no longer than `raw`.
        pub minutes: Duration = Duration::ZERO,
        /// Still older windows, added up by the hour. 0s: no longer than `minutes`.
        pub hours: Duration = Duration::ZERO,
        /// Exemplars: the slowest span of each group and minute, which leads to its trace.
        pub exemplars: Duration = Duration::days(14),
    }
}

/// The retention of one tenant, where it differs from that of all.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct TenantRetention {
    pub raw: Option<Duration>,
    pub minutes: Option<Duration>,
    pub hours: Option<Duration>,
    pub exemplars: Option<Duration>,
}

/// Data expires by whole days.
const LEAST: Duration = Duration::days(1);
const MOST: Duration = Duration::days(36_600);

impl Retention {
    /// How long data is kept at any resolution.
    pub fn longest(&self) -> Duration {
        self.raw.max(self.minutes).max(self.hours)
    }

    pub fn with(&self, own: &TenantRetention) -> Retention {
        Retention {
            raw: own.raw.unwrap_or(self.raw),
            minutes: own.minutes.unwrap_or(self.minutes),
            hours: own.hours.unwrap_or(self.hours),
            exemplars: own.exemplars.unwrap_or(self.exemplars),
        }
    }

    /// `at` is the path of this section in the configuration file.
    pub(super) fn check(&self, at: &str, checks: &mut Checks) {
        checks.within(&format!("{at}.raw"), self.raw, LEAST..=MOST);
        checks.within(&format!("{at}.exemplars"), self.exemplars, LEAST..=MOST);
        let mut finer = ("raw", self.raw);
        for (name, kept) in [("minutes", self.minutes), ("hours", self.hours)] {
            if kept == Duration::ZERO {
                continue;
            }
            let (of, least) = finer;
            if !(least..=MOST).contains(&kept) {
                let wanted = format!("0s, or from {least}, as {of} has it, to {MOST}");
                checks.invalid(&format!("{at}.{name}"), kept, wanted);
            }
            finer = (name, kept.max(least));
        }
    }
}

pub(super) fn check_tenants(
    keep: &Retention,
    tenants: &BTreeMap<String, TenantRetention>,
    checks: &mut Checks,
) {
    for (name, own) in tenants {
        let at = format!("tenants.{name}");
        if Tenant::new(name).is_err() {
            let most = Tenant::MAX_BYTES;
            let wanted = format!("a tenant's name: 1 to {most} of a-z, 0-9, - and _");
            checks.invalid(&at, quoted(name), wanted);
        }
        keep.with(own).check(&at, checks);
    }
}

impl ToYaml for BTreeMap<String, TenantRetention> {
    fn write_yaml(&self, yaml: &mut YamlWriter) {
        let tenant = |(name, own): (&String, &TenantRetention)| {
            let fields = [
                ("raw", own.raw),
                ("minutes", own.minutes),
                ("hours", own.hours),
                ("exemplars", own.exemplars),
            ];
            let given = fields.iter().filter_map(|(field, kept)| Some((field, (*kept)?)));
            let given: Vec<_> = given.map(|(field, kept)| format!("{field}: {kept}")).collect();
            format!("{}: {{{}}}", quoted(name), given.join(", "))
        };
        let all: Vec<_> = self.iter().map(tenant).collect();
        yaml.value(format_args!("{{{}}}", all.join(", ")));
    }
}
