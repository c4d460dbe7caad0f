//! A time in which some spans may be missing, so that fewer requests are no change.

use std::collections::BTreeSet;

use serde::Serialize;
use tributary_time::Timestamp;
use ts_rs::TS;

/// A period in which spans may be missing because an edge was lagging or silent. All times are in
/// milliseconds.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, TS)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct Gap {
    /// The region of an edge that was lagging or silent. It is empty if any spans may be missing.
    pub region: String,
    #[ts(as = "i64")]
    #[cfg_attr(feature = "schema", schemars(with = "i64"))]
    pub since: Timestamp,
    #[ts(as = "i64")]
    #[cfg_attr(feature = "schema", schemars(with = "i64"))]
    pub until: Timestamp,
    /// The services whose spans may be missing. `None` stands for all.
    #[serde(skip)]
    pub services: Option<BTreeSet<String>>,
}

impl Gap {
    pub fn overlaps(&self, start: Timestamp, end: Timestamp) -> bool {
        self.since < end && start < self.until
    }

    pub(crate) fn may_lack(&self, service: &str) -> bool {
        self.services.as_ref().is_none_or(|services| services.contains(service))
    }

    pub(crate) fn affects(&self, region: &str) -> bool {
        self.region.is_empty() || self.region == region
    }
}
