//! Finds the output to which a group belongs.
//!
//! Which label holds which field of a group depends only on the fields that the group has. So this
//! is worked out once for all groups with the same fields, and labels are made for new outputs
//! only.

use std::collections::HashMap;

use tributary_model::codec::{DecodeError, Reader};
use tributary_model::{
    Family, Field, Group, JOB, Labels, METRIC_NAME, Metric, Naming, SERVICE_NAMESPACE,
};

use crate::eval::KeyOf;
use crate::span_series::requested_series::RequestedSeries;

/// Stands in the place of a field's index for the label `job`, which is derived from two fields.
const JOB_INDEX: usize = usize::MAX;

/// The labels of outputs, each with its number.
#[derive(Debug, Default)]
pub(super) struct Outputs(HashMap<Labels, usize>);

impl Outputs {
    pub(super) fn index(&mut self, labels: Labels) -> usize {
        let next = self.0.len();
        *self.0.entry(labels).or_insert(next)
    }

    /// The labels in the order of their numbers.
    pub(super) fn into_labels(self) -> Vec<Labels> {
        let mut all = vec![Labels::default(); self.0.len()];
        self.0.into_iter().for_each(|(labels, number)| all[number] = labels);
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
    /// `None`: each group is an output of its own.
    grouping: Option<KeyOf<'a>>,
    /// The metric whose name the outputs get, if they keep it.
    named: Option<Metric>,
    /// The latest one is mostly that of the next group too.
    shapes: Vec<Shape>,
    latest: usize,
    /// The output for the values of the labels that are kept.
    known: HashMap<Vec<u8>, usize>,
    /// The memory of a key of `known`.
    key: Vec<u8>,
    /// The label `job` of the present group.
    job: String,
    /// The key and the output of the latest group, which the next one often shares.
    previous: (Vec<u8>, usize),
}

/// What groups with values for the same fields have in common.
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
        grouping: Option<KeyOf<'a>>,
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
        matches!(self.grouping, Some(KeyOf::Only([])))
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
            self.latest =
                self.shapes.iter().position(|shape| shape.fits(group)).unwrap_or_else(|| {
                    self.shapes.push(self.shape(group));
                    self.shapes.len() - 1
                });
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
        let all = Vec::from_iter(group.fields().map(|(field, _)| field));
        let mut kept = self.naming.label_fields(&group);
        for (_, index) in &mut kept {
            let found = fields.values.iter().position(|(field, _)| *field == all[*index]);
            *index = found.expect("a label has a value");
        }
        if self.naming.has_job && group.family != Family::Otlp {
            kept.push((JOB.into(), JOB_INDEX));
        }
        let held =
            |label: &str| kept.iter().find(|(name, _)| name == label).map(|(_, field)| *field);
        let matchers = self.requested.group_matchers().iter();
        let tested = Vec::from_iter(matchers.map(|matcher| held(matcher.name())));
        let namespace = held(SERVICE_NAMESPACE);
        if let Some(grouping) = &self.grouping {
            kept.retain(|(label, _)| grouping.keeps(label));
        }
        let fields = fields.values.iter().map(|(field, _)| field.name().into()).collect();
        let needs_job =
            tested.contains(&Some(JOB_INDEX)) || kept.iter().any(|of| of.1 == JOB_INDEX);
        Shape { family: group.family, fields, tested, kept, needs_job, namespace }
    }
}

impl Shape {
    fn fits(&self, group: &GroupFields<'_>) -> bool {
        let own = self.fields.iter().map(|name| Field::from_name(name));
        self.family == group.family && own.eq(group.values.iter().map(|(field, _)| Some(*field)))
    }
}
