//! How an edge reads the tenant registry of cores that run a later release.

use tributary_span_names::TemplateState;

use super::messages::role::Kind;
use super::{Field, decode_message, messages};
use crate::cardinality::TemplateMode;
use crate::key::Scope;
use crate::tenant_registry::TenantRegistry;

impl TenantRegistry {
    /// Decodes a tenant registry, and skips the roles, scopes and modes that this build does not
    /// know. An edge that refused the whole registry for one of them would go on accepting revoked
    /// API keys.
    pub fn decode_known(encoded: &[u8]) -> Option<Self> {
        let mut message: messages::TenantRegistry = decode_message(encoded)?;
        message.keys.retain(|_, key| {
            let mut role = key.role.as_mut().and_then(|role| role.kind.as_mut());
            if let Some(Kind::Tenants(role)) = &mut role {
                role.scopes.retain(|word| Scope::named(word).is_some());
            }
            role.is_some()
        });
        for rules in message.tenants.values_mut().filter_map(|spec| spec.metrics.as_mut()) {
            if rules.templates as usize >= TemplateMode::ALL.len() {
                rules.templates = TemplateMode::default() as u32;
            }
        }
        for service in
            message.templates.values_mut().flat_map(|tenant| tenant.by_service.values_mut())
        {
            service.by_text.retain(|_, template| TemplateState::named(&template.state).is_some());
        }
        Self::from_field(message)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::secret::Fingerprint;
    use crate::stored::{Stored, encode_message};

    fn registry(roles: Vec<Option<Kind>>) -> bytes::Bytes {
        let mut message = messages::TenantRegistry { version: 7, ..Default::default() };
        for (secret, kind) in ["first", "second"].into_iter().zip(roles) {
            let key = messages::Key { role: Some(messages::Role { kind }), ..Default::default() };
            message.keys.insert(Fingerprint::digest(secret).to_string(), key);
        }
        encode_message(&message)
    }

    fn with_scopes(scopes: &[&str]) -> Option<Kind> {
        let scopes = scopes.iter().map(ToString::to_string).collect();
        Some(Kind::Tenants(messages::Tenants { tenants: vec!["shop".into()], scopes }))
    }

    #[test]
    fn an_edge_ignores_the_roles_and_scopes_of_a_later_release() {
        let later = registry(vec![with_scopes(&["write", "annotate"]), None]);
        let known = TenantRegistry::decode(&registry(vec![with_scopes(&["write"])])).unwrap();
        assert_eq!(TenantRegistry::decode(&later), None);
        assert_eq!(TenantRegistry::decode_known(&later), Some(known));
    }
}
