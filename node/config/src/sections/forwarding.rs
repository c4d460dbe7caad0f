//! The sections `destinations` and `forwarding`: the servers that get the OTLP requests of a node, and the queue before them.

use std::collections::BTreeMap;

use http::{HeaderName, Uri};
use serde::{Deserialize, Serialize};
use tributary_forward::{AttributeEdits, Compression, Edits, Filter};
use tributary_model::Tenant;
use tributary_receivers::Signal;

use crate::Size;
use crate::checks::Checks;
use crate::yaml::{ToYaml, YamlWriter, choice, section};

section! {
    /// The queue on disk in which requests wait for the destinations.
    pub struct Forwarding {
        /// The size of the queue. Gzip stays compressed in it.
        pub limit: Size = Size::gib(5),
        /// What a full queue does: `drop_oldest`, or `wait`, which tells clients to retry. Their spans are then not counted either.
        pub when_full: WhenFull = WhenFull::DropOldest,
    }
}

choice! {
    /// What a full queue does.
    pub enum WhenFull {
        DropOldest = "drop_oldest",
        Wait = "wait",
    }
}

/// `docs/guides/forwarding.md` describes the fields.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Destination {
    pub endpoint: String,
    pub protocol: Protocol,
    pub signals: Vec<Signal>,
    pub tenants: Vec<String>,
    pub headers: BTreeMap<String, String>,
    pub tls: ClientTls,
    pub proxy: String,
    pub compression: Compression,
    pub max_message: Size,
    pub concurrency: u64,
    pub only: Vec<Filter>,
    pub leave_out: Vec<Filter>,
    pub attributes: AttributeEdits,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Protocol {
    Grpc,
    Http,
}

/// Files in PEM.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct ClientTls {
    /// The CA certificates to trust, instead of those of the system.
    pub ca_file: String,
    pub certificate_file: String,
    pub key_file: String,
}

impl Default for Destination {
    fn default() -> Self {
        let (endpoint, tenants, headers, tls, proxy, compression, only, leave_out, attributes) =
            Default::default();
        let (protocol, signals, max_message, concurrency) =
            (Protocol::Grpc, vec![Signal::Traces], Size::mib(4), 8);
        Destination {
            endpoint,
            protocol,
            signals,
            tenants,
            headers,
            tls,
            proxy,
            compression,
            max_message,
            concurrency,
            only,
            leave_out,
            attributes,
        }
    }
}

impl ToYaml for BTreeMap<String, Destination> {
    fn write_yaml(&self, yaml: &mut YamlWriter) {
        yaml.value(serde_json::to_string(self).expect("text can be encoded"));
    }
}

impl Forwarding {
    pub(crate) fn check(&self, checks: &mut Checks) {
        checks.within("limit", self.limit, Size::mib(1)..=Size::gib(4096));
    }
}

impl Destination {
    pub fn edits(&self) -> Edits {
        Edits {
            only: self.only.clone(),
            leave_out: self.leave_out.clone(),
            attributes: self.attributes.clone(),
        }
    }

    pub(crate) fn check(&self, checks: &mut Checks) {
        let url =
            self.endpoint.parse::<Uri>().ok().filter(|_| super::rules::is_url(&self.endpoint));
        // The text may have a password.
        let shown = self.endpoint.rsplit('@').next().unwrap_or_default();
        match url {
            None => checks.invalid("endpoint", shown, super::rules::URL),
            Some(url) if self.protocol == Protocol::Grpc && url.path() != "/" => {
                checks.invalid(
                    "endpoint",
                    shown,
                    "a URL without a path, unless the protocol is http",
                );
            }
            Some(url)
                if url.path().ends_with("/v1/traces")
                    || url.path().ends_with("/v1/logs")
                    || url.path().ends_with("/v1/metrics") =>
            {
                checks.invalid(
                    "endpoint",
                    shown,
                    "the URL without /v1/ and the signal, which are appended",
                );
            }
            Some(_) => {}
        }
        if self.proxy.contains('@') && !self.proxy.contains("${") {
            checks.invalid(
                "proxy",
                "a URL with a password",
                "a URL whose password is ${env:NAME} or ${file:PATH}",
            );
        }
        checks.count("signals", self.signals.len(), 1..=Signal::ALL.len());
        checks.within("max_message", self.max_message, Size::kib(16)..=Size::mib(64));
        checks.within("concurrency", self.concurrency, 1..=256);
        for tenant in self.tenants.iter().filter(|name| Tenant::new(name).is_err()) {
            checks.invalid("tenants", tenant, "names of tenants");
        }
        for name in self.headers.keys().filter(|name| HeaderName::try_from(*name).is_err()) {
            checks.invalid("headers", name, "names of HTTP headers");
        }
        if self.tls.certificate_file.is_empty() != self.tls.key_file.is_empty() {
            checks.invalid(
                "tls",
                "only one of them",
                "both certificate_file and key_file, or neither",
            );
        }
        for (field, filters) in [("only", &self.only), ("leave_out", &self.leave_out)] {
            if filters.iter().any(Filter::is_empty) {
                checks.invalid(
                    field,
                    "a filter without a condition",
                    "filters with name, body, severity_below or attributes",
                );
            }
        }
        if self.signals.contains(&Signal::Profiles) && !self.edits().is_empty() {
            checks.invalid(
                "signals",
                "profiles",
                "no profiles with only, leave_out or attributes, since they cannot be edited",
            );
        }
    }
}
