//! The Kubernetes pod from which spans come. Its attributes complete those of their resource.

use std::net::IpAddr;
use std::sync::Arc;

pub const POD_NAME: &str = "k8s.pod.name";
pub const POD_UID: &str = "k8s.pod.uid";
pub const NAMESPACE: &str = "k8s.namespace.name";
/// The dimension that stands for the name of a pod's Deployment, StatefulSet, DaemonSet, CronJob or
/// Job.
pub const WORKLOAD: &str = "k8s.workload.name";

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Pod {
    pub uid: String,
    pub name: String,
    /// Further resource attributes, by their names in OpenTelemetry's conventions.
    pub attributes: Vec<(&'static str, String)>,
}

/// The key by which a pod is looked up.
#[derive(Clone, Copy, Debug)]
pub enum PodKey<'a> {
    Uid(&'a str),
    Ip(IpAddr),
    /// The address from which the request has come.
    Sender,
}

pub type FindPod<'a> = &'a dyn Fn(PodKey<'_>) -> Option<Arc<Pod>>;
