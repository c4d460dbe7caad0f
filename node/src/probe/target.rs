//! The targets of probes, and their results.

use std::net::SocketAddr;
use std::time::Duration;

use tributary_access::Fingerprint;
use tributary_model::Labels;

use super::request::ProbeRequest;

#[derive(Clone, Debug)]
pub struct Target {
    pub(super) request: ProbeRequest,
    /// The labels of the target's samples: `job`, `instance` and others.
    pub labels: Labels,
}

impl Target {
    /// An endpoint that is expected to answer GET with a status of 2xx.
    pub fn page(job: &str, address: SocketAddr, path: &str) -> Self {
        Target::new(job, ProbeRequest::get(address, path))
    }

    /// An OTLP/HTTP receiver, which is expected to accept a request without spans. The probe sends such a request
    /// because the receiver would count a request that is not valid OTLP as rejected.
    pub fn receiver(job: &str, address: SocketAddr) -> Self {
        Target::new(job, ProbeRequest::post_no_spans(address))
    }

    /// Sends an API key with each probe, over TLS if there is a `ca`.
    pub fn with_credentials(mut self, key: &str, ca: Option<Fingerprint>) -> Self {
        self.request.key = Some(key.into());
        self.request.ca = ca;
        self
    }

    pub fn with_label(mut self, name: &str, value: &str) -> Self {
        self.labels.set(name, value);
        self
    }

    pub fn url(&self) -> String {
        self.request.url()
    }

    pub fn scheme(&self) -> &'static str {
        self.request.scheme()
    }

    pub fn address(&self) -> SocketAddr {
        self.request.address
    }

    pub fn path(&self) -> &str {
        &self.request.path
    }

    pub fn job(&self) -> &str {
        self.labels.get("job").unwrap_or_default()
    }

    fn new(job: &str, request: ProbeRequest) -> Self {
        let instance = request.address.to_string();
        Target { request, labels: Labels::from_pairs([("job", job), ("instance", &instance)]) }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TargetHealth {
    /// The target has not been probed yet.
    Unknown,
    Up,
    Down,
}

impl TargetHealth {
    pub fn as_str(self) -> &'static str {
        match self {
            TargetHealth::Unknown => "unknown",
            TargetHealth::Up => "up",
            TargetHealth::Down => "down",
        }
    }
}

/// A target with the result of its last probe.
#[derive(Clone, Debug)]
pub struct TargetState {
    pub target: Target,
    pub health: TargetHealth,
    /// The reason why the last probe failed. The string is empty if the target is up or has not been probed yet.
    pub last_error: String,
    pub last_probe_ms: Option<i64>,
    pub last_duration: Duration,
}

impl TargetState {
    pub(super) fn unknown(target: Target) -> Self {
        TargetState {
            target,
            health: TargetHealth::Unknown,
            last_error: String::new(),
            last_probe_ms: None,
            last_duration: Duration::ZERO,
        }
    }
}
