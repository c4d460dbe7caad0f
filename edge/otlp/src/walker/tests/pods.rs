//! Tests of which pod's attributes a resource gets.

use std::sync::Arc;

use prost::Message;
use tributary_traffic::otlp;

use super::counting::{request, span};
use super::oracle::{NOW, TestWalker};
use crate::pod::{
    NAMESPACE, POD_NAME, POD_UID, Pod, PodKey, WORKLOAD, add_pod_attributes, missing_pod_bytes,
};
use crate::walker::{Config, Tenant};

/// Each key finds a pod that is named after it, as are its namespace and its Deployment.
fn find(key: PodKey<'_>) -> Option<Arc<Pod>> {
    let name = match key {
        PodKey::Uid("gone") => return None,
        PodKey::Uid(_) => "by-id",
        PodKey::Ip(_) => "by-ip",
        PodKey::Sender => "sender",
    };
    let attributes = [NAMESPACE, "k8s.deployment.name"].map(|key| (key, name.to_owned())).into();
    Some(Arc::new(Pod { uid: name.into(), name: name.into(), attributes }))
}

#[test]
fn a_resource_gets_what_it_lacks_from_the_pod_that_it_names_or_else_from_the_sender() {
    let dimensions = vec![NAMESPACE.into(), WORKLOAD.into()];
    let mut walker = TestWalker::new(&Config { dimensions, instances: false, ..Config::default() });
    for (own, expected) in [
        (None, [Some("sender"); 2]),
        (Some((POD_UID, "7")), [Some("by-id"); 2]),
        (Some((POD_UID, "gone")), [None; 2]),
        (Some(("k8s.pod.ip", "10.0.0.1")), [Some("by-ip"); 2]),
        (Some((POD_NAME, "behind-a-collector")), [None; 2]),
        (Some((NAMESPACE, "own")), [Some("own"), Some("sender")]),
    ] {
        let mut request = request(vec![span("a", NOW - 1, NOW)]);
        let resource = request.resource_spans[0].resource.as_mut().unwrap();
        resource.attributes.extend(own.map(|(key, text)| otlp::text(key, text)));
        let bytes = request.encode_to_vec();
        // The same bytes from another sender must not find the first one's pod in the cache.
        for _ in 0..2 {
            let mut labels = |bytes: &[u8], pods| {
                let folded = walker.fold_with_pods(bytes, &Tenant::default(), pods);
                let (_, mut tenant) = folded.unwrap().content.tenants.pop_first().unwrap();
                let (_, content) =
                    tenant.layouts.pop_first().unwrap().1.groups.pop_first().unwrap();
                content.group.dimensions
            };
            let found = labels(&bytes, Some(&find));
            assert_eq!([found.get(NAMESPACE), found.get(WORKLOAD)], expected, "{own:?}");
            assert_eq!(labels(&bytes, Some(&|_| None)).get(WORKLOAD), None);

            // A forwarded request gets the same attributes.
            let spare_bytes = missing_pod_bytes(&bytes, &find, usize::MAX);
            let completed = add_pod_attributes(&bytes, &find, spare_bytes);
            assert_eq!(labels(&completed, None), found);
            assert!(completed.len() <= bytes.len() + spare_bytes);
            assert_eq!(missing_pod_bytes(&completed, &find, usize::MAX), 0);
            assert_eq!(missing_pod_bytes(b"\x0a\x02\x12\x00", &find, usize::MAX), 0, "no items");
            assert_eq!(add_pod_attributes(&bytes, &find, spare_bytes / 2), bytes);
        }
    }
}
