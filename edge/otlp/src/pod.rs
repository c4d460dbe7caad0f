//! The Kubernetes pod from which spans and logs come. Its attributes complete those of their
//! resource.

use std::net::IpAddr;
use std::sync::Arc;

use crate::fields::{begin_nested, end_nested, fields, put_message, value, values};

pub const POD_NAME: &str = "k8s.pod.name";
pub const POD_UID: &str = "k8s.pod.uid";
pub const POD_IP: &str = "k8s.pod.ip";
pub const NAMESPACE: &str = "k8s.namespace.name";
/// The dimension that stands for the name of a pod's Deployment, StatefulSet, DaemonSet, CronJob or
/// Job.
pub const WORKLOAD: &str = "k8s.workload.name";

const REQUEST_BLOCKS: u32 = 1;
const BLOCK_RESOURCE: u32 = 1;
const RESOURCE_ATTRIBUTES: u32 = 1;
const KEY_VALUE_KEY: u32 = 1;
const KEY_VALUE_VALUE: u32 = 2;
const ANY_VALUE_STRING: u32 = 1;
/// The most bytes by which the keys and lengths of a block and its resource grow.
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

/// The pods of a Kubernetes cluster.
pub trait PodLookup {
    /// `sender` is the address from which the request has come.
    fn find(&self, key: PodKey<'_>, sender: Option<IpAddr>) -> Option<Arc<Pod>>;
}

impl Pod {
    pub(crate) fn all_attributes(&self) -> impl Iterator<Item = (&'static str, &String)> {
        let others = self.attributes.iter().map(|(name, text)| (*name, text));
        [(POD_NAME, &self.name), (POD_UID, &self.uid)].into_iter().chain(others)
    }

    /// The pod that a resource with this id, IP address and name stands for, or else the sender of
    /// the request. A Collector that passes on the spans of other pods is not their pod.
    pub(crate) fn of_resource(
        [uid, ip, name]: [Option<&str>; 3],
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

/// The most bytes that [`add_pod_attributes`] adds to a request. It is 0 if no resource lacks an
/// attribute of its pod.
pub fn missing_pod_bytes(request: &[u8], find: FindPod<'_>) -> usize {
    let missing = values(request, REQUEST_BLOCKS).map(|block| missing_attributes(block, find));
    missing.filter(|missing| !missing.is_empty()).map(|missing| missing.len() + FRAME_BYTES).sum()
}

/// Copies a valid request of any signal, and gives each resource the attributes of its pod that it
/// lacks. The copy grows by at most `room_bytes`, and resources beyond that stay as they are.
pub fn add_pod_attributes(request: &[u8], find: FindPod<'_>, mut room_bytes: usize) -> Vec<u8> {
    let mut out = Vec::with_capacity(request.len() + room_bytes);
    for field in fields(request).flatten() {
        let block = field.value;
        let missing =
            if field.is(REQUEST_BLOCKS) { missing_attributes(block, find) } else { Vec::new() };
        if missing.is_empty() || missing.len() + FRAME_BYTES > room_bytes {
            out.extend_from_slice(field.whole);
            continue;
        }
        room_bytes -= missing.len() + FRAME_BYTES;
        let block_start = begin_nested(&mut out, REQUEST_BLOCKS);
        let resource_start = begin_nested(&mut out, BLOCK_RESOURCE);
        values(block, BLOCK_RESOURCE).for_each(|part| out.extend_from_slice(part));
        out.extend_from_slice(&missing);
        end_nested(&mut out, resource_start);
        let others = fields(block).flatten().filter(|field| !field.is(BLOCK_RESOURCE));
        others.for_each(|field| out.extend_from_slice(field.whole));
        end_nested(&mut out, block_start);
    }
    out
}

/// The attributes that the resource of a block lacks, encoded as its fields.
fn missing_attributes(block: &[u8], find: FindPod<'_>) -> Vec<u8> {
    let attribute = |key: &str| {
        let mut all = values(block, BLOCK_RESOURCE).flat_map(|it| values(it, RESOURCE_ATTRIBUTES));
        all.find(|attribute| value(attribute, KEY_VALUE_KEY) == key.as_bytes())
    };
    let text = |key: &str| {
        str::from_utf8(value(value(attribute(key)?, KEY_VALUE_VALUE), ANY_VALUE_STRING)).ok()
    };
    let mut missing = Vec::new();
    let Some(pod) = Pod::of_resource([POD_UID, POD_IP, POD_NAME].map(text), find) else {
        return missing;
    };
    for (key, text) in pod.all_attributes().filter(|(key, _)| attribute(key).is_none()) {
        let attribute_start = begin_nested(&mut missing, RESOURCE_ATTRIBUTES);
        put_message(&mut missing, KEY_VALUE_KEY, key.as_bytes());
        let value_start = begin_nested(&mut missing, KEY_VALUE_VALUE);
        put_message(&mut missing, ANY_VALUE_STRING, text.as_bytes());
        end_nested(&mut missing, value_start);
        end_nested(&mut missing, attribute_start);
    }
    missing
}
