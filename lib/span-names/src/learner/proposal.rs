//! From the clusters of a sample to the changes of a service's templates.

use std::collections::{BTreeMap, BTreeSet};

use tributary_time::Timestamp;

use super::clusters::Cluster;
use crate::matcher::TemplateMatcher;
use crate::templates::{ServiceTemplates, Template, TemplateChanges, TemplateState};
use crate::tokens::{TokenKind, WILDCARD, tokens};

/// The templates that a sample of a service's span names suggests. The names on which dashboards
/// and rules depend are not considered yet.
#[derive(Debug, Default)]
pub struct Proposal {
    /// The templates that are new, or that match more than before: the `word_wildcards` of each, by
    /// its text.
    new: BTreeMap<String, u64>,
    /// The learned templates that have turned out to be special cases of new ones.
    superseded: BTreeSet<String>,
}

/// The names on which dashboards and rules may depend. Some of them may be templates.
#[derive(Debug, Default)]
pub struct NamesInUse {
    /// The span names that a recording or alerting rule matches exactly.
    pub in_rules: BTreeSet<String>,
    /// The names that were already frequent some time ago.
    pub established: BTreeSet<String>,
    /// True if the learned templates are only proposed and do not apply yet, so that the spans
    /// which they match still keep their own names.
    pub is_only_proposed: bool,
}

impl Proposal {
    pub(super) fn new(mut clusters: BTreeMap<String, Cluster>, known: &ServiceTemplates) -> Self {
        clusters.retain(|text, cluster| match known.by_text.get(text).map(|known| known.state) {
            None | Some(TemplateState::Learned) => true,
            // A rule can name a template before it is learned.
            Some(TemplateState::Kept) => cluster.has_parameter,
            Some(TemplateState::Pinned | TemplateState::Rejected) => false,
        });
        let mut matcher = TemplateMatcher::new(known, true);
        // In a quiet hour, a parameter has so few values that they look like literals.
        let may_divide = |general: &str, special: &Cluster| {
            known.by_text[general].state == TemplateState::Learned && special.is_outlier
        };
        clusters.retain(|text, cluster| {
            matcher.find(text).is_none_or(|general| general == text || may_divide(general, cluster))
        });
        for (text, cluster) in clusters.iter().filter(|(_, cluster)| cluster.has_parameter) {
            matcher.add(text, cluster.word_wildcards);
        }
        // A single name needs a template only as an exception to another one.
        clusters.retain(|text, cluster| cluster.has_parameter || matcher.find(text).is_some());
        clusters.retain(|text, _| {
            matcher.find_where(text, |general| is_frequent_value(text, general)).is_none()
        });

        let mut new = BTreeMap::new();
        for (text, cluster) in &clusters {
            let known = known.by_text.get(text).filter(|known| known.state != TemplateState::Kept);
            let before = known.map(|known| known.word_wildcards);
            let after = cluster.word_wildcards | before.unwrap_or(0);
            if Some(after) != before {
                new.insert(text.clone(), after);
            }
        }
        let new_matcher = matcher_of(&new);
        let learned = known.in_state(TemplateState::Learned).map(|(text, _)| text);
        let superseded = learned
            .filter(|text| !clusters.contains_key(*text) && new_matcher.find(text).is_some());
        Proposal { superseded: superseded.cloned().collect(), new }
    }

    pub fn is_empty(&self) -> bool {
        self.new.is_empty()
    }

    /// Turns the proposal into changes of the service's templates that add at most `free_bytes`.
    /// The span names in use are protected first, by marking them as kept. If those do not fit, no
    /// template is added.
    pub fn into_changes(
        mut self,
        known: &ServiceTemplates,
        in_use: &NamesInUse,
        mut free_bytes: usize,
        now: Timestamp,
    ) -> TemplateChanges {
        let known_matcher = TemplateMatcher::new(known, !in_use.is_only_proposed);
        // A template that a rule names keeps its spans, and a name in use is kept in any case.
        self.new.retain(|text, _| {
            let is_in_use = in_use.has(text);
            match known_matcher.find(text) {
                Some(general) if general != text => !in_use.in_rules.contains(general),
                _ => text.contains(WILDCARD) || !is_in_use,
            }
        });
        let new_matcher = matcher_of(&self.new);
        // With the first template, `http.route` begins to rename spans too.
        let is_first = if known.has_learned() { in_use.is_only_proposed } else { !self.is_empty() };
        let is_at_risk = |name: &&String| {
            known_matcher.find(name).is_none() && (is_first || new_matcher.find(name).is_some())
        };
        let kept = in_use.in_rules.iter().chain(in_use.established.iter().filter(is_at_risk));
        let kept = kept
            .filter(|name| !known.by_text.contains_key(*name) && !self.new.contains_key(*name))
            .map(|name| (name, TemplateState::Kept, 0));

        let mut special_cases = BTreeMap::<&str, Vec<&String>>::new();
        for text in self.superseded.iter().filter(|text| !in_use.has(text)) {
            if let Some(general) = new_matcher.find(text) {
                special_cases.entry(general).or_default().push(text);
            }
        }
        // At a limit, the most general templates matter most.
        let mut learned: Vec<_> = self.new.iter().collect();
        learned.sort_by_key(|(text, _)| std::cmp::Reverse(text.matches(WILDCARD).count()));
        let learned = learned.into_iter().map(|(text, bits)| (text, TemplateState::Learned, *bits));

        let mut count = known.in_state(TemplateState::Learned).count();
        let mut changes = TemplateChanges::default();
        for (text, state, word_wildcards) in kept.chain(learned) {
            let replaced = special_cases.remove(text.as_str()).unwrap_or_default();
            let freed_bytes: usize = replaced.iter().map(|text| Template::bytes(text)).sum();
            let new_count = count + usize::from(state == TemplateState::Learned) - replaced.len();
            match (free_bytes + freed_bytes).checked_sub(Template::bytes(text)) {
                Some(left) if new_count <= ServiceTemplates::MAX_LEARNED => free_bytes = left,
                _ if state == TemplateState::Kept => break,
                _ => continue,
            }
            count = new_count;
            let added = known.by_text.get(text).map_or(now, |known| known.added);
            changes.put.insert(text.clone(), Template { state, word_wildcards, added });
            changes.removed.extend(replaced.into_iter().cloned());
        }
        changes
    }
}

impl NamesInUse {
    fn has(&self, name: &str) -> bool {
        self.in_rules.contains(name) || self.established.contains(name)
    }
}

fn matcher_of(templates: &BTreeMap<String, u64>) -> TemplateMatcher {
    let mut matcher = TemplateMatcher::default();
    for (text, word_wildcards) in templates {
        matcher.add(text, *word_wildcards);
    }
    matcher
}

/// Whether the template `special` is only `general` with a frequent value in place of a parameter,
/// and so is not needed. That is so if the value is an id, or if both have the same word after it,
/// as `/users/alice/orders` and `/users/*/orders` do.
fn is_frequent_value(special: &str, general: &str) -> bool {
    let pairs = tokens(special).into_iter().zip(tokens(general));
    pairs.skip_while(|(special, general)| special == general).any(|(special, general)| {
        special.kind == if special == general { TokenKind::Word } else { TokenKind::Id }
    })
}
