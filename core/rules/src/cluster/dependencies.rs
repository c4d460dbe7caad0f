//! Finds out which rule groups of a tenant read the results of which others.
//!
//! A rule group waits for those whose results it reads. Otherwise its result would depend on which
//! of them is faster, above all while they catch up. If rule groups read each other in a circle,
//! one of them does not wait. A built-in rule group waits only for other built-in ones, so that a
//! tenant's own rules cannot delay its SLOs.
//!
//! The work is linear in the number of pairs of a selector and a candidate from [`Writers`].

use std::collections::{BTreeMap, BTreeSet};

use tributary_model::METRIC_NAME;
use tributary_selection::{MatchOp, Matcher};

use super::scheduled_group::ScheduledGroup;
use crate::definition::{ALERT_NAME, Rule};

/// An index of rules by the series that they write. It knows each rule by its position.
pub(super) struct Writers<'a> {
    all: Vec<usize>,
    by_metric: BTreeMap<&'a str, Vec<usize>>,
    /// For a metric and a label, the rules that give this label a fixed value.
    by_label: BTreeMap<(&'a str, &'a str), LabelWriters<'a>>,
}

#[derive(Default)]
struct LabelWriters<'a> {
    count: usize,
    by_value: BTreeMap<&'a str, Vec<usize>>,
}

impl<'a> Writers<'a> {
    pub(super) fn new(rules: impl Iterator<Item = &'a Rule>) -> Self {
        let mut writers =
            Writers { all: Vec::new(), by_metric: BTreeMap::new(), by_label: BTreeMap::new() };
        for (index, rule) in rules.enumerate() {
            writers.all.push(index);
            let labels: Vec<_> = match rule.alerting {
                Some(_) => vec![(ALERT_NAME, &*rule.name)],
                None => rule.fixed_labels().collect(),
            };
            for metric in rule.metrics() {
                writers.by_metric.entry(metric).or_default().push(index);
                for (name, value) in &labels {
                    let known = writers.by_label.entry((metric, name)).or_default();
                    known.count += 1;
                    known.by_value.entry(value).or_default().push(index);
                }
            }
        }
        writers
    }

    pub(super) fn count_candidates(&self, selector: &'a [Matcher]) -> usize {
        self.candidates(selector).len()
    }

    /// Some rules, which include all whose series the selector may match.
    fn candidates(&self, selector: &'a [Matcher]) -> &[usize] {
        let equal = selector.iter().filter(|matcher| matcher.op() == MatchOp::Equal);
        let Some(metric) = equal.clone().find(|matcher| matcher.name() == METRIC_NAME) else {
            return &self.all;
        };
        let Some(metric_writers) = self.by_metric.get(metric.value()) else { return &[] };
        let narrowed = equal.filter_map(|matcher| {
            let known = self.by_label.get(&(metric.value(), matcher.name()))?;
            // A rule that does not set the label may write any value of it.
            let with_value = known.by_value.get(matcher.value()).map_or(&[][..], Vec::as_slice);
            (known.count == metric_writers.len()).then_some(with_value)
        });
        narrowed.min_by_key(|rules| rules.len()).unwrap_or(metric_writers)
    }
}

/// Sets the inputs, the readers and the stages of each rule group, and marks the rules that read span
/// metrics through other rules. Returns the positions of the rule groups, each after its inputs.
pub(super) fn connect(groups: &mut [ScheduledGroup]) -> Vec<usize> {
    let mut places = Vec::new();
    for (group, scheduled) in groups.iter().enumerate() {
        places.extend((0..scheduled.group.rules.len()).map(|rule| RulePlace { group, rule }));
    }
    let rule_at = |place: &RulePlace| {
        let scheduled = &groups[place.group];
        (scheduled, &scheduled.group.rules[place.rule])
    };
    let rules: Vec<_> = places.iter().map(rule_at).collect();
    let readers = readers(&rules, |rule| rule.selectors.iter().map(Vec::as_slice));

    let mut first = 0;
    for scheduled in groups.iter_mut() {
        let rules = &scheduled.group.rules;
        let own = first..first + rules.len();
        let own_readers = |writer: usize| {
            let readers = readers[own.start + writer].iter().filter(|reader| own.contains(reader));
            readers.map(|reader| reader - own.start).collect()
        };
        scheduled.stages = stages(rules, own_readers);
        first = own.end;
    }

    let reads_spans = |index: &usize| groups[places[*index].group].reads_spans[places[*index].rule];
    let mut open: Vec<_> = (0..places.len()).filter(reads_spans).collect();
    while let Some(writer) = open.pop() {
        for reader in &readers[writer] {
            let RulePlace { group, rule } = places[*reader];
            if !std::mem::replace(&mut groups[group].reads_spans[rule], true) {
                open.push(*reader);
            }
        }
    }

    let mut read = vec![BTreeSet::new(); groups.len()];
    for (writer, readers) in places.iter().zip(&readers) {
        for reader in readers {
            read[places[*reader].group].insert(writer.group);
        }
    }
    let order = depth_first(&read);
    let mut is_earlier = vec![false; groups.len()];
    for &reader in &order {
        for &writer in read[reader].iter().filter(|writer| is_earlier[**writer]) {
            let input = groups[writer].key.clone();
            groups[reader].inputs.push(input);
            let reader = groups[reader].key.clone();
            groups[writer].readers.push(reader);
        }
        is_earlier[reader] = true;
    }
    order
}

/// The position of a rule among the rule groups of a tenant.
#[derive(Clone, Copy)]
struct RulePlace {
    group: usize,
    rule: usize,
}

