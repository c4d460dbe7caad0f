//! The Kubernetes pod from which spans and logs come. Its attributes complete those of their
//! resource.

use std::net::IpAddr;
use std::sync::Arc;

use crate::fields::{begin_nested, end_nested, fields, put_message, value, values};

pub const POD_NAME: &str = "k8s.pod.name";
pub const POD_UID: &str = "k8s.pod.uid";
pub const POD_IP: &str = "k8s.pod.ip";
pub const NAMESPACE: &str = "k8s.namespace.name";
/// The attributes that a [`Pod`] can add to a resource.
pub(crate) const POD_ATTRIBUTES: [&str; 10] = [
    POD_NAME,
    POD_UID,
    NAMESPACE,
    "k8s.node.name",
    "k8s.deployment.name",
    "k8s.replicaset.name",
    "k8s.statefulset.name",
    "k8s.daemonset.name",
    "k8s.cronjob.name",
    "k8s.job.name",
];
/// The dimension that stands for the name of a pod's Deployment, StatefulSet, DaemonSet, CronJob or
/// Job.
pub const WORKLOAD: &str = "k8s.workload.name";

const REQUEST_BLOCKS: u32 = 1;
const BLOCK_RESOURCE: u32 = 1;
const BLOCK_SCOPES: u32 = 2;
const SCOPE_ITEMS: u32 = 2;
const RESOURCE_ATTRIBUTES: u32 = 1;
const KEY_VALUE_KEY: u32 = 1;
const KEY_VALUE_VALUE: u32 = 2;
const ANY_VALUE_STRING: u32 = 1;
/// The most bytes by which the protobuf keys and lengths of a block and its resource grow when a
/// pod's attributes are added.
const FRAME_BYTES: usize = 16;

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

/// A lookup of the pods of a Kubernetes cluster.
pub trait PodLookup {
    /// Finds a pod by its key. `sender` is the address from which the request has come.
    fn find(&self, key: PodKey<'_>, sender: Option<IpAddr>) -> Option<Arc<Pod>>;
}

impl Pod {
    pub(crate) fn all_attributes(&self) -> impl Iterator<Item = (&'static str, &String)> {
        let others = self.attributes.iter().map(|(name, text)| (*name, text));
        [(POD_NAME, &self.name), (POD_UID, &self.uid)].into_iter().chain(others)
    }

    /// Finds a resource's pod by its UID, or else by its IP address, or else by the address of the
    /// request's sender. A pod that is found by an address must have the resource's pod name, if
    /// there is one. So a Collector that passes on the spans of other pods is not taken for their
    /// pod.
    pub(crate) fn from_resource(
        uid: Option<&str>,
        ip: Option<&str>,
        name: Option<&str>,
        find: FindPod<'_>,
    ) -> Option<Arc<Pod>> {
        let key = match (uid, ip.and_then(|ip| ip.parse().ok())) {
            (Some(uid), _) => return find(PodKey::Uid(uid)),
            (None, Some(ip)) => PodKey::Ip(ip),
            (None, None) => PodKey::Sender,
        };
        find(key).filter(|pod| name.is_none_or(|name| name == pod.name))
    }
}

/// The most bytes that [`add_pod_attributes`] adds to a request, up to `limit_bytes`. It is 0 if no
/// resource lacks an attribute of its pod.
pub fn missing_pod_bytes(request: &[u8], find: FindPod<'_>, limit_bytes: usize) -> usize {
    let mut bytes = 0;
    for block in values(request, REQUEST_BLOCKS) {
        let missing = missing_attributes(block, find);
        if !missing.is_empty() {
            bytes += missing.len() + FRAME_BYTES;
        }
        if bytes >= limit_bytes {
            return limit_bytes;
        }
    }
    bytes
}

/// Copies a valid request of any signal, and gives each resource the attributes of its pod that it
/// lacks. The copy grows by at most `spare_bytes`, and resources beyond that stay as they are.
pub fn add_pod_attributes(request: &[u8], find: FindPod<'_>, mut spare_bytes: usize) -> Vec<u8> {
    let mut out = Vec::with_capacity(request.len() + spare_bytes);
    for field in fields(request).flatten() {
        let block = field.value;
        let is_edited = field.is(REQUEST_BLOCKS) && spare_bytes > 0;
        let missing = if is_edited { missing_attributes(block, find) } else { Vec::new() };
        let left_bytes = spare_bytes.checked_sub(missing.len() + FRAME_BYTES);
        if !missing.is_empty() {
            spare_bytes = left_bytes.unwrap_or(0);
        }
        if missing.is_empty() || left_bytes.is_none() {
            out.extend_from_slice(field.whole);
            continue;
        }
        let block_start = begin_nested(&mut out, REQUEST_BLOCKS);
        let resource_start = begin_nested(&mut out, BLOCK_RESOURCE);
        for part in values(block, BLOCK_RESOURCE) {
            out.extend_from_slice(part);
        }
        out.extend_from_slice(&missing);
        end_nested(&mut out, resource_start);
        for field in fields(block).flatten().filter(|field| !field.is(BLOCK_RESOURCE)) {
            out.extend_from_slice(field.whole);
        }
        end_nested(&mut out, block_start);
    }
    out
}

/// Returns the attributes of its pod that the resource of a block, such as a `ResourceSpans`,
/// lacks. They are encoded as fields of a `Resource`. A block without items needs none.
fn missing_attributes(block: &[u8], find: FindPod<'_>) -> Vec<u8> {
    let mut missing = Vec::new();
    if values(block, BLOCK_SCOPES).all(|scope| values(scope, SCOPE_ITEMS).next().is_none()) {
        return missing;
    }
    let attributes = || {
        values(block, BLOCK_RESOURCE)
            .flat_map(|part| values(part, RESOURCE_ATTRIBUTES))
            .map(|attribute| (value(attribute, KEY_VALUE_KEY), attribute))
    };
    let mut identity = [None; 3];
    for (key, attribute) in attributes() {
        if let Some(at) = [POD_UID, POD_IP, POD_NAME].iter().position(|name| name.as_bytes() == key)
        {
            let text = value(value(attribute, KEY_VALUE_VALUE), ANY_VALUE_STRING);
            identity[at] = identity[at].or(str::from_utf8(text).ok());
        }
    }
    let [uid, ip, name] = identity;
    let Some(pod) = Pod::from_resource(uid, ip, name, find) else { return missing };
    let mut lacking: Vec<_> = pod.all_attributes().collect();
    for (own, _) in attributes() {
        lacking.retain(|(key, _)| key.as_bytes() != own);
    }
    for (key, text) in lacking {
        let attribute_start = begin_nested(&mut missing, RESOURCE_ATTRIBUTES);
        put_message(&mut missing, KEY_VALUE_KEY, key.as_bytes());
        let value_start = begin_nested(&mut missing, KEY_VALUE_VALUE);
        put_message(&mut missing, ANY_VALUE_STRING, text.as_bytes());
        end_nested(&mut missing, value_start);
        end_nested(&mut missing, attribute_start);
    }
    missing
}
