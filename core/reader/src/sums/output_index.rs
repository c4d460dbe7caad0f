//! Finds the output to which a group belongs.
//!
//! The mapping from a group's fields to labels depends only on which fields the group has. So it is
//! computed once for all groups with the same fields, and labels are built only for new outputs.

use std::collections::HashMap;

use tributary_model::codec::{DecodeError, Reader};
use tributary_model::{
    Family, Field, Group, JOB, Labels, METRIC_NAME, Metric, Naming, SERVICE_NAMESPACE,
};
use tributary_query::source::Grouping;

use crate::selector::requested_series::RequestedSeries;

/// The placeholder for the field index of the label `job`, which is derived from two fields.
const JOB_INDEX: usize = usize::MAX;

/// The index of each output, by its labels. Indexes are assigned in the order of first use.
#[derive(Debug, Default)]
pub(super) struct Outputs(HashMap<Labels, usize>);

impl Outputs {
    pub(super) fn index(&mut self, labels: Labels) -> usize {
        let next = self.0.len();
        *self.0.entry(labels).or_insert(next)
    }

    /// Returns the labels of all outputs, ordered by index.
    pub(super) fn into_labels(self) -> Vec<Labels> {
        let mut all = vec![Labels::default(); self.0.len()];
        for (labels, index) in self.0 {
            all[index] = labels;
        }
        all
    }
}

/// The fields of an encoded group that have a value. Its memory is reused for the next group.
#[derive(Default)]
pub(super) struct GroupFields<'a> {
    encoded: &'a [u8],
    pub(super) family: Family,
    values: Vec<(Field<'a>, &'a str)>,
}

impl<'a> GroupFields<'a> {
    pub(super) fn read(&mut self, encoded: &'a [u8]) -> Result<(), DecodeError> {
        self.encoded = encoded;
        self.values.clear();
        self.family = Group::read_fields(encoded, |field, value| self.values.push((field, value)))?;
        Ok(())
    }

    pub(super) fn service(&self) -> &'a str {
        self.values.iter().find(|(field, _)| *field == Field::Service).map_or("", |(_, name)| name)
    }
}

pub(super) struct OutputIndex<'a> {
    naming: &'a Naming,
    requested: &'a RequestedSeries<'a>,
    /// The labels that outputs keep. `None` if each group is an output of its own.
    grouping: Option<&'a Grouping>,
    /// The metric whose name the outputs get, if they keep it.
    named: Option<Metric>,
    /// The shapes of all groups so far.
    shapes: Vec<Shape>,
    /// The index of the previous group's shape, which usually fits the next group too.
    latest: usize,
    /// The index of each output, by a key that consists of a shape and the values of its kept
    /// labels.
    known: HashMap<Vec<u8>, usize>,
    /// A reusable buffer for a key of `known`.
    key: Vec<u8>,
    /// The value of the label `job` for the current group.
    job: String,
    /// The key and the output of the previous group, which the next group often shares.
    previous: (Vec<u8>, usize),
}

/// The mapping from fields to labels, for all groups of a family that have values for the same
/// fields.
struct Shape {
    family: Family,
    /// The names of these fields, in the order of [`GroupFields::values`].
    fields: Vec<String>,
    /// For each matcher, the index of the field that it tests. `None` if the groups have no such
    /// label.
    tested: Vec<Option<usize>>,
    /// The labels that are kept, with the indexes of their fields.
    kept: Vec<(String, usize)>,
    /// Whether `tested` or `kept` has [`JOB_INDEX`].
    needs_job: bool,
    /// The index of the field that has the service's namespace.
    namespace: Option<usize>,
}

impl<'a> OutputIndex<'a> {
    pub(super) fn new(
        naming: &'a Naming,
        requested: &'a RequestedSeries<'a>,
        grouping: Option<&'a Grouping>,
        named: Option<Metric>,
    ) -> Self {
        OutputIndex {
            naming,
            requested,
            grouping,
            named,
            shapes: Vec::new(),
            latest: 0,
            known: HashMap::new(),
            key: Vec::new(),
            job: String::new(),
            previous: (Vec::new(), 0),
        }
    }

