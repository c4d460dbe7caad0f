//! All rule groups of a cluster, and which of them read the results of which others.
//!
//! A rule group waits for those whose results it reads. Otherwise its result would depend on which
//! of them is faster, above all while they catch up. If rule groups read each other in a circle,
//! one of them does not wait.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use tributary_model::{METRIC_NAME, MetricNames, Tenant};
use tributary_reader::{Selector, Views};
use tributary_runtime::off_runtime;
use tributary_selection::{MatchOp, Matcher};

use super::SLO_FILE;
use super::document::{Key, Kind};
use super::lineages::Lineages;
use super::scheduled_group::ScheduledGroup;
use crate::definition::{Rule, RuleGroup};

/// The prefix of the names of the rule files that Tributary provides itself.
pub const BUILT_IN: &str = "built-in/";

/// A rule file of a tenant.
pub(crate) struct CatalogueFile {
    pub(crate) tenant: Tenant,
    pub(crate) name: String,
    pub(crate) text: Arc<str>,
    pub(crate) groups: Vec<Arc<RuleGroup>>,
    /// A sentence that says why the file cannot be read, if so. The file then has no groups.
    pub(crate) error: Option<String>,
}

/// The rules of all tenants. A new catalogue shares the rules of unchanged tenants with the
/// previous one.
#[derive(Default)]
pub(crate) struct Catalogue {
    pub(crate) by_tenant: BTreeMap<Tenant, Arc<TenantRules>>,
}

/// The rules of one tenant.
pub(crate) struct TenantRules {
    pub(crate) sources: Sources,
    /// The rule files, sorted by name.
    pub(crate) files: Vec<Arc<CatalogueFile>>,
    /// The rule groups, in the order of their files.
    groups: Vec<Arc<ScheduledGroup>>,
    by_key: BTreeMap<Key, usize>,
    /// The lineages of the rules, which say from which selectors each rule's results come. They are
    /// computed when a late edge first makes them necessary.
    lineages: OnceLock<Arc<Lineages>>,
}

/// The parts of the cluster metadata from which a tenant's rules are made.
#[derive(Default, PartialEq, Eq)]
pub(crate) struct Sources {
    /// The stored files by name.
    pub(crate) files: BTreeMap<String, Bytes>,
    /// The tenant's own names for span metrics, if it has any. They decide which rules read span
    /// metrics.
    pub(crate) names: Option<MetricNames>,
}

/// The position of a rule among the rule groups of a tenant.
#[derive(Clone, Copy)]
struct RuleIndex {
    group: usize,
    rule: usize,
}

impl TenantRules {
    pub(crate) fn new(sources: Sources, files: Vec<Arc<CatalogueFile>>, views: &Views) -> Self {
        let mut groups: Vec<_> = files
            .iter()
            .flat_map(|file| file.groups.iter().map(|group| schedule(file, group, views)))
            .collect();
        let reads = reads(&groups);
        while let Some((reader, _)) = reads.iter().find(|(reader, writer)| {
            groups[writer.group].reads_spans[writer.rule]
                && !groups[reader.group].reads_spans[reader.rule]
        }) {
            groups[reader.group].reads_spans[reader.rule] = true;
        }
        let mut inputs = vec![Vec::new(); groups.len()];
        let group_reads: BTreeSet<_> =
            reads.iter().map(|(reader, writer)| (reader.group, writer.group)).collect();
        for (reader, writer) in group_reads {
            if !waits_for(&inputs, writer, reader) {
                inputs[reader].push(writer);
                let key = groups[writer].key.clone();
                groups[reader].inputs.push(key);
            }
        }
        let by_key =
            groups.iter().enumerate().map(|(index, group)| (group.key.clone(), index)).collect();
        let groups = groups.into_iter().map(Arc::new).collect();
        TenantRules { sources, files, groups, by_key, lineages: OnceLock::new() }
    }

    /// Whether the tenant has the built-in rule file for SLOs, as all tenants do that can have
    /// services.
    fn has_objectives(&self) -> bool {
        self.files.iter().any(|file| file.name == SLO_FILE)
    }
}

impl Catalogue {
    /// The rule files, sorted by tenant and name.
    pub(crate) fn files(&self) -> impl Iterator<Item = &Arc<CatalogueFile>> {
        self.by_tenant.values().flat_map(|rules| &rules.files)
    }

    pub(crate) fn files_of(&self, tenant: &Tenant) -> &[Arc<CatalogueFile>] {
        self.by_tenant.get(tenant).map_or(&[], |rules| &rules.files)
    }

    /// The rule groups, in the order of their files.
    pub(crate) fn groups(&self) -> impl Iterator<Item = &Arc<ScheduledGroup>> {
        self.by_tenant.values().flat_map(|rules| &rules.groups)
    }

    pub(crate) fn groups_of(&self, tenant: &Tenant) -> &[Arc<ScheduledGroup>] {
        self.by_tenant.get(tenant).map_or(&[], |rules| &rules.groups)
    }

    pub(crate) fn lineages(&self, tenant: &Tenant) -> Arc<Lineages> {
        let new =
            || Arc::new(off_runtime(|| Lineages::new(tenant, &self.in_order_of_inputs(tenant))));
        // A query can name any tenant.
        self.by_tenant.get(tenant).map_or_else(new, |rules| rules.lineages.get_or_init(new).clone())
    }

