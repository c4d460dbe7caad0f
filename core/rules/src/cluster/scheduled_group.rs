//! A rule group with its place in the catalogue.

use std::sync::Arc;

use tributary_model::Tenant;
use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::document::Key;
use crate::definition::{Rule, RuleGroup};

pub struct ScheduledGroup {
    pub tenant: Tenant,
    pub file: String,
    pub group: Arc<RuleGroup>,
    pub(crate) key: Key,
    /// For each rule, whether it reads span metrics, or what other rules have made of them.
    pub(crate) reads_spans: Vec<bool>,
    /// The rule groups whose results this one reads, and for which it therefore waits.
    pub(crate) inputs: Vec<Key>,
}

impl ScheduledGroup {
    /// Identifies a rule among those of all rule groups.
    pub(crate) fn id_of(&self, rule: &Rule) -> u64 {
        xxh3_64_with_seed(self.key.as_bytes(), rule.id)
    }
}