    /// Whether all groups are selected and add to the same output, as in `count(metric)`.
    pub(super) fn has_one_output(&self) -> bool {
        matches!(self.grouping, Some(Grouping::By(labels)) if labels.is_empty())
            && self.named.is_none()
            && self.requested.group_matchers().is_empty()
    }

    /// Returns the index of the group's output. `None` if the matchers do not select the group.
    pub(super) fn output(
        &mut self,
        group: &GroupFields<'_>,
        outputs: &mut Outputs,
    ) -> Option<usize> {
        if !self.shapes.get(self.latest).is_some_and(|shape| shape.fits(group)) {
            if let Some(known) = self.shapes.iter().position(|shape| shape.fits(group)) {
                self.latest = known;
            } else {
                self.latest = self.shapes.len();
                self.shapes.push(self.shape(group));
            }
        }
        let Shape { tested, kept, needs_job, namespace, .. } = &self.shapes[self.latest];
        if *needs_job {
            let namespace = namespace.map_or("", |field| group.values[field].1);
            Naming::write_job(namespace, group.service(), &mut self.job);
        }
        let job = self.job.as_str();
        let value = |field: usize| group.values.get(field).map_or(job, |(_, value)| value);
        let mut matchers = self.requested.group_matchers().iter().zip(tested);
        if !matchers.all(|(matcher, field)| matcher.matches(field.map_or("", value))) {
            return None;
        }
        self.key.clear();
        self.key.extend_from_slice(&self.latest.to_le_bytes());
        for (_, field) in kept {
            let value = value(*field).as_bytes();
            self.key.extend_from_slice(&value.len().to_le_bytes());
            self.key.extend_from_slice(value);
        }
        if self.key == self.previous.0 {
            return Some(self.previous.1);
        }
        if let Some(output) = self.known.get(&self.key) {
            self.previous.0.clone_from(&self.key);
            self.previous.1 = *output;
            return Some(*output);
        }
        let labels = kept.iter().map(|(label, field)| (label.as_str(), value(*field)));
        let mut labels = Labels::from_pairs(labels);
        if let Some(metric) = self.named {
            labels.set(METRIC_NAME, self.naming.metric(&group.family, metric));
        }
        let output = outputs.index(labels);
        self.known.insert(self.key.clone(), output);
        Some(output)
    }

    fn shape(&self, fields: &GroupFields<'_>) -> Shape {
        let group = Group::decode(&mut Reader::new(fields.encoded)).expect("it has been read");
        let all: Vec<_> = group.fields().map(|(field, _)| field).collect();
        let mut kept = self.naming.label_fields(&group);
        for (_, index) in &mut kept {
            let found = fields.values.iter().position(|(field, _)| *field == all[*index]);
            *index = found.expect("a label has a value");
        }
        if self.naming.has_job && group.family != Family::Otlp {
            kept.push((JOB.into(), JOB_INDEX));
        }
        let field_index =
            |label: &str| kept.iter().find(|(name, _)| name == label).map(|(_, field)| *field);
        let matchers = self.requested.group_matchers().iter();
        let tested: Vec<_> = matchers.map(|matcher| field_index(matcher.name())).collect();
        let namespace = field_index(SERVICE_NAMESPACE);
        if let Some(grouping) = &self.grouping {
            kept.retain(|(label, _)| grouping.keeps(label));
        }
        let fields = fields.values.iter().map(|(field, _)| field.name().into()).collect();
        let needs_job =
            tested.contains(&Some(JOB_INDEX)) || kept.iter().any(|(_, field)| *field == JOB_INDEX);
        Shape { family: group.family, fields, tested, kept, needs_job, namespace }
    }
}

impl Shape {
    fn fits(&self, group: &GroupFields<'_>) -> bool {
        let own = self.fields.iter().map(|name| Field::from_name(name));
        self.family == group.family && own.eq(group.values.iter().map(|(field, _)| Some(*field)))
    }
}
