//! A rule group with its place among the rules of its tenant.

use std::sync::Arc;

use tributary_model::Tenant;
use tributary_runtime::Suspect;
use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::BUILTIN_ALERTS_FILE;
use super::document::Key;
use super::rule_file::BUILT_IN;
use crate::definition::{Rule, RuleGroup};
use crate::evaluation::Lane;

pub struct ScheduledGroup {
    pub tenant: Tenant,
    pub file: String,
    pub group: Arc<RuleGroup>,
    pub(crate) key: Key,
    /// For each rule, whether it reads span metrics, or what other rules have made of them.
    pub(crate) reads_spans: Vec<bool>,
    /// The rule groups whose results this one reads, and for which it therefore waits.
    pub(crate) inputs: Vec<Key>,
    /// The rule groups that wait for this one.
    pub(crate) readers: Vec<Key>,
    /// The positions of the rules, in lists of those that can run at once.
    pub(crate) stages: Vec<Vec<usize>>,
}

impl ScheduledGroup {
    /// Whether Tributary provides the rule group: those of SLOs, and the cluster's own alerts.
    pub(crate) fn is_built_in(&self) -> bool {
        self.file.starts_with(BUILT_IN)
    }

    pub(crate) fn lane(&self) -> Lane {
        Lane { tenant: self.tenant.clone(), is_built_in: self.is_built_in() }
    }

    /// The suspect if the evaluation of the rule group crashes the core. That of the cluster's own
    /// alerts stands for no lane, so they are never paused.
    pub(crate) fn suspect(&self) -> &'static Suspect {
        if self.file == BUILTIN_ALERTS_FILE {
            return Suspect::named(BUILTIN_ALERTS_FILE.into());
        }
        self.lane().suspect()
    }

    /// Identifies a rule among those of all rule groups.
    pub(crate) fn id_of(&self, rule: &Rule) -> u64 {
        xxh3_64_with_seed(self.key.as_bytes(), rule.id)
    }
}
