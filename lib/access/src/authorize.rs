//! Decides whether a request may do what it asks for, and for which tenant.

use std::collections::BTreeSet;

use http::{HeaderMap, StatusCode};
use thiserror::Error;
use tributary_model::Tenant;

use crate::credentials::{key_in, tenant_in};
use crate::key::{Key, Role, Scope};
use crate::secret::Fingerprint;
use crate::tenant_registry::TenantRegistry;

/// The policy by which a port finds the tenant of a request.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum KeyPolicy {
    /// Every request is allowed, as on loopback. An API key or a header picks a tenant if the
    /// cluster knows it, and all other requests belong to `default`.
    #[default]
    Optional,
    /// A proxy in front of the node checks the clients. The header names any tenant, and a request
    /// without it is an operator's.
    Ignored,
    Required,
}

/// The permission that a route requires.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Permission {
    /// Any valid API key.
    AnyKey,
    /// An API key with this scope for the tenant of the request.
    Data(Scope),
    /// An operator's API key, which may be read-only.
    Observe,
    /// An operator's API key that is not read-only.
    Operate,
}

/// A request that is allowed.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Caller {
    /// The tenant to whose shares the request counts. With [`Permission::Data`], the request may
    /// also use its data.
    pub tenant: Tenant,
    /// Whether the response may contain the cluster status and the names of other tenants.
    pub is_operator: bool,
}

/// Why a request is not allowed. No message repeats what the client has sent.
#[derive(Clone, Debug, Error, PartialEq, Eq)]
pub enum Denied {
    #[error("this node has not received the API keys of its cluster yet; try again")]
    NoRegistry,
    #[error(
        "the request has no API key: send one as 'Authorization: Bearer KEY', as 'X-API-Key: KEY', or as the password of Basic \
         authentication"
    )]
    NoKey,
    #[error(
        "the API key is unknown or was revoked. Edges accept an operator's API key only if it is read-only"
    )]
    UnknownKey,
    #[error("the API key has expired: ask an operator for a new one")]
    Expired,
    #[error("the API key may not {}: ask an operator for one that may", .0.word())]
    LacksScope(Scope),
    #[error("the API key is for several tenants: name one in the header X-Scope-OrgID")]
    TenantNotNamed,
    #[error("the API key is not for the tenant that the header X-Scope-OrgID or X-Tenant-ID names")]
    OtherTenant,
    #[error("X-Scope-OrgID or X-Tenant-ID must name one tenant, by 1 to 64 of a-z, 0-9, - and _")]
    InvalidTenant,
    #[error("the tenant system holds the cluster's own metrics, which can only be read")]
    SystemTenant,
    #[error("this needs an operator's API key")]
    NoOperator,
    #[error("this needs an operator's API key that is not read-only")]
    ReadOnly,
    #[error("an operator's API key can only read the tenant system: use an API key of the tenant")]
    OperatorKey,
}

impl Denied {
    pub fn status(&self) -> StatusCode {
        match self {
            // OTLP clients would drop their spans after 401.
            Denied::NoRegistry => StatusCode::SERVICE_UNAVAILABLE,
            Denied::NoKey | Denied::UnknownKey | Denied::Expired => StatusCode::UNAUTHORIZED,
            _ => StatusCode::FORBIDDEN,
        }
    }
}

/// The state that a node needs to authorize a request.
pub(crate) struct Authorizer<'a> {
    pub(crate) tenant_registry: &'a TenantRegistry,
    /// The API key with which the process checks its own ports.
    pub(crate) probe_key: Fingerprint,
    pub(crate) now_ms: i64,
}

