//! What each core tells the others about its evaluation of rules.

use super::document::Key;

/// The report that a core saves every few seconds while it can evaluate rules.
pub(crate) use super::encoding::proto::CoreReport;

/// The prefix of the keys of the reports.
pub(crate) const REPORTS: &str = "core/";

pub(crate) fn report_key(core: u64) -> Key {
    format!("{REPORTS}{core}").into()
}
