//! The templates of one service, as the tenant registry has them.

use std::collections::{BTreeMap, BTreeSet};

use tributary_time::Timestamp;

use crate::tokens::tokens;

/// The bytes with which each token of a template counts towards the limits, since it takes memory
/// on every edge.
const TOKEN_BYTES: usize = 8;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ServiceTemplates {
    /// The templates by their text, which is also the name under which their spans are counted.
    pub by_text: BTreeMap<String, Template>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Template {
    pub state: TemplateState,
    /// One bit for each of the first 64 wildcards, from the lowest. If it is set, the wildcard also
    /// matches words. Otherwise it matches only ids, so `/issues/*` leaves `/issues/search` alone.
    pub word_wildcards: u64,
    /// When the template was added.
    pub added: Timestamp,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TemplateState {
    Learned,
    /// The text is a name that no template replaces, since a dashboard or a rule may need it.
    Kept,
    /// An operator has pinned the template, so it always applies.
    Pinned,
    /// An operator has rejected the template, so it never applies.
    Rejected,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TemplateChanges {
    pub put: BTreeMap<String, Template>,
    pub removed: BTreeSet<String>,
    /// True if an operator makes these changes. Only then can they replace pinned or rejected
    /// templates.
    pub is_by_operator: bool,
}

impl ServiceTemplates {
    /// The maximum number of a service's learned templates.
    pub const MAX_LEARNED: usize = 2_000;

    /// Applies the changes, and returns whether anything has changed. It is idempotent.
    pub fn apply(&mut self, changes: TemplateChanges) -> bool {
        let removed = changes.removed.into_iter().map(|text| (text, None));
        let put = changes.put.into_iter().map(|(text, template)| (text, Some(template)));
        let mut has_changed = false;
        for (text, wanted) in removed.chain(put) {
            let known = self.by_text.get(&text).copied();
            if !changes.is_by_operator && known.is_some_and(Template::is_by_operator) {
                continue;
            }
            has_changed |= known != wanted;
            match wanted {
                Some(template) => self.by_text.insert(text, template),
                None => self.by_text.remove(&text),
            };
        }
        has_changed
    }

    pub fn in_state(&self, state: TemplateState) -> impl Iterator<Item = (&String, &Template)> {
        self.by_text.iter().filter(move |(_, template)| template.state == state)
    }

    pub fn has_learned(&self) -> bool {
        self.in_state(TemplateState::Learned).next().is_some()
    }

    /// Returns the texts of the templates that were added before the time `before`, are not in use,
    /// and were not pinned or rejected by an operator.
    pub fn unused(&self, before: Timestamp, is_in_use: impl Fn(&str) -> bool) -> Vec<String> {
        let is_unused = |(text, template): &(&String, &Template)| {
            !template.is_by_operator() && template.added < before && !is_in_use(text)
        };
        self.by_text.iter().filter(is_unused).map(|(text, _)| text.clone()).collect()
    }

    pub fn bytes(&self) -> usize {
        self.by_text.keys().map(|text| Template::bytes(text)).sum()
    }
}

impl Template {
    /// The size in bytes with which a template of this text counts towards the size limits of
    /// templates.
    pub fn bytes(text: &str) -> usize {
        text.len() + tokens(text).len() * TOKEN_BYTES + size_of::<Template>()
    }

    pub fn is_by_operator(self) -> bool {
        matches!(self.state, TemplateState::Pinned | TemplateState::Rejected)
    }
}

impl TemplateState {
    pub fn name(self) -> &'static str {
        match self {
            TemplateState::Learned => "learned",
            TemplateState::Kept => "kept",
            TemplateState::Pinned => "pinned",
            TemplateState::Rejected => "rejected",
        }
    }

    pub fn named(name: &str) -> Option<Self> {
        use TemplateState::{Kept, Learned, Pinned, Rejected};
        [Learned, Kept, Pinned, Rejected].into_iter().find(|state| state.name() == name)
    }
}

impl TemplateChanges {
    pub fn is_empty(&self) -> bool {
        self.put.is_empty() && self.removed.is_empty()
    }
}
