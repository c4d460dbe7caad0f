//! Follows the pods of all namespaces, and keeps only the few attributes of each that spans get.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::pin::pin;
use std::sync::Arc;

use futures::StreamExt;
use futures::future::BoxFuture;
use k8s_openapi::api::core::v1 as core;
use kube::runtime::watcher::{Config, Event};
use kube::runtime::{WatchStreamExt, watcher};
use kube::{Api, Client, ResourceExt};
use tracing::warn;
use tributary_edge::{PodTable, Pods};
use tributary_otlp::pod::{NAMESPACE, Pod};

/// Keeps `pods` up to date, and never returns. It drops `until_listed` once it knows all pods.
pub fn watch_pods(
    client: Client,
    pods: Arc<Pods>,
    until_listed: Box<dyn Send>,
) -> BoxFuture<'static, ()> {
    Box::pin(async move {
        // Kubernetes reports a pod that has ended as deleted, since it no longer matches.
        let running = Config::default().fields("status.phase!=Succeeded,status.phase!=Failed");
        let mut events = pin!(watcher(Api::<core::Pod>::all(client), running).default_backoff());
        let mut listed = BTreeSet::new();
        let mut until_listed = Some(until_listed);
        while let Some(event) = events.next().await {
            match event {
                Ok(Event::Init) => listed.clear(),
                Ok(Event::InitApply(pod)) => {
                    listed.extend(pod.uid());
                    pods.change(|table| put(table, &pod));
                }
                Ok(Event::InitDone) => {
                    pods.change(|table| table.end_others(&std::mem::take(&mut listed)));
                    drop(until_listed.take());
                }
                Ok(Event::Apply(pod)) => pods.change(|table| put(table, &pod)),
                Ok(Event::Delete(pod)) => {
                    pods.change(|table| table.end(&pod.uid().unwrap_or_default()));
                }
                Err(error) => {
                    warn!(%error, "the pods cannot be watched, so new ones get no Kubernetes attributes: the service account must be allowed to list and watch pods");
                }
            }
        }
    })
}

fn put(table: &mut PodTable, pod: &core::Pod) {
    let node = pod.spec.as_ref().and_then(|spec| spec.node_name.clone());
    let mut attributes: Vec<_> = workload(pod).into_iter().collect();
    attributes.extend(pod.namespace().map(|namespace| (NAMESPACE, namespace)));
    attributes.extend(node.map(|node| ("k8s.node.name", node)));
    let uid = pod.uid().unwrap_or_default();
    table.put(Pod { uid, name: pod.name_any(), attributes }, own_addresses(pod));
}

/// The IP addresses that identify a pod. A pod in the network of its node has none, since it shares
/// the node's address with others.
fn own_addresses(pod: &core::Pod) -> Vec<IpAddr> {
    let is_shared = pod.spec.as_ref().is_some_and(|spec| spec.host_network == Some(true));
    if is_shared {
        return Vec::new();
    }
    let ips = pod.status.iter().flat_map(|status| status.pod_ips.iter().flatten());
    ips.filter_map(|ip| ip.ip.parse().ok()).collect()
}

/// The attribute and the name of the workload that owns a pod, such as `k8s.deployment.name` and
/// `web-shop`. The names of Deployments and CronJobs follow from those of their ReplicaSets and
/// Jobs, which then need not be watched.
fn workload(pod: &core::Pod) -> Option<(&'static str, String)> {
    let owner = pod.owner_references().iter().find(|owner| owner.controller == Some(true))?;
    let (stem, suffix) = owner.name.rsplit_once('-').unwrap_or_default();
    let has_template_hash =
        pod.labels().get("pod-template-hash").is_some_and(|hash| hash == suffix);
    // A CronJob appends the minutes since 1970.
    let has_minutes = suffix.len() == 8 && suffix.parse().is_ok_and(|at: u32| at > 28_000_000);
    let (attribute, name) = match owner.kind.as_str() {
        "ReplicaSet" if has_template_hash => ("k8s.deployment.name", stem),
        "ReplicaSet" => ("k8s.replicaset.name", &*owner.name),
        "StatefulSet" => ("k8s.statefulset.name", &*owner.name),
        "DaemonSet" => ("k8s.daemonset.name", &*owner.name),
        "Job" if has_minutes => ("k8s.cronjob.name", stem),
        "Job" => ("k8s.job.name", &*owner.name),
        _ => return None,
    };
    Some((attribute, name.into()))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn the_workload_keeps_its_name_over_rollouts_and_scheduled_jobs() {
        for (kind, owner, attribute, name) in [
            ("ReplicaSet", "web-shop-7d4b9c", "k8s.deployment.name", "web-shop"),
            ("ReplicaSet", "web-shop", "k8s.replicaset.name", "web-shop"),
            ("Job", "report-29973600", "k8s.cronjob.name", "report"),
            ("Job", "migrate-20261228", "k8s.job.name", "migrate-20261228"),
        ] {
            let owner = json!({ "apiVersion": "", "uid": "", "kind": kind, "name": owner, "controller": true });
            let labels = json!({ "pod-template-hash": "7d4b9c" });
            let pod = json!({ "metadata": { "labels": labels, "ownerReferences": [owner] } });
            let pod = serde_json::from_value(pod).unwrap();
            assert_eq!(workload(&pod), Some((attribute, name.into())));
        }
    }
}
