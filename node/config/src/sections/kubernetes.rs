//! The section `kubernetes`: what a node that runs in a pod asks of the Kubernetes API.

use crate::checks::Checks;
use crate::yaml::section;

/// A node is named after its pod, whose name adds the role and a number.
const MAX_NAME_BYTES: usize = 40;

section! {
    /// For nodes that run in Kubernetes. The Helm chart sets these fields.
    pub struct Kubernetes {
        /// The name of the installation. If it is set, pods join by the service accounts NAME-core
        /// and NAME-edge, the cores publish their CA in the ConfigMap NAME-ca, and they apply the
        /// ConfigMap NAME-declarations.
        pub name: String = String::new(),
        /// The label app.kubernetes.io/instance of the ConfigMap NAME-ca.
        pub instance: String = String::new(),
        /// The host names in the certificates of the edges that join by their service account. Only
        /// cores read it.
        pub edge_hosts: Vec<String> = Vec::new(),
        /// Whether spans get the namespace, workload, name and node of their pod. It adds the
        /// dimensions k8s.namespace.name and k8s.workload.name.
        pub attributes: bool = false,
    }
}

impl Kubernetes {
    pub(crate) fn check(&self, checks: &mut Checks) {
        let is_allowed = |c: u8| c.is_ascii_lowercase() || c.is_ascii_digit() || c == b'-';
        if self.name.len() > MAX_NAME_BYTES || !self.name.bytes().all(is_allowed) {
            checks.invalid(
                "name",
                &self.name,
                format!("at most {MAX_NAME_BYTES} of a-z, 0-9 and -"),
            );
        }
        checks.count("edge_hosts", self.edge_hosts.len(), 0..=64);
    }
}
