//! The attributes that a configuration reads, with the other names that they may have.

use opentelemetry_proto::tonic::common::v1::AnyValue;
use opentelemetry_proto::tonic::common::v1::any_value::Value;
use tributary_model::Amount;

/// The largest value that a span can add to a sum. Times the greatest weight, it still fits into a
/// delta.
const MAX_AMOUNT: Amount = Amount::from_whole(1 << 53);

/// Attributes of OpenTelemetry's conventions, each with those that take its place if it is absent:
/// its older names, and those of widespread instrumentation.
const FALLBACKS: [(&str, &[&str]); 9] = [
    (
        crate::pod::WORKLOAD,
        &[
            "k8s.deployment.name",
            "k8s.statefulset.name",
            "k8s.daemonset.name",
            "k8s.cronjob.name",
            "k8s.job.name",
            "k8s.replicaset.name",
        ],
    ),
    ("deployment.environment.name", &["deployment.environment"]),
    ("gen_ai.provider.name", &["gen_ai.system"]),
    ("gen_ai.request.model", &["gen_ai.response.model"]),
    ("gen_ai.usage.input_tokens", &["gen_ai.usage.prompt_tokens"]),
    ("gen_ai.usage.output_tokens", &["gen_ai.usage.completion_tokens"]),
    (
        "gen_ai.usage.cache_read.input_tokens",
        &["gen_ai.usage.cache_read_input_tokens", "gen_ai.usage.input_tokens.cached"],
    ),
    (
        "gen_ai.usage.cache_creation.input_tokens",
        &["gen_ai.usage.cache_creation_input_tokens", "gen_ai.usage.cache_write_input_tokens"],
    ),
    (
        "gen_ai.usage.reasoning.output_tokens",
        &["gen_ai.usage.reasoning_tokens", "gen_ai.usage.output_tokens.reasoning"],
    ),
];

/// The keys that are read. An attribute is known by the indexes of its keys here.
#[derive(Debug, Default)]
pub(super) struct KeyList {
    pub(super) names: Vec<String>,
}

#[derive(Debug)]
pub(super) struct Attribute {
    pub(super) name: String,
    /// The index of its own key, and those of its fallbacks.
    pub(super) keys: Vec<usize>,
}

impl KeyList {
    pub(super) fn attribute(&mut self, name: &str) -> Attribute {
        let fallbacks =
            FALLBACKS.iter().filter(|(own, _)| *own == name).flat_map(|(_, others)| *others);
        Attribute {
            name: name.into(),
            keys: [&name].into_iter().chain(fallbacks).map(|key| self.index(key)).collect(),
        }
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
}

/// A number, or a text that has one.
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