/// For each rule, the positions of those that may read its results with one of their `selectors`.
fn readers<'a, S: Iterator<Item = &'a [Matcher]>>(
    rules: &[(&'a ScheduledGroup, &'a Rule)],
    selectors: impl Fn(&'a Rule) -> S,
) -> Vec<Vec<usize>> {
    let writers = Writers::new(rules.iter().map(|(_, rule)| *rule));
    let mut readers = vec![Vec::new(); rules.len()];
    for (reader, (scheduled, rule)) in rules.iter().enumerate() {
        for selector in selectors(rule) {
            for &writer in writers.candidates(selector) {
                let (other, written) = rules[writer];
                if (other.is_built_in() || !scheduled.is_built_in())
                    && readers[writer].last() != Some(&reader)
                    && written.may_match(selector)
                {
                    readers[writer].push(reader);
                }
            }
        }
    }
    readers
}

/// Divides the rules of a rule group into stages, so that each reads what it would if they ran one
/// after the other: the results of all earlier rules, and of no later one. `readers_of` returns the
/// positions of the rules that may read the results of a rule.
fn stages(rules: &[Rule], readers_of: impl Fn(usize) -> Vec<usize>) -> Vec<Vec<usize>> {
    let mut stages = Vec::<Vec<usize>>::new();
    let mut stage_of = vec![0; rules.len()];
    // Of two rules that write the same series, the earlier one wins.
    let mut stage_by_name = BTreeMap::<&str, usize>::new();
    let mut first_allowed = 0;
    for (index, rule) in rules.iter().enumerate() {
        if rule.may_query_in_templates() {
            first_allowed = stages.len();
        }
        let readers = readers_of(index);
        let (earlier, later) = readers.split_at(readers.partition_point(|reader| *reader <= index));
        let name_stage = stage_by_name.entry(&rule.name).or_default();
        let reader_stage = earlier.iter().map(|reader| stage_of[*reader]).max().unwrap_or(0);
        let stage = stage_of[index].max(reader_stage).max(*name_stage).max(first_allowed);
        stage_of[index] = stage;
        *name_stage = stage;
        for reader in later {
            stage_of[*reader] = stage_of[*reader].max(stage + 1);
        }
        stages.resize_with(stages.len().max(stage + 1), Vec::new);
        stages[stage].push(index);
    }
    stages
}

/// Rules whose past is computed together.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Unit {
    /// The positions of the rules, in ascending order.
    pub(crate) rules: Vec<usize>,
    /// Whether a rule reads what it or a later one of the unit has written at earlier timestamps.
    /// Otherwise the unit has only one rule.
    pub(crate) is_cycle: bool,
    /// The positions of the units whose results this one reads.
    pub(crate) inputs: Vec<usize>,
}

/// Divides rules into units, each of which comes after its inputs. The rules of a rule group must be
/// in their order.
pub(crate) fn units(rules: &[(&ScheduledGroup, &Rule)]) -> Vec<Unit> {
    let mut needs = vec![BTreeSet::new(); rules.len()];
    for (writer, readers) in readers(rules, Rule::selectors_with_name).into_iter().enumerate() {
        for reader in readers {
            needs[reader].insert(writer);
            // The reader must not see what a later rule writes at the same timestamp.
            if writer > reader && std::ptr::eq(rules[writer].0, rules[reader].0) {
                needs[writer].insert(reader);
            }
        }
    }
    let components = strong_components(&needs);
    let mut unit_of = vec![0; rules.len()];
    let mut units = Vec::new();
    for (unit, members) in components.into_iter().enumerate() {
        for &rule in &members {
            unit_of[rule] = unit;
        }
        let needed = members.iter().flat_map(|rule| &needs[*rule]);
        let mut inputs: BTreeSet<_> = needed.map(|rule| unit_of[*rule]).collect();
        let is_cycle = inputs.remove(&unit);
        units.push(Unit { rules: members, is_cycle, inputs: inputs.into_iter().collect() });
    }
    units
}

/// The strongly connected components of a graph, by Kosaraju's algorithm. Each comes after those to
/// which it has edges.
fn strong_components(edges: &[BTreeSet<usize>]) -> Vec<Vec<usize>> {
    let mut reversed = vec![Vec::new(); edges.len()];
    for (from, targets) in edges.iter().enumerate() {
        for &to in targets {
            reversed[to].push(from);
        }
    }
    let mut is_taken = vec![false; edges.len()];
    let mut components = Vec::new();
    for root in depth_first(edges).into_iter().rev() {
        let mut members = Vec::new();
        let mut open = vec![root];
        while let Some(node) = open.pop() {
            if !std::mem::replace(&mut is_taken[node], true) {
                members.push(node);
                open.extend(&reversed[node]);
            }
        }
        members.sort_unstable();
        components.extend((!members.is_empty()).then_some(members));
    }
    components.reverse();
    components
}

/// Sorts the nodes of a graph topologically: each comes after those to which it has edges, unless
/// such an edge closes a circle.
fn depth_first(edges: &[BTreeSet<usize>]) -> Vec<usize> {
    let mut order = Vec::with_capacity(edges.len());
    let mut is_seen = vec![false; edges.len()];
    for root in 0..edges.len() {
        if std::mem::replace(&mut is_seen[root], true) {
            continue;
        }
        let mut path = vec![(root, edges[root].iter())];
        while let Some((node, targets)) = path.last_mut() {
            if let Some(&next) = targets.find(|target| !is_seen[**target]) {
                is_seen[next] = true;
                path.push((next, edges[next].iter()));
            } else {
                order.push(*node);
                path.pop();
            }
        }
    }
    order
}
