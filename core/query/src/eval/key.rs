//! The labels by which series are grouped or matched.

use std::collections::HashMap;

use tributary_model::{Labels, METRIC_NAME};

use crate::plan::Matching;
use crate::source::Grouping;

/// The labels by which a series is grouped or matched, as names and values sorted by name.
pub(crate) type Key<'a> = Vec<(&'a str, &'a str)>;

/// Which labels of a series make up the key by which it is grouped or matched.
#[derive(Clone, Copy, Debug)]
pub(crate) enum KeyOf<'n> {
    /// The key has only the listed labels, whose names are sorted.
    Only(&'n [String]),
    /// The key has all labels except the metric name and the listed ones, whose names are sorted.
    AllBut(&'n [String]),
}

impl KeyOf<'_> {
    pub(crate) fn key<'a>(&self, labels: &'a Labels) -> Key<'a> {
        labels.iter().filter(|(name, _)| self.keeps(name)).collect()
    }
}

impl KeyOf<'_> {
    /// Whether the label is part of the key.
    pub(crate) fn keeps(&self, label: &str) -> bool {
        match self {
            KeyOf::Only(names) => listed(names, label),
            KeyOf::AllBut(names) => label != METRIC_NAME && !listed(names, label),
        }
    }
}

impl<'n> From<&'n Grouping> for KeyOf<'n> {
    fn from(grouping: &'n Grouping) -> Self {
        match grouping {
            Grouping::By(names) => KeyOf::Only(names),
            Grouping::Without(names) => KeyOf::AllBut(names),
        }
    }
}

impl<'n> From<&'n Matching> for KeyOf<'n> {
    fn from(matching: &'n Matching) -> Self {
        match matching {
            Matching::On(names) => KeyOf::Only(names),
            Matching::Ignoring(names) => KeyOf::AllBut(names),
        }
    }
}

/// The labels of each group with its rows, in the order of their first rows.
pub(crate) fn rows_by_group(rows: &[Labels], grouping: &Grouping) -> Vec<(Labels, Vec<usize>)> {
    let rule = KeyOf::from(grouping);
    let mut known = HashMap::new();
    let mut groups: Vec<(Labels, Vec<usize>)> = Vec::new();
    for (row, labels) in rows.iter().enumerate() {
        let group = *known.entry(rule.key(labels)).or_insert_with_key(|key| {
            groups.push((Labels::from_pairs(key.iter().copied()), Vec::new()));
            groups.len() - 1
        });
        groups[group].1.push(row);
    }
    groups
}

fn listed(names: &[String], name: &str) -> bool {
    names.binary_search_by(|n| n.as_str().cmp(name)).is_ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_hold_the_labels_that_the_rule_names() {
        let labels = Labels::from_pairs([("__name__", "up"), ("a", "1"), ("b", "2")]);
        let names = |list: &[&str]| list.iter().map(ToString::to_string).collect::<Vec<_>>();
        let a_and_z = names(&["a", "z"]);
        let only_name = names(&["__name__"]);
        assert_eq!(KeyOf::Only(&a_and_z).key(&labels), [("a", "1")]);
        assert_eq!(KeyOf::Only(&only_name).key(&labels), [("__name__", "up")]);
        assert_eq!(KeyOf::AllBut(&a_and_z).key(&labels), [("b", "2")]);
    }
}
