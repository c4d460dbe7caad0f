//! The definitions with which a backfill computes the past of a rule. That of an operator uses the
//! present one throughout. A healing uses those that the rule had at the time.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use tributary_time::{Millis, Timestamp};

use crate::cluster::Rules;
use crate::cluster::document::Key;
use crate::cluster::scheduled_group::ScheduledGroup;
use crate::cluster::versions::{RuleVersions, definition};
use crate::definition::{Rule, parse_file};

/// One definition of a rule. An earlier one is in a rule group of its own, which has the key of the
/// present rule group.
#[derive(Clone)]
pub(super) struct RuleVersion {
    pub(super) scheduled: Arc<ScheduledGroup>,
    /// The position of the rule in the rule group.
    pub(super) index: usize,
}

/// The definitions of a rule, each by the time from which it holds.
pub(super) struct RuleHistory(BTreeMap<Timestamp, Option<RuleVersion>>);

/// Reads the saved versions of rule groups, and decodes each only once.
pub(super) struct Histories<'a> {
    rules: &'a Rules,
    known: BTreeMap<Key, (Option<Bytes>, Arc<RuleVersions>)>,
}

impl RuleVersion {
    pub(super) fn rule(&self) -> &Rule {
        &self.scheduled.group.rules[self.index]
    }

    /// Identifies the rule among those of all rule groups.
    pub(super) fn id(&self) -> u64 {
        self.scheduled.id_of(self.rule())
    }

    /// `None` if this release cannot read the definition.
    fn parse(present: &ScheduledGroup, id: u64, definition: &str) -> Option<Self> {
        let mut group = parse_file(&present.file, definition).ok()?.pop()?;
        group.rules.first_mut()?.id = id;
        let scheduled = ScheduledGroup {
            tenant: present.tenant.clone(),
            file: present.file.clone(),
            group: Arc::new(group),
            key: present.key.clone(),
            // It may have read any data, directly or through other rules.
            reads_spans: vec![true],
            inputs: Vec::new(),
            readers: Vec::new(),
            stages: Vec::new(),
        };
        Some(RuleVersion { scheduled: Arc::new(scheduled), index: 0 })
    }
}

impl RuleHistory {
    pub(super) fn unchanged(version: RuleVersion) -> Self {
        RuleHistory([(Timestamp::MIN, Some(version))].into())
    }

    /// The definition at a time, if the rule existed, and the last time up to which that stays so.
    pub(super) fn at(&self, time: Timestamp) -> (Option<&RuleVersion>, Timestamp) {
        let version = self.0.range(..=time).next_back().and_then(|(_, version)| version.as_ref());
        let next = self.0.range(time + Millis::ONE..).next();
        (version, next.map_or(Timestamp::MAX, |(from, _)| *from - Millis::ONE))
    }

    /// How long before the first timestamp the replay of alerts has to begin. The stored series do not
    /// tell since when an alert has fired only because of `keep_firing_for`.
    pub(super) fn warm_up(&self) -> Millis {
        let alerting = self.0.values().flatten().filter_map(|own| own.rule().alerting.as_ref());
        alerting.map(|alerting| alerting.keep_firing).max().unwrap_or_default().min(Millis::DAY)
    }
}

impl<'a> Histories<'a> {
    pub(super) fn new(rules: &'a Rules) -> Self {
        Histories { rules, known: BTreeMap::new() }
    }

    /// The last definition of each rule that has left a rule group after `from`.
    pub(super) fn removed(
        &mut self,
        scheduled: &ScheduledGroup,
        from: Timestamp,
    ) -> Vec<RuleVersion> {
        let versions = self.versions(scheduled);
        let mut removed: BTreeMap<_, _> = versions.by_rule.iter().collect();
        for rule in &scheduled.group.rules {
            removed.remove(&rule.id);
        }
        let last = |&id: &u64| {
            let definition = versions.since(id, from).filter_map(|(_, known)| known).last()?;
            RuleVersion::parse(scheduled, id, definition)
        };
        removed.into_keys().filter_map(last).collect()
    }

    /// Whether a rule has had several definitions since `from`.
    pub(super) fn is_edited(&mut self, latest: &RuleVersion, from: Timestamp) -> bool {
        self.versions(&latest.scheduled).since(latest.rule().id, from).nth(1).is_some()
    }

    /// The definitions of a rule since `from`. `known` is one of them that is already parsed.
    pub(super) fn since(&mut self, known: &RuleVersion, from: Timestamp) -> RuleHistory {
        let RuleVersion { scheduled, .. } = known;
        let id = known.rule().id;
        let known_definition = definition(&scheduled.group, known.rule());
        let parse = |definition: &Arc<str>| {
            if *definition == known_definition {
                return Some(known.clone());
            }
            RuleVersion::parse(scheduled, id, definition)
        };
        let versions = self.versions(scheduled);
        let timeline = versions.since(id, from);
        RuleHistory(timeline.map(|(time, definition)| (time, definition.and_then(parse))).collect())
    }

    /// The latest versions of a rule group, which may be edited while a healing runs.
    pub(super) fn versions(&mut self, scheduled: &ScheduledGroup) -> Arc<RuleVersions> {
        let key = RuleVersions::key(&scheduled.key);
        let saved = self.rules.cluster.rule_states().states.get(&key).cloned();
        if let Some((_, versions)) = self.known.get(&key).filter(|(known, _)| *known == saved) {
            return Arc::clone(versions);
        }
        let versions = Arc::new(self.rules.versions(scheduled));
        self.known.insert(key, (saved, Arc::clone(&versions)));
        versions
    }
}
