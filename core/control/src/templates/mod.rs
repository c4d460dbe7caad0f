//! The templates of span names: how operators see and change them, and how the cluster learns them
//! (decision 0092).

mod learning;
mod samples;

use std::sync::Arc;

use tributary_access::{RegistryChange, TemplateMode, TenantRegistry, TenantTemplates};
use tributary_admin_proto::{
    ChangeTemplatesRequest, RegistryChanged, SpanNameTemplate, TemplateList,
};
use tributary_model::{Limit, Tenant};
use tributary_raft::Cluster;
use tributary_runtime::{Metric, metric_specs};
use tributary_span_names::{
    ServiceTemplates, Template, TemplateChanges, TemplateMatcher, TemplateState, check_wildcards,
};
use tributary_time::Timestamp;

pub use self::learning::TemplateLearner;
use crate::error::ControlError;
use crate::registry_change::change_registry;
use crate::status::ClusterStatus;

metric_specs! {
    /// The learned templates that apply to the span names of a service. Only on the leader of the
    /// cluster metadata.
    Gauge "tributary_tenant_templates" ["tenant", "service"] => TEMPLATES;
}

/// The size limit for the templates of all tenants, which every edge gets. A tenant may have as
/// much as remains of it.
const MAX_CLUSTER_BYTES: usize = 16 << 20;
const MAX_SERVICE_NAME_BYTES: usize = 256;

pub struct Templates {
    pub(crate) cluster: Cluster,
    pub(crate) status: ClusterStatus,
    pub learner: Arc<TemplateLearner>,
}

impl Templates {
    pub fn list(&self, tenant: &Tenant) -> TemplateList {
        let registry = self.cluster.access().tenant_registry();
        let uses_learned = registry.template_mode(tenant) == TemplateMode::Apply;
        let mut templates = Vec::new();
        for (service, own) in registry.services_with_templates(tenant) {
            templates.extend(own.by_text.iter().map(|(text, template)| SpanNameTemplate {
                service: service.clone(),
                text: text.clone(),
                state: match template.state {
                    TemplateState::Learned if !uses_learned => "proposed".into(),
                    state => state.name().into(),
                },
                added_ms: template.added.as_ms(),
            }));
        }
        TemplateList { templates }
    }

    /// Applies an operator's changes to the span name templates of one service: all of them, or
    /// none.
    pub async fn change(
        &self,
        tenant: Tenant,
        request: ChangeTemplatesRequest,
    ) -> Result<RegistryChanged, ControlError> {
        let registry = self.cluster.latest_metadata().await?.tenant_registry.clone();
        let service = request.service.clone();
        if service.len() > MAX_SERVICE_NAME_BYTES {
            let problem = format!(
                "a service with templates has a name of at most {MAX_SERVICE_NAME_BYTES} bytes"
            );
            return Err(ControlError::Invalid(problem));
        }
        let known = registry.templates_of(&tenant, &service);
        let changes = changes_of_operator(request, &known, self.cluster.now())?;
        let new = changes.put.keys().filter(|text| !known.by_text.contains_key(*text));
        let bytes: usize = new.map(|text| Template::bytes(text)).sum();
        if bytes > 0 {
            let used = used_bytes(&registry, &tenant);
            Limit::NAME_TEMPLATE_BYTES.check(used + bytes).map_err(ControlError::invalid)?;
        }
        let change = RegistryChange::ChangeTemplates { tenant, service, changes };
        change_registry(&self.cluster, &self.status, change).await
    }

    pub(crate) fn collect(&self) -> Vec<Metric> {
        let registry = self.cluster.access().tenant_registry();
        let mut metrics = Vec::new();
        for tenant in registry.templates.keys() {
            if registry.template_mode(tenant) != TemplateMode::Apply {
                continue;
            }
            for (service, own) in registry.services_with_templates(tenant) {
                let learned = own.in_state(TemplateState::Learned).count();
                if learned > 0 {
                    metrics.push(TEMPLATES.with_value(&[tenant.as_str(), service], learned as f64));
                }
            }
        }
        metrics
    }
}

fn changes_of_operator(
    request: ChangeTemplatesRequest,
    known: &ServiceTemplates,
    now: Timestamp,
) -> Result<TemplateChanges, ControlError> {
    let ChangeTemplatesRequest { service, pin, reject, delete, deletes_all, .. } = request;
    let find = |text: &String| {
        known.by_text.get(text).copied().ok_or_else(|| {
            ControlError::Invalid(format!(
                "the service {service:?} has no template {text:?}: see 'tributary ctl template list'"
            ))
        })
    };
    let mut changes = TemplateChanges { is_by_operator: true, ..TemplateChanges::default() };
    if deletes_all {
        changes.removed.extend(known.by_text.keys().cloned());
    }
    for text in delete {
        find(&text)?;
        changes.removed.insert(text);
    }
    let decided = |text: &String, state| {
        let template = known.by_text.get(text);
        if template.is_none() {
            check_text(text)?;
        }
        // A kept name has no learned wildcards, even if a rule has written it with `*`.
        let template = template.filter(|known| known.state != TemplateState::Kept);
        let word_wildcards = template.map_or(u64::MAX, |known| known.word_wildcards);
        Ok::<_, ControlError>(Template { state, word_wildcards, added: now })
    };
    for text in &reject {
        // A template can be rejected before it is learned, but not corrected.
        if !pin.is_empty() {
            find(text)?;
        }
        changes.put.insert(text.clone(), decided(text, TemplateState::Rejected)?);
    }
    let mut written = TemplateMatcher::default();
    for text in &pin {
        changes.put.insert(text.clone(), decided(text, TemplateState::Pinned)?);
        if !known.by_text.contains_key(text) {
            written.add(text, u64::MAX);
        }
    }
    // Learned special cases would win over a template that the operator has written.
    let learned = known.in_state(TemplateState::Learned).map(|(text, _)| text);
    changes.removed.extend(learned.filter(|text| written.find(text).is_some()).cloned());
    Ok(changes)
}

fn check_text(template: &str) -> Result<(), ControlError> {
    Limit::LABEL_VALUE_LENGTH.check(template.len()).map_err(ControlError::invalid)?;
    if template.contains("/{") && !template.contains('*') {
        return Err(ControlError::invalid("write a parameter as *, as in 'GET /users/*'"));
    }
    check_wildcards(template).map_err(ControlError::Invalid)
}

fn used_bytes(registry: &TenantRegistry, tenant: &Tenant) -> usize {
    registry.templates.get(tenant).map_or(0, TenantTemplates::bytes)
}

/// The bytes of templates that learning may still add to a service. A service may use only as much
/// as then remains free for its tenant, and a tenant as much as remains free in the cluster. So
/// other services and the operator still have capacity.
fn free_bytes(registry: &TenantRegistry, tenant: &Tenant, service: &ServiceTemplates) -> usize {
    let tenant_bytes = used_bytes(registry, tenant);
    let cluster_bytes: usize = registry.templates.values().map(TenantTemplates::bytes).sum();
    let in_cluster = MAX_CLUSTER_BYTES.saturating_sub(cluster_bytes + tenant_bytes) / 2;
    let in_tenant =
        Limit::NAME_TEMPLATE_BYTES.allowed.saturating_sub(tenant_bytes + service.bytes()) / 2;
    in_cluster.min(in_tenant)
}
