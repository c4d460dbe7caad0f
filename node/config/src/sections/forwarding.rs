//! The sections `destinations` and `forwarding`: the servers that get the OTLP requests of a node,
//! and the queue before them.

use std::collections::BTreeMap;

use http::Uri;
use serde::{Deserialize, Serialize};
use tributary_forward::{AttributeEdits, Compression, Edits, Filter, Masks};
use tributary_model::{Duration, Signal, Tenant};
use tributary_tls::ClientTls;

use super::kafka::Kafka;
use crate::Size;
use crate::checks::Checks;
use crate::endpoint::{check_settings, check_url, is_url, server_section};
use crate::yaml::{ToYaml, YamlWriter, choice, section};

section! {
    /// The queue on disk in which requests wait for the destinations.
    pub struct Forwarding {
        /// The size of the queue. Gzip stays compressed in it.
        pub max_size: Size = Size::gib(5),
        /// What a full queue does: `drop_oldest`, or `wait`, which tells clients to retry. Their
        /// spans are then not counted either.
        pub when_full: WhenFull = WhenFull::DropOldest,
        /// The disk space for spans that wait for tail sampling, beside the queue. If it is too
        /// small, they wait for a shorter time.
        pub tail_sampling_max_size: Size = Size::gib(5),
    }
}

choice! {
    /// What a full queue does.
    pub enum WhenFull {
        DropOldest = "drop_oldest",
        Wait = "wait",
    }
}

server_section! {
    /// `docs/guides/forwarding.md` describes the fields.
    pub struct Destination with timeout Duration::seconds(30) => {
        /// A URL with `http://` or `https://`.
        pub endpoint: String = String::new(),
        pub protocol: Protocol = Protocol::Grpc,
        /// A Kafka cluster, in place of `endpoint` and `protocol`.
        pub kafka: Option<Kafka> = None,
        /// The signals that the destination gets.
        pub signals: Vec<Signal> = vec![Signal::Traces],
        /// The tenants whose requests it gets. By default it gets those of all.
        pub tenants: Option<Vec<String>> = None,
        /// Whether it gets only the traces that tail sampling keeps.
        pub sampled: bool = false,
        pub compression: Compression = Compression::default(),
        /// Larger requests are split. The default is 4MiB, or 900KiB for Kafka.
        max_request_size: Option<Size> = None,
        /// The number of requests in flight.
        pub concurrency: u64 = 8,
        /// Only items that match any of these filters are sent.
        pub keep: Option<Vec<Filter>> = None,
        /// Items that match any of these filters are not sent.
        pub drop: Vec<Filter> = Vec::new(),
        pub attributes: AttributeEdits = AttributeEdits::default(),
        /// Replaces text that matches a pattern. See docs/guides/masking.md.
        pub mask: Masks = Masks::default(),
        /// The maximum size of the values of these keys.
        pub truncate: BTreeMap<String, Size> = BTreeMap::new(),
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "lowercase")]
pub enum Protocol {
    Grpc,
    Http,
}

impl ToYaml for BTreeMap<String, Destination> {
    fn write_yaml(&self, yaml: &mut YamlWriter) {
        yaml.value(serde_json::to_string(self).expect("text can be encoded"));
    }
}

impl Forwarding {
    pub(crate) fn check(&self, checks: &mut Checks) {
        checks.within("max_size", self.max_size, Size::mib(1)..=Size::gib(4096));
        checks.within(
            "tail_sampling_max_size",
            self.tail_sampling_max_size,
            Size::mib(1)..=Size::gib(4096),
        );
    }
}

impl Destination {
    /// The size above which a request to this destination is split. The defaults follow the
    /// servers' own: Collectors take messages of up to 4 MiB, and Kafka a little more than 1 MiB.
    pub fn max_request_size(&self) -> Size {
        self.max_request_size.unwrap_or(if self.kafka.is_some() {
            Size::kib(900)
        } else {
            Size::mib(4)
        })
    }

    pub fn edits(&self) -> Edits {
        Edits {
            keep: self.keep.clone().unwrap_or_default(),
            drop: self.drop.clone(),
            attributes: self.attributes.clone(),
            masks: self.mask.clone(),
            truncate: self
                .truncate
                .iter()
                .map(|(key, size)| (key.clone(), size.in_memory()))
                .collect(),
        }
    }

    pub(crate) fn check(&self, checks: &mut Checks) {
        match &self.kafka {
            Some(kafka) => self.check_kafka(kafka, checks),
            None => self.check_endpoint(checks),
        }
        check_settings(&self.endpoint_settings(), checks);
        checks.count("signals", self.signals.len(), 1..=Signal::ALL.len());
        checks.within("max_request_size", self.max_request_size(), Size::kib(16)..=Size::mib(64));
        checks.within("concurrency", self.concurrency, 1..=256);
        for tenant in self.tenants.iter().flatten().filter(|name| Tenant::new(name).is_err()) {
            checks.invalid("tenants", tenant, "names of tenants");
        }
        self.check_selection(checks);
    }

    fn check_endpoint(&self, checks: &mut Checks) {
        check_url("endpoint", &self.endpoint, &self.tls, checks);
        if !is_url(&self.endpoint) {
            return;
        }
        let url: Uri = self.endpoint.parse().unwrap_or_default();
        let has_signal = |path: &str| url.path().ends_with(path);
        if self.protocol == Protocol::Grpc && url.path() != "/" {
            let accepted = "a URL without a path, unless the protocol is http";
            checks.invalid("endpoint", &self.endpoint, accepted);
        } else if ["/v1/traces", "/v1/logs", "/v1/metrics"].into_iter().any(has_signal) {
            let accepted = "the URL without /v1/ and the signal, which are appended";
            checks.invalid("endpoint", &self.endpoint, accepted);
        }
    }

