//! The attributes that a configuration reads, with the other names that they may have.

use opentelemetry_proto::tonic::common::v1::AnyValue;
use opentelemetry_proto::tonic::common::v1::any_value::Value;
use tributary_model::Amount;

use super::models::other_names;
use super::resources::Resource;

/// The largest value that a span can add to a sum. Times the greatest weight, it still fits into a
/// delta.
const MAX_AMOUNT: Amount = Amount::from_whole(1 << 53);

/// The fallbacks for the attribute `k8s.workload.name`, in order of preference.
const WORKLOADS: [&str; 6] = [
    "k8s.deployment.name",
    "k8s.statefulset.name",
    "k8s.daemonset.name",
    "k8s.cronjob.name",
    "k8s.job.name",
    "k8s.replicaset.name",
];

/// The keys that are read. An attribute is known by the indexes of its keys here.
#[derive(Debug, Default)]
pub(super) struct KeyList {
    pub(super) names: Vec<String>,
}

#[derive(Debug)]
pub(super) struct Attribute {
    pub(super) name: String,
    /// The indexes in the [`KeyList`] of the attribute's own key, and then of its fallbacks.
    pub(super) keys: Vec<usize>,
}

impl KeyList {
    pub(super) fn attribute(&mut self, name: &str) -> Attribute {
        let workloads: &[&str] = if name == crate::pod::WORKLOAD { &WORKLOADS } else { &[] };
        let mut keys = vec![self.index(name)];
        keys.extend(workloads.iter().copied().chain(other_names(name)).map(|key| self.index(key)));
        Attribute { name: name.into(), keys }
    }

    pub(super) fn index(&mut self, key: &str) -> usize {
        self.names.iter().position(|known| known == key).unwrap_or_else(|| {
            self.names.push(key.into());
            self.names.len() - 1
        })
    }
}

impl Attribute {
    /// The index of the first key for which a span has a value, with that value.
    pub(super) fn find<'v>(&self, values: &'v [Option<AnyValue>]) -> Option<(usize, &'v AnyValue)> {
        self.keys.iter().find_map(|key| Some((*key, values.get(*key)?.as_ref()?)))
    }

    /// Returns the attribute's text in a resource, and whether that was shortened.
    pub(super) fn in_resource<'r>(&self, resource: &'r Resource) -> Option<(&'r str, bool)> {
        self.keys.iter().find_map(|key| resource.get(*key))
    }
}

/// Reads an attribute value as a number. Strings are parsed.
pub(super) fn number(value: &AnyValue) -> Option<f64> {
    match value.value.as_ref()? {
        Value::IntValue(number) => Some(*number as f64),
        Value::DoubleValue(number) => Some(*number),
        Value::StringValue(text) => text.parse().ok(),
        _ => None,
    }
}

/// The value that a span adds to a sum. `None` if it is negative, or above [`MAX_AMOUNT`].
pub(super) fn amount(value: &AnyValue) -> Option<Amount> {
    let amount = match value.value {
        Some(Value::IntValue(number)) => Amount::from_whole(number.try_into().ok()?),
        _ => Amount::from_float(number(value)?)?,
    };
    (amount <= MAX_AMOUNT).then_some(amount)
}