    /// Looks up the current version of a rule group from an earlier catalogue. `None` if it was
    /// deleted.
    pub(crate) fn get(&self, known: &ScheduledGroup) -> Option<&Arc<ScheduledGroup>> {
        let rules = self.by_tenant.get(&known.tenant)?;
        rules.by_key.get(&known.key).map(|index| &rules.groups[*index])
    }

    /// The tenants that can have services.
    pub(crate) fn tenants(&self) -> impl Iterator<Item = &Tenant> {
        self.by_tenant.iter().filter(|(_, rules)| rules.has_objectives()).map(|(tenant, _)| tenant)
    }

    pub(crate) fn has_tenant(&self, tenant: &Tenant) -> bool {
        self.by_tenant.get(tenant).is_some_and(|rules| rules.has_objectives())
    }

    pub(crate) fn span_names(
        &self,
        tenant: &Tenant,
        service: &str,
        views: &Views,
    ) -> BTreeSet<String> {
        let groups = self.groups_of(tenant).iter();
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

    /// The rule groups of a tenant in dependency order: each comes after those whose results it
    /// waits for.
    pub(crate) fn in_order_of_inputs(&self, tenant: &Tenant) -> Vec<&Arc<ScheduledGroup>> {
        let mut left: Vec<_> = self.groups_of(tenant).iter().collect();
        let mut ordered = Vec::new();
        let mut keys = BTreeSet::new();
        while !left.is_empty() {
            let is_next = |group: &mut &Arc<ScheduledGroup>| {
                group.inputs.iter().all(|input| keys.contains(input))
                    && keys.insert(group.key.clone())
            };
            ordered.extend(left.extract_if(.., is_next));
        }
        ordered
    }
}

fn schedule(file: &CatalogueFile, group: &Arc<RuleGroup>, views: &Views) -> ScheduledGroup {
    let reads_spans = |rule: &Rule| {
        rule.selectors.iter().any(|selector| Selector::new(selector, views).reads_spans())
    };
    ScheduledGroup {
        tenant: file.tenant.clone(),
        file: file.name.clone(),
        key: Kind::Group.key(&file.tenant, &format!("{:?} {:?}", file.name, group.name)),
        reads_spans: group.rules.iter().map(reads_spans).collect(),
        group: group.clone(),
        inputs: Vec::new(),
    }
}

/// Lists the pairs of a reading rule and a rule whose results it may read, in this order.
fn reads(groups: &[ScheduledGroup]) -> Vec<(RuleIndex, RuleIndex)> {
    let rules = || {
        groups.iter().enumerate().flat_map(|(group, scheduled)| {
            let rules = scheduled.group.rules.iter().enumerate();
            rules.map(move |(index, rule)| (RuleIndex { group, rule: index }, rule))
        })
    };
    let mut writers = BTreeMap::<&str, Vec<(RuleIndex, &Rule)>>::new();
    for (index, rule) in rules() {
        for metric in rule.metrics() {
            writers.entry(metric).or_default().push((index, rule));
        }
    }
    let mut reads = Vec::new();
    for (reader, rule) in rules() {
        for selector in &rule.selectors {
            let is_name = |matcher: &&Matcher| {
                matcher.name() == METRIC_NAME && matcher.op() == MatchOp::Equal
            };
            let candidates: Vec<_> = match selector.iter().find(is_name) {
                Some(name) => writers.get(name.value()).into_iter().flatten().collect(),
                None => writers.values().flatten().collect(),
            };
            let matching = candidates.into_iter().filter(|(_, writer)| writer.may_match(selector));
            reads.extend(matching.map(|(writer, _)| (reader, *writer)));
        }
    }
    reads
}

/// Whether `group` is `other`, or waits for it directly or indirectly. `inputs` has the rule groups
/// for which each one waits.
fn waits_for(inputs: &[Vec<usize>], group: usize, other: usize) -> bool {
    let mut open = vec![group];
    let mut seen = BTreeSet::new();
    while let Some(next) = open.pop() {
        if seen.insert(next) {
            open.extend(&inputs[next]);
        }
    }
    seen.contains(&other)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::parse_file;

    #[test]
    fn groups_wait_for_what_they_read_but_not_in_a_circle() {
        let text = "groups:
- { name: alerts, rules: [{ alert: A, expr: 'r{of=\"spans\"}' }, { alert: B, expr: up }] }
- { name: spans, rules: [{ record: r, expr: llm_traces_span_metrics_calls_total or ALERTS, labels: { of: spans } }] }
- { name: nodes, rules: [{ record: r, expr: up, labels: { of: nodes } }] }";
        let groups = parse_file("f", text).expect("valid").into_iter().map(Arc::new).collect();
        let file = CatalogueFile {
            error: None,
            tenant: Tenant::default(),
            name: "f".into(),
            text: text.into(),
            groups,
        };
        let rules = TenantRules::new(Sources::default(), vec![Arc::new(file)], &Views::default());
        let catalogue = Catalogue { by_tenant: [(Tenant::default(), Arc::new(rules))].into() };
        let ordered = catalogue.in_order_of_inputs(&Tenant::default()).into_iter();
        assert_eq!(
            ordered
                .map(|scheduled| (
                    &*scheduled.group.name,
                    scheduled.inputs.len(),
                    &scheduled.reads_spans[..]
                ))
                .collect::<Vec<_>>(),
            [("spans", 0, &[true][..]), ("nodes", 0, &[false]), ("alerts", 1, &[true, false])]
        );
    }
}