impl Authorizer<'_> {
    pub(crate) fn authorize(
        &self,
        policy: KeyPolicy,
        headers: &HeaderMap,
        wanted: Permission,
    ) -> Result<Caller, Denied> {
        let sent = key_in(headers).map(Fingerprint::of);
        let named = tenant_in(headers);
        if sent == Some(self.probe_key) && wanted != Permission::Operate {
            return Ok(Caller { tenant: Tenant::system(), is_operator: true });
        }
        let is_operator = policy != KeyPolicy::Ignored || named.is_none();
        let tenant = match (policy, wanted) {
            (KeyPolicy::Required, _) => return with_key(self.valid_key(sent)?, named, wanted),
            (_, Permission::Observe | Permission::Operate) if !is_operator => {
                return Err(Denied::NoOperator);
            }
            (KeyPolicy::Ignored, Permission::AnyKey) => {
                let tenant = named.and_then(|name| Tenant::new(name).ok()).unwrap_or_default();
                return Ok(Caller { tenant, is_operator });
            }
            (_, Permission::AnyKey | Permission::Observe | Permission::Operate) => {
                Tenant::default()
            }
            (KeyPolicy::Optional, _) if sent.is_none() && named.is_none() => Tenant::default(),
            (_, _) if self.tenant_registry.version == 0 => return Err(Denied::NoRegistry),
            (KeyPolicy::Optional, _) => self.known_tenant(sent, named).unwrap_or_default(),
            (KeyPolicy::Ignored, _) => {
                let tenant = named.map(Tenant::new).transpose();
                tenant.map_err(|_| Denied::InvalidTenant)?.unwrap_or_default()
            }
        };
        if tenant.is_system() && wanted != Permission::Data(Scope::Read) {
            return Err(Denied::SystemTenant);
        }
        Ok(Caller { tenant, is_operator })
    }

    fn valid_key(&self, sent: Option<Fingerprint>) -> Result<&Key, Denied> {
        let sent = sent.ok_or(Denied::NoKey)?;
        if self.tenant_registry.version == 0 {
            return Err(Denied::NoRegistry);
        }
        let key = self.tenant_registry.keys.get(&sent).ok_or(Denied::UnknownKey)?;
        if key.expires_ms.is_some_and(|expires_ms| expires_ms <= self.now_ms) {
            return Err(Denied::Expired);
        }
        Ok(key)
    }

    fn known_tenant(&self, sent: Option<Fingerprint>, named: Option<&str>) -> Option<Tenant> {
        let named = named.and_then(|name| Tenant::new(name).ok());
        named.filter(|tenant| self.tenant_registry.has_tenant(tenant)).or_else(|| {
            match &self.tenant_registry.keys.get(&sent?)?.role {
                Role::Tenants { tenants, .. } => pick(tenants, None).ok(),
                Role::Operator { .. } => None,
            }
        })
    }
}

fn with_key(key: &Key, named: Option<&str>, wanted: Permission) -> Result<Caller, Denied> {
    match (&key.role, wanted) {
        (Role::Tenants { .. }, Permission::Observe | Permission::Operate) => {
            Err(Denied::NoOperator)
        }
        (Role::Tenants { tenants, .. }, Permission::AnyKey) => {
            let tenant = named.and_then(|name| tenants.get(name)).or(tenants.first());
            Ok(Caller { tenant: tenant.cloned().unwrap_or_default(), is_operator: false })
        }
        (Role::Tenants { tenants, scopes }, Permission::Data(scope)) => {
            if !scopes.contains(&scope) {
                return Err(Denied::LacksScope(scope));
            }
            Ok(Caller { tenant: pick(tenants, named)?, is_operator: false })
        }
        (Role::Operator { is_read_only: true }, Permission::Operate) => Err(Denied::ReadOnly),
        (Role::Operator { .. }, Permission::Data(scope))
            if scope != Scope::Read || named.is_some_and(|name| name != Tenant::SYSTEM) =>
        {
            Err(Denied::OperatorKey)
        }
        (Role::Operator { .. }, _) => Ok(Caller { tenant: Tenant::system(), is_operator: true }),
    }
}

fn pick(tenants: &BTreeSet<Tenant>, named: Option<&str>) -> Result<Tenant, Denied> {
    let tenant = match named {
        Some(name) => tenants.get(name).ok_or(Denied::OtherTenant),
        None if tenants.len() > 1 => Err(Denied::TenantNotNamed),
        None => tenants.first().ok_or(Denied::TenantNotNamed),
    };
    tenant.cloned()
}
