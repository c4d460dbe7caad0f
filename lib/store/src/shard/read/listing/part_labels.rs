//! Which field of an index part holds which label.

use std::borrow::Cow;
use std::collections::BTreeSet;

use tributary_model::{Field, JOB, Naming, SERVICE_NAMESPACE};

use super::request::ListedData;
use crate::index::{Directory, IndexField};

/// The labels of the groups or series in an index part.
pub(super) struct PartLabels<'a> {
    pub(super) fields: Vec<(Cow<'a, str>, &'a IndexField)>,
    /// The label names to which several fields of span metrics map, without the prefix `exported_`
    /// that resolves such a conflict.
    conflicts: BTreeSet<String>,
    /// Whether some groups have a namespace in their `job` label, so that it differs from their
    /// service name.
    has_namespaced_jobs: bool,
}

impl<'a> PartLabels<'a> {
    pub(super) fn new(directory: &'a Directory, data: ListedData<'_>) -> Self {
        let mut fields: Vec<_> = directory
            .fields()
            .iter()
            .filter_map(|field| Some((data.label_for_field(&field.name)?, field)))
            .collect();
        let mut has_namespaced_jobs = false;
        if data.derives(JOB) {
            has_namespaced_jobs = fields.iter().any(|(label, _)| label == SERVICE_NAMESPACE);
            let service =
                directory.fields().iter().find(|field| field.name == Field::Service.name());
            fields.extend(service.map(|service| (JOB.into(), service)));
        }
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
        PartLabels { fields, conflicts, has_namespaced_jobs }
    }

    /// The field that holds a label, which must not be ambiguous. `None` if no field holds the
    /// label.
    pub(super) fn field(&self, label: &str) -> Option<&'a IndexField> {
        self.fields.iter().find(|(other, _)| other == label).map(|(_, field)| *field)
    }

    /// Whether the field that holds a label, if any, depends on the other labels of a group.
    pub(super) fn is_ambiguous(&self, label: &str) -> bool {
        self.conflicts.contains(Naming::unexported_label(label))
            || (self.has_namespaced_jobs && label == JOB)
    }

    pub(super) fn has_ambiguous(&self) -> bool {
        !self.conflicts.is_empty()
    }
}
