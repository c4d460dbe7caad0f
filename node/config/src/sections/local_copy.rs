//! The section `local_copy`: the recent data that an edge keeps for itself.

use tributary_model::Duration;

use super::rules::Alertmanager;
use crate::Size;
use crate::checks::Checks;
use crate::yaml::section;

section! {
    /// An edge can keep a copy of its recent data. It then serves queries and the web UI for it,
    /// and sends alerts while it is cut off. See docs/guides/local-copy.md. Cores ignore this.
    pub struct LocalCopy {
        /// How long the copy keeps data, in whole days such as 3d. With 0s, the edge keeps none.
        pub retention: Duration = Duration::ZERO,
        /// The disk space of the copy. From three quarters of it on, it keeps fewer days. If it
        /// still grows beyond this size, it is deleted, and begins again.
        pub max_size: Size = Size::gib(10),
        /// The Alertmanagers at the site, with the fields of `rules.alertmanagers`.
        pub alertmanagers: Vec<Alertmanager> = Vec::new(),
        /// For a site without an Alertmanager: URLs that get each alert when it fires and when it
        /// is resolved, in the format of Alertmanager's webhooks. They have the same fields.
        pub webhooks: Vec<Alertmanager> = Vec::new(),
    }
}

impl LocalCopy {
    pub fn is_on(&self) -> bool {
        self.retention != Duration::ZERO
    }

    pub fn retention_days(&self) -> u64 {
        self.retention.as_ms() / Duration::days(1).as_ms()
    }

    pub(crate) fn check(&self, checks: &mut Checks) {
        if self.retention != Duration::days(self.retention_days().min(31)) {
            checks.invalid("retention", self.retention, "0s, or whole days from 1d to 31d");
        }
        checks.within("max_size", self.max_size, Size::mib(256)..=Size::gib(16 << 10));
        for (field, targets) in
            [("alertmanagers", &self.alertmanagers), ("webhooks", &self.webhooks)]
        {
            for (index, target) in targets.iter().enumerate() {
                checks.section(&format!("{field}[{index}]"), |checks| target.check(checks));
            }
            if !targets.is_empty() && !self.is_on() {
                checks.invalid("retention", self.retention, format!("at least 1d for {field}"));
            }
        }
    }
}