    fn check_kafka(&self, kafka: &Kafka, checks: &mut Checks) {
        checks.section("kafka", |checks| kafka.check(&self.signals, checks));
        if !(self.endpoint.is_empty()
            && self.proxy_url.is_empty()
            && self.basic_auth.is_none()
            && self.sigv4.is_none()
            && self.timeout == Destination::default().timeout
            && self.protocol == Protocol::Grpc
            && self.tls == ClientTls::default())
        {
            checks.invalid(
                "kafka",
                "kafka beside endpoint, protocol, basic_auth, sigv4, tls, proxy_url or timeout",
                "none of these. TLS is set in kafka.tls",
            );
        }
    }

    /// Refuses settings that would silently send more, or less, than they seem to say.
    fn check_selection(&self, checks: &mut Checks) {
        for (field, length) in [
            ("tenants", self.tenants.as_ref().map(Vec::len)),
            ("keep", self.keep.as_ref().map(Vec::len)),
        ] {
            if length == Some(0) {
                checks.invalid(
                    field,
                    "an empty list",
                    "at least one entry, or no such field for all",
                );
            }
        }
        if self.sampled && !self.signals.contains(&Signal::Traces) {
            checks.invalid(
                "sampled",
                true,
                "false for a destination without traces, since only those are sampled",
            );
        }
        let edits = self.edits();
        for (field, filters) in [("keep", &edits.keep), ("drop", &edits.drop)] {
            if filters.iter().any(|filter| {
                filter.is_empty() || !self.signals.iter().any(|signal| filter.applies_to(*signal))
            }) {
                let accepted = "filters with attributes, with a name for traces or metrics, or with body or severity_below for logs";
                checks.invalid(
                    field,
                    "a filter that has no condition, or fits none of the signals",
                    accepted,
                );
            }
        }
        for key in edits.attributes.invalid_keys() {
            checks.invalid(
                "attributes",
                key,
                "plain keys, not regular expressions. In remove and hash, a key can end with *",
            );
        }
        for key in edits.invalid_truncated_keys() {
            checks.invalid("truncate", key, "plain keys, which can end with *");
        }
        for (key, size) in &self.truncate {
            checks.within(&format!("truncate.{key}"), *size, Size::bytes(1)..=Size::mib(64));
        }
        if self.signals.contains(&Signal::Profiles) && !edits.is_empty() {
            checks.invalid(
                "signals",
                "profiles",
                "no profiles with keep, drop, attributes, mask or truncate, since they cannot be edited",
            );
        }
    }
}

#[cfg(test)]
mod tests {
    use crate::Config;

    #[test]
    fn settings_that_would_leak_or_drop_data_silently_are_refused() {
        let parse = |fields: &str| {
            let text = format!("destinations: {{a: {{endpoint: 'http://a:4317', {fields}}}}}");
            Config::parse("test.yaml".as_ref(), &text)
        };
        let valid =
            parse("keep: [{name: a}], attributes: {remove: ['http.*']}, headers: {a: '${tenant}'}")
                .unwrap();
        assert_eq!(Config::parse("printed.yaml".as_ref(), &valid.to_yaml()).unwrap(), valid);
        for fields in [
            "attributes: {remove: ['*.password']}",
            "tenants: []",
            "keep: []",
            "keep: [{severity_below: info}]",
            "drop: [{}]",
            "tls: {ca_file: ca.pem}",
        ] {
            assert!(parse(fields).is_err(), "{fields}");
        }
    }

    #[test]
    fn masks_and_truncation_are_checked_with_errors_that_say_what_to_do() {
        let parse = |fields: &str| {
            let text = format!("destinations: {{a: {{endpoint: 'http://a:4317', {fields}}}}}");
            Config::parse("test.yaml".as_ref(), &text)
        };
        let valid = parse(
            r"mask: [{pattern: '\w+@\w+'}, {pattern: '.+', replacement: x, keys: [a], except: ['b*']}], truncate: {'*': 4KiB, body: 100}",
        )
        .unwrap();
        assert_eq!(Config::parse("printed.yaml".as_ref(), &valid.to_yaml()).unwrap(), valid);
        let too_many = format!("mask: [{}]", ["{pattern: a}"; 33].join(", "));
        for (fields, expected) in [
            ("mask: [{pattern: '('}]", "unclosed group"),
            ("mask: [{pattern: 'a*'}]", "at least one character"),
            (r"mask: [{pattern: '\w{1000}'}]", "too large"),
            (r"mask: [{pattern: '\bÉmile'}]", "ASCII"),
            ("mask: [{pattern: '(a)b', replacement: '$1'}]", "plain text"),
            ("mask: [{pattern: a, keys: []}]", "keys is empty"),
            ("mask: [{pattern: a, keys: ['*.b']}]", "can end with *"),
            (too_many.as_str(), "at most 32"),
            ("mask: [{pattern: a}], signals: [logs, profiles]", "no profiles"),
            ("truncate: {'*.b': 5}", "can end with *"),
            ("truncate: {b: 0}", "from 1 to"),
        ] {
            let error = parse(fields).unwrap_err().to_string();
            assert!(error.contains(expected) && error.contains("destinations.a."), "{error}");
        }
    }
}
