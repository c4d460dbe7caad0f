//! The section `kubernetes`: what a node that runs in a pod asks of the Kubernetes API.

use std::collections::BTreeMap;

use tributary_model::{EdgeScope, Tenant};

use crate::checks::Checks;
use crate::yaml::section;

/// The maximum length of an installation's name. A node is named after its pod, whose name adds the
/// role and a number to it.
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
        /// The tenants in the scope with which those edges join. Empty: all tenants.
        pub edge_tenants: Vec<String> = Vec::new(),
        /// The external labels in that scope.
        pub edge_labels: BTreeMap<String, String> = BTreeMap::new(),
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
        for tenant in &self.edge_tenants {
            checks.tenant("edge_tenants", tenant);
        }
        if let Some(Err(problem)) = self.edge_scope().as_ref().map(EdgeScope::check) {
            checks.invalid("edge_labels", problem, "a valid scope");
        }
    }

    /// The scope of the edges that join by their service account, or `None` if neither
    /// `edge_tenants` nor `edge_labels` restricts them.
    pub fn edge_scope(&self) -> Option<EdgeScope> {
        let tenants = self.edge_tenants.iter().filter_map(|name| Tenant::new(name).ok());
        let scope = EdgeScope {
            tenants: (!self.edge_tenants.is_empty()).then(|| tenants.collect()),
            labels: self.edge_labels.clone(),
            ..EdgeScope::default()
        };
        (scope != EdgeScope::default()).then_some(scope)
    }
}
