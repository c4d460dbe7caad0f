//! The section `sources`, and the field `kafka` of sources and destinations. `docs/guides/kafka.md`
//! describes the fields.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use tributary_model::{Signal, Tenant};
use tributary_tls::ClientTls;

use crate::checks::Checks;
use crate::yaml::{ToYaml, YamlWriter};

/// The librdkafka properties that users may not set, because the guarantees depend on them or a
/// field sets them. Each entry also stands for all names that begin with it.
const RESERVED_PROPERTIES: [&str; 13] = [
    "acks",
    "request.required.acks",
    "enable.auto.",
    "auto.commit.enable",
    "auto.offset.reset",
    "group.",
    "partition.assignment.strategy",
    "bootstrap.servers",
    "metadata.broker.list",
    "security.protocol",
    "sasl.",
    "transactional.id",
    "delivery.report.",
];

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default, deny_unknown_fields)]
pub struct Kafka {
    /// The hosts and ports of some brokers.
    pub brokers: Vec<String>,
    /// The topic of each signal. The defaults are those of the Collector, such as `otlp_spans`.
    topics: BTreeMap<Signal, String>,
    /// An empty map turns TLS on with the CAs of the system.
    pub tls: Option<ClientTls>,
    pub sasl: Option<Sasl>,
    /// Further settings of librdkafka.
    pub properties: BTreeMap<String, String>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct Sasl {
    /// `PLAIN`, `SCRAM-SHA-256` or `SCRAM-SHA-512`.
    pub mechanism: String,
    pub username: String,
    /// `${env:NAME}` or `${file:PATH}`.
    pub password: String,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default, deny_unknown_fields)]
pub struct Source {
    pub kafka: Kafka,
    /// The signals whose topics are read.
    pub signals: Vec<Signal>,
    /// The tenant that gets all messages.
    pub tenant: String,
    /// The consumer group.
    pub group_id: String,
    pub encoding: MessageEncoding,
    /// Where a consumer group without offsets begins.
    pub initial_offset: InitialOffset,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
pub enum MessageEncoding {
    OtlpProto,
    OtlpJson,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
pub enum InitialOffset {
    Earliest,
    Latest,
}

impl Kafka {
    /// The topic for a signal. The defaults are those of the Collector, such as `otlp_spans`.
    pub fn topic(&self, signal: Signal) -> &str {
        let default = ["otlp_spans", "otlp_metrics", "otlp_logs", "otlp_profiles"][signal as usize];
        self.topics.get(&signal).map_or(default, String::as_str)
    }

    /// The settings that can have placeholders for secrets: the SASL credentials and the
    /// properties.
    pub fn secrets(&mut self) -> impl Iterator<Item = &mut String> {
        let credentials =
            self.sasl.iter_mut().flat_map(|sasl| [&mut sasl.username, &mut sasl.password]);
        credentials.chain(self.properties.values_mut())
    }

    pub(crate) fn check(&self, signals: &[Signal], checks: &mut Checks) {
        checks.count("brokers", self.brokers.len(), 1..=100);
        for broker in self
            .brokers
            .iter()
            .filter(|broker| broker.is_empty() || broker.contains(['/', ',', ' ']))
        {
            checks.invalid(
                "brokers",
                broker,
                "a host and a port in each entry, such as kafka-1:9092",
            );
        }
        for (signal, topic) in &self.topics {
            let is_name = (1..250).contains(&topic.len())
                && topic.chars().all(|c| c.is_ascii_alphanumeric() || "._-".contains(c));
            let users = signals.iter().filter(|other| self.topic(**other) == topic);
            if !is_name || !users.eq([signal]) {
                checks.invalid("topics", topic, "for an entry of signals, a topic of its own, named with letters, digits, ., _ and -");
            }
        }
        if let Some(tls) = &self.tls {
            checks.client_tls(tls);
        }
        if let Some(Sasl { mechanism, password, .. }) = &self.sasl {
            if !["PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512"].contains(&mechanism.as_str()) {
                checks.invalid(
                    "sasl.mechanism",
                    mechanism,
                    "PLAIN, SCRAM-SHA-256 or SCRAM-SHA-512",
                );
            }
            if !password.starts_with("${") {
                checks.invalid(
                    "sasl.password",
                    "the password itself",
                    "${env:NAME} or ${file:PATH}",
                );
            }
        }
        for name in self.properties.keys() {
            if RESERVED_PROPERTIES.iter().any(|reserved| name.starts_with(reserved)) {
                checks.invalid("properties", name, "properties that Tributary does not set itself");
            }
        }
    }
}

impl Default for Source {
    fn default() -> Self {
        Source {
            kafka: Kafka::default(),
            signals: vec![Signal::Traces],
            tenant: Tenant::default().to_string(),
            group_id: "tributary".into(),
            encoding: MessageEncoding::OtlpProto,
            initial_offset: InitialOffset::Earliest,
        }
    }
}

impl ToYaml for BTreeMap<String, Source> {
    fn write_yaml(&self, yaml: &mut YamlWriter) {
        yaml.value(serde_json::to_string(self).expect("text can be encoded"));
    }
}

impl Source {
    /// Whether this source reads a topic to which a destination with these settings writes.
    pub(crate) fn reads_from(&self, kafka: &Kafka, signals: &[Signal]) -> bool {
        kafka.brokers.iter().any(|broker| self.kafka.brokers.contains(broker))
            && self.signals.iter().any(|signal| {
                signals.contains(signal) && kafka.topic(*signal) == self.kafka.topic(*signal)
            })
    }

    pub(crate) fn check(&self, checks: &mut Checks) {
        checks.section("kafka", |checks| self.kafka.check(&self.signals, checks));
        checks.count("signals", self.signals.len(), 1..=Signal::ALL.len());
        if Tenant::new(&self.tenant).is_err() {
            checks.invalid("tenant", &self.tenant, "the name of a tenant");
        }
        if self.group_id.is_empty() {
            checks.invalid("group_id", "an empty text", "the name of a consumer group");
        }
    }
}

#[cfg(test)]
mod tests {
    use crate::Config;

    #[test]
    fn settings_that_would_loop_lose_data_or_show_a_password_are_refused() {
        let parse = |kafka: &str| {
            let text = format!(
                "sources: {{a: {{kafka: {{brokers: [b], topics: {{traces: raw}}}}}}}}\ndestinations: {{a: {{kafka: {{brokers: [b], {kafka}}}}}}}"
            );
            Config::parse("test.yaml".as_ref(), &text)
        };
        let valid =
            parse("tls: {}, sasl: {mechanism: PLAIN, username: a, password: '${env:A}'}").unwrap();
        assert_eq!(Config::parse("printed.yaml".as_ref(), &valid.to_yaml()).unwrap(), valid);
        for kafka in [
            "topics: {traces: raw}",
            "topics: {logs: a}",
            "properties: {acks: '0'}",
            "sasl: {mechanism: PLAIN, username: a, password: secret}",
        ] {
            assert!(
                parse(kafka).is_err_and(|error| !error.to_string().contains("secret")),
                "{kafka}"
            );
        }
    }
}
