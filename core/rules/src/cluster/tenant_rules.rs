//! The parsed rules of one tenant.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, OnceLock};

use tributary_model::{Limit, Tenant};
use tributary_reader::{Selector, Views};
use tributary_runtime::{Suspect, off_runtime};
use tributary_selection::Matcher;

use super::SLO_FILE;
use super::dependencies::{self, Writers};
use super::document::{Key, Kind};
use super::lineages::Lineages;
use super::rule_file::{RuleFile, UnreadableFile};
use super::scheduled_group::ScheduledGroup;
use crate::definition::{Rule, RuleGroup};
use crate::evaluation::Lane;

pub(crate) struct TenantRules {
    tenant: Tenant,
    /// The rule files, sorted by name.
    pub(crate) files: Vec<RuleFile>,
    /// The rule groups, in the order of their files.
    pub(crate) groups: Vec<Arc<ScheduledGroup>>,
    /// The positions in `groups`, each after those of the rule groups for which it waits.
    order: Vec<usize>,
    by_key: BTreeMap<Key, usize>,
    /// For each paused file, the text with which the keys of its rule groups begin.
    paused_prefixes: BTreeSet<Key>,
    /// The lineages of the rules, which say from which selectors each rule's results come. They are
    /// computed when a late edge first makes them necessary.
    lineages: OnceLock<Arc<Lineages>>,
}

impl TenantRules {
    /// Finds out which rules read the results of which others. If that exceeds the limit
    /// `dependencies`, the files that contribute the most are left out, with an error.
    pub(crate) fn new(
        tenant: &Tenant,
        mut files: Vec<RuleFile>,
        dependencies: Limit,
        views: &Views,
    ) -> Self {
        limit_dependencies(&mut files, dependencies);
        let mut groups = Vec::new();
        for file in &files {
            groups.extend(file.groups().iter().map(|group| schedule(tenant, file, group, views)));
        }
        let order = dependencies::connect(&mut groups);
        let by_key =
            groups.iter().enumerate().map(|(index, group)| (group.key.clone(), index)).collect();
        let paused = files.iter().filter(|file| file.is_paused());
        TenantRules {
            tenant: tenant.clone(),
            paused_prefixes: paused.map(|file| key_prefix(tenant, file)).collect(),
            files,
            groups: groups.into_iter().map(Arc::new).collect(),
            order,
            by_key,
            lineages: OnceLock::new(),
        }
    }

    /// The rules of a tenant that has none.
    pub(crate) fn none(tenant: &Tenant) -> Self {
        TenantRules::new(tenant, Vec::new(), Limit::RULE_DEPENDENCIES, &Views::default())
    }

    /// Whether the tenant has the built-in rule file for SLOs, as all tenants do that can have
    /// services.
    pub(crate) fn has_objectives(&self) -> bool {
        self.files.iter().any(|file| file.name == SLO_FILE)
    }

    pub(crate) fn group(&self, key: &Key) -> Option<&Arc<ScheduledGroup>> {
        self.by_key.get(key).map(|index| &self.groups[*index])
    }

    /// Whether the key of a rule group belongs to a paused file.
    pub(crate) fn is_paused(&self, key: &Key) -> bool {
        let before = self.paused_prefixes.range(..=key.clone()).next_back();
        before.is_some_and(|prefix| key.starts_with(&**prefix))
    }

    /// The rule groups in dependency order: each comes after those whose results it waits for.
    pub(crate) fn in_order_of_inputs(&self) -> Vec<&Arc<ScheduledGroup>> {
        self.order.iter().map(|index| &self.groups[*index]).collect()
    }

    pub(crate) fn lineages(&self) -> Arc<Lineages> {
        let new = || {
            let compute = || Lineages::new(&self.tenant, &self.in_order_of_inputs());
            Arc::new(suspect_for(&self.tenant, &self.files).compute(compute))
        };
        // Waiting for another thread's result takes as long as computing it.
        let known = self.lineages.get();
        Arc::clone(known.unwrap_or_else(|| off_runtime(|| self.lineages.get_or_init(new))))
    }

