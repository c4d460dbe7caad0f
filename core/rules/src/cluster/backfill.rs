//! An order to compute the past of recording rules.

use std::collections::BTreeSet;

use super::catalogue::ScheduledGroup;
use crate::definition::Rule;
use crate::evaluation::Gap;

/// The names that a rule must have. An empty one stands for any.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RuleFilter {
    pub file: String,
    pub group: String,
    pub rule: String,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Backfill {
    pub filter: RuleFilter,
    /// Both ends are included.
    pub from_ms: i64,
    pub to_ms: i64,
    pub ordered_ms: i64,
    /// The progress, in thousandths.
    pub permille: u32,
    pub is_finished: bool,
    /// Why rules were left out.
    pub errors: Vec<String>,
    /// The rules that are done, by [`ScheduledGroup::id_of`].
    pub(crate) done: BTreeSet<u64>,
    /// The rule that is being filled in, and its next timestamp.
    pub(crate) position: Option<(u64, i64)>,
}

impl RuleFilter {
    /// The recording rules of a rule group that pass.
    pub(crate) fn rules<'a>(
        &'a self,
        scheduled: &'a ScheduledGroup,
    ) -> impl Iterator<Item = &'a Rule> {
        let passes = |wanted: &str, name: &str| wanted.is_empty() || wanted == name;
        let has_group =
            passes(&self.file, &scheduled.file) && passes(&self.group, &scheduled.group.name);
        scheduled.group.rules.iter().filter(move |rule| {
            has_group && rule.alerting.is_none() && passes(&self.rule, &rule.name)
        })
    }
}

impl Backfill {
    /// Whether this has replaced all values of a rule group's gap.
    pub(crate) fn has_filled(&self, scheduled: &ScheduledGroup, gap: &Gap) -> bool {
        let mut recording = scheduled.group.rules.iter().filter(|rule| rule.alerting.is_none());
        self.is_finished
            && self.from_ms <= gap.from_ms
            && gap.to_ms <= self.to_ms
            && recording.all(|rule| self.done.contains(&scheduled.id_of(rule)))
    }
}
