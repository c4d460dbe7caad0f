//! Which field of an index part holds which label.

use std::borrow::Cow;
use std::collections::BTreeSet;

use tributary_model::Naming;

use super::request::ListedData;
use crate::index::{Directory, IndexField};

/// The labels of the groups or series in an index part.
pub(super) struct PartLabels<'a> {
    pub(super) fields: Vec<(Cow<'a, str>, &'a IndexField)>,
    /// The labels, without `exported_`, that several fields of span metrics compete for.
    conflicts: BTreeSet<String>,
}

impl<'a> PartLabels<'a> {
    pub(super) fn of(directory: &'a Directory, data: ListedData<'_>) -> Self {
        let labelled = |field: &'a IndexField| Some((data.label_of(&field.name)?, field));
        let fields = Vec::from_iter(directory.fields().iter().filter_map(labelled));
        let mut conflicts = BTreeSet::new();
        if matches!(data, ListedData::SpanMetrics { .. }) {
            let mut taken = BTreeSet::new();
            for (label, _) in &fields {
                let label = Naming::unexported_label(label);
                if !taken.insert(label) {
                    conflicts.insert(label.to_owned());
                }
            }
        }
        PartLabels { fields, conflicts }
    }

    /// The field that holds a label which is not ambiguous. `None` if nothing has the label.
    pub(super) fn field(&self, label: &str) -> Option<&'a IndexField> {
        self.fields.iter().find(|(other, _)| other == label).map(|(_, field)| *field)
    }

    /// Whether it depends on a group's other labels which field this label holds.
    pub(super) fn is_ambiguous(&self, label: &str) -> bool {
        self.conflicts.contains(Naming::unexported_label(label))
    }

    pub(super) fn has_ambiguous(&self) -> bool {
        !self.conflicts.is_empty()
    }
}