    /// The span names of a service that the rules match exactly.
    pub(crate) fn span_names(&self, service: &str, views: &Views) -> BTreeSet<String> {
        let groups = self.groups.iter();
        let selectors =
            groups.flat_map(|scheduled| &scheduled.group.rules).flat_map(|rule| &rule.selectors);
        let name_matchers = selectors.flat_map(|selector| {
            let naming = Selector::new(selector, views).naming().clone();
            let allows_service =
                |matcher: &Matcher| matcher.name() != naming.service || matcher.matches(service);
            let is_allowed = selector.iter().all(allows_service);
            selector.iter().filter(move |matcher| is_allowed && matcher.name() == naming.span_name)
        });
        name_matchers
            .filter_map(Matcher::listed_values)
            .flatten()
            .filter(|name| !name.is_empty())
            .cloned()
            .collect()
    }
}

/// The suspect for work on all files of a tenant together. It is that of the built-in rules once the
/// tenant's own are paused.
pub(super) fn suspect_for(tenant: &Tenant, files: &[RuleFile]) -> &'static Suspect {
    let is_built_in = files.iter().all(|file| file.is_built_in() || file.groups().is_empty());
    Lane { tenant: tenant.clone(), is_built_in }.suspect()
}

/// Gives files an error until the others are within the limit. The pairs are only counted here,
/// which takes linear time.
fn limit_dependencies(files: &mut [RuleFile], limit: Limit) {
    let writers = Writers::new(files.iter().flat_map(RuleFile::rules));
    let mut pairs = Vec::new();
    for (index, file) in files.iter().enumerate().filter(|(_, file)| !file.is_built_in()) {
        let selectors = file.rules().flat_map(|rule| &rule.selectors);
        let count: usize = selectors.map(|selector| writers.count_candidates(selector)).sum();
        pairs.push((count, index));
    }
    pairs.sort_unstable();
    let mut total = pairs.iter().map(|(count, _)| count).sum();
    while let Err(exceeded) = limit.check(total)
        && let Some((count, index)) = pairs.pop()
    {
        files[index].parsed = Err(UnreadableFile::Dependencies(exceeded));
        total -= count;
    }
}

fn key_prefix(tenant: &Tenant, file: &RuleFile) -> Key {
    Kind::Group.key(tenant, &format!("{:?} ", file.name))
}

fn schedule(
    tenant: &Tenant,
    file: &RuleFile,
    group: &Arc<RuleGroup>,
    views: &Views,
) -> ScheduledGroup {
    let reads_spans = |rule: &Rule| {
        rule.selectors.iter().any(|selector| Selector::new(selector, views).reads_spans())
    };
    ScheduledGroup {
        tenant: tenant.clone(),
        file: file.name.clone(),
        key: format!("{}{:?}", key_prefix(tenant, file), group.name).into(),
        reads_spans: group.rules.iter().map(reads_spans).collect(),
        group: group.clone(),
        inputs: Vec::new(),
        readers: Vec::new(),
        stages: Vec::new(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::rule_file::ParsedFile;
    use crate::parse_file;

    fn rules_of(files: &[(&str, &str)]) -> TenantRules {
        let files = files.iter().map(|(name, text)| {
            let groups = parse_file(name, text).expect("valid").into_iter().map(Arc::new).collect();
            let parsed = Ok(Arc::new(ParsedFile { groups, bytes: 0 }));
            RuleFile { name: (*name).into(), parsed }
        });
        let limit = Limit::RULE_DEPENDENCIES;
        TenantRules::new(&Tenant::default(), files.collect(), limit, &Views::default())
    }

    /// A file with `count` rule groups, each of which has the one rule that `rule` returns.
    fn file_with(count: usize, rule: impl Fn(usize) -> String) -> String {
        let groups = (0..count).map(|n| format!("- {{ name: g{n}, rules: [{}] }}\n", rule(n)));
        format!("groups:\n{}", groups.collect::<String>())
    }

    #[test]
    fn groups_wait_for_what_they_read_but_not_in_a_circle() {
        let text = "groups:
- { name: alerts, rules: [{ alert: A, expr: 'r{of=\"spans\"}' }, { alert: B, expr: up }] }
- { name: spans, rules: [{ record: r, expr: llm_traces_span_metrics_calls_total or ALERTS, labels: { of: spans } }] }
- { name: nodes, rules: [{ record: r, expr: up, labels: { of: nodes } }] }";
        let rules = rules_of(&[("f", text)]);
        let ordered = rules.in_order_of_inputs().into_iter().map(|scheduled| {
            (&*scheduled.group.name, scheduled.inputs.len(), &scheduled.reads_spans[..])
        });
        assert_eq!(
            ordered.collect::<Vec<_>>(),
            [("spans", 0, &[true][..]), ("alerts", 1, &[true, false]), ("nodes", 0, &[false])]
        );
    }

    #[test]
    fn rules_run_at_once_unless_that_would_change_what_one_of_them_reads() {
        let text = r#"groups:
- name: g
  rules:
  - { record: a, expr: up }
  - { alert: ReadsA, expr: a + later }
  - { record: b, expr: up }
  - { alert: ReadsB, expr: b }
  - { record: later, expr: up }
  - { record: later, expr: other, labels: { second: writer } }
  - { alert: Asks, expr: up, annotations: { text: '{{ query "b" }}' } }
  - { record: c, expr: up }"#;
        let rules = rules_of(&[("f", text)]);
        assert_eq!(rules.groups[0].stages, [&[0, 2][..], &[1, 3, 4, 5], &[6, 7]]);
    }

    #[test]
    fn rules_that_read_their_own_past_form_a_unit() {
        let text = r#"groups:
- name: g
  rules:
  - { record: plain, expr: up }
  - { record: held, expr: plain or held }
  - { record: limit, expr: '10 - count(ALERTS{alertname="High"})' }
  - { record: between, expr: held }
  - { alert: High, expr: between > limit }"#;
        let loaded = rules_of(&[("f", text)]);
        let group = &*loaded.groups[0];
        let rules: Vec<_> = group.group.rules.iter().map(|rule| (group, rule)).collect();
        let units = dependencies::units(&rules).into_iter();
        let found: Vec<_> = units.map(|unit| (unit.rules, unit.is_cycle, unit.inputs)).collect();
        let expected = [
            (vec![0], false, vec![]),
            (vec![1], true, vec![0]),
            (vec![3], false, vec![1]),
            (vec![2, 4], true, vec![2]),
        ];
        assert_eq!(found, expected);
    }

    #[test]
    fn only_the_file_whose_rules_all_read_each_other_is_left_out() {
        let knot = file_with(600, |_| "{ record: a, expr: a }".into());
        let plain = file_with(2, |n| format!("{{ record: b{n}, expr: b0 }}"));
        let rules = rules_of(&[("knot", &knot), ("plain", &plain)]);
        assert!(rules.files[0].problem().expect("it has one").contains("rule_dependencies"));
        assert_eq!((rules.files[1].problem(), rules.groups.len()), (None, 2));
    }

    #[test]
    fn generated_rules_that_differ_by_a_label_are_far_from_the_limit() {
        let chain = file_with(2000, |n| {
            format!("{{ record: a, expr: 'a{{id=\"{}\"}}', labels: {{ id: '{n}' }} }}", n + 1)
        });
        let rules = rules_of(&[("chain", &chain)]);
        let ordered = rules.in_order_of_inputs();
        assert_eq!((ordered.len(), &*ordered[0].group.name), (2000, "g1999"));
        assert!(ordered[1..].iter().all(|scheduled| scheduled.inputs.len() == 1));
    }

    #[test]
    fn built_in_rules_wait_for_no_others() {
        let built_in = file_with(1, |_| "{ alert: A, expr: a }".into());
        let own = file_with(1, |_| "{ record: a, expr: up }".into());
        let rules = rules_of(&[(SLO_FILE, &built_in), ("own", &own)]);
        assert!(rules.groups.iter().all(|scheduled| scheduled.inputs.is_empty()));
    }
}
