//! Decides whether a request may do what it asks for, and for which tenant.

use std::collections::BTreeSet;
use std::slice;

use http::{HeaderMap, StatusCode};
use thiserror::Error;
use tributary_model::Tenant;
use tributary_time::Timestamp;

use crate::credentials::{key_in, tenant_in};
use crate::key::{Principal, Role, Scope};
use crate::secret::Fingerprint;
use crate::tenant_registry::TenantRegistry;

/// The most tenants that one query may read.
const MAX_LISTED_TENANTS: usize = 32;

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
    /// The scope `read` for each tenant of the request, which may list several, as in `a|b`.
    ReadTenants,
    /// Reading rules. It needs the scope `read` or `rules` for the tenant of the request, or an
    /// operator's API key, which may be read-only.
    ReadRules,
    /// Changing rules. It needs the scope `rules` for the tenant of the request, or an operator's
    /// API key that is not read-only. The caller counts as an operator only in the second case.
    ChangeRules,
    /// An operator's API key, which may be read-only.
    Observe,
    /// An operator's API key that is not read-only.
    Operate,
}

impl Permission {
    /// Whether each request that needs this permission leaves a record in the audit log.
    pub fn is_audited(self) -> bool {
        matches!(
            self,
            Permission::Operate | Permission::ChangeRules | Permission::Data(Scope::Delete)
        )
    }
}

/// The sender of an authorized request, and the tenant for which it acts.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Caller {
    /// The tenant that is charged for the resources that the request uses. With
    /// [`Permission::Data`], the request may also use its data.
    pub tenant: Tenant,
    /// Whether the response may contain the cluster status and the names of other tenants.
    pub is_operator: bool,
    /// All tenants of a request that lists several. Otherwise it is empty.
    pub listed: Vec<Tenant>,
    /// Who has sent the request, such as `key:grafana`. It is empty if the port asks for nothing.
    pub name: String,
}

impl Caller {
    pub fn new(tenant: Tenant, is_operator: bool) -> Self {
        Caller { tenant, is_operator, ..Caller::default() }
    }
}

/// Why a request is not allowed. No message repeats what the client has sent.
#[derive(Clone, Debug, Error, PartialEq, Eq)]
pub enum Denied {
    #[error("this node has not received the API keys of its cluster yet; try again")]
    NoRegistry,
    #[error(
        "the request has no API key: send one as 'Authorization: Bearer KEY', as 'X-API-Key: KEY', or as the password of Basic \
         authentication. A cookie counts only with 'X-Requested-With: tributary'"
    )]
    NoKey,
    #[error(
        "the API key is unknown or was revoked. Edges accept an operator's API key only if it is read-only"
    )]
    UnknownKey,
    #[error(
        "the API key is unknown, was revoked, or is for a tenant outside the scope of this edge: see 'tributary ctl edge list'"
    )]
    UnknownKeyInScope,
    #[error(
        "the tenant is outside the scope of this edge: use another edge, or ask an operator to run 'tributary ctl edge scope'"
    )]
    OutsideScope,
    #[error(
        "this port asks for no API key, so web pages of other origins cannot use it: see receivers.cors and listen.allowed_hosts"
    )]
    OtherOrigin,
    #[error(
        "this port asks for no API key, so it serves only known host names: use localhost or an IP address, or add the name in the header Host to listen.allowed_hosts"
    )]
    OtherHost,
    #[error("the API key has expired: ask an operator for a new one")]
    Expired,
    #[error("the API key lacks the scope {}: ask an operator for one that has it", .0.word())]
    LacksScope(Scope),
    #[error("the credential is for several tenants: name one in the header X-Scope-OrgID")]
    TenantNotNamed,
    #[error(
        "the API key is not for the tenant that the header X-Scope-OrgID or X-Tenant-ID names, or the option --tenant of ctl"
    )]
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
    #[error("only queries and listings can have several tenants: name one in X-Scope-OrgID")]
    SeveralTenants,
    #[error("X-Scope-OrgID may list at most {MAX_LISTED_TENANTS} tenants")]
    TooManyTenants,
    #[error(
        "{name:.200} lacks {lacking}: ask an operator to check oidc.groups or listen.client_certificates"
    )]
    NotGranted { name: String, lacking: &'static str },
    #[error("the client certificate has expired: connect again with a new one")]
    CertificateExpired,
    #[error("the sign-in has expired, and has to be refreshed")]
    PrincipalExpired,
    #[error("{0}")]
    NotSignedIn(String),
    #[error(
        "the sign-in cannot be checked, since the OpenID provider or most cores do not respond: try again, or use an API key"
    )]
    SignInUnavailable,
}

impl Denied {
    pub fn status(&self) -> StatusCode {
        match self {
            // OTLP clients would drop their spans after 401.
            Denied::NoRegistry | Denied::SignInUnavailable | Denied::CertificateExpired => {
                StatusCode::SERVICE_UNAVAILABLE
            }
            Denied::NoKey
            | Denied::UnknownKey
            | Denied::UnknownKeyInScope
            | Denied::Expired
            | Denied::PrincipalExpired
            | Denied::NotSignedIn(_) => StatusCode::UNAUTHORIZED,
            _ => StatusCode::FORBIDDEN,
        }
    }

    fn lacking(&self) -> &'static str {
        match self {
            Denied::NoOperator => "the role operator",
            Denied::ReadOnly => "the role of a full operator",
            Denied::LacksScope(_) => "an existing tenant with the scope that this request needs",
            _ => "access to the tenant of this request",
        }
    }
}

/// The state that a node needs to authorize a request.
pub(crate) struct Authorizer<'a> {
    pub(crate) tenant_registry: &'a TenantRegistry,
    /// The API key with which the process checks its own ports.
    pub(crate) probe_key: Fingerprint,
    pub(crate) now: Timestamp,
    /// The user or client certificate that the port has authenticated in place of an API key.
    pub(crate) principal: Option<&'a Principal>,
}

impl Authorizer<'_> {
    pub(crate) fn authorize(
        &self,
        policy: KeyPolicy,
        headers: &HeaderMap,
        wanted: Permission,
    ) -> Result<Caller, Denied> {
        let sent = key_in(headers).map(Fingerprint::digest);
        let named = tenant_in(headers);
        let list = named.filter(|names| names.contains('|'));
        match (wanted, list) {
            (Permission::ReadTenants, Some(list)) => self.for_list(policy, sent, list),
            (Permission::ReadTenants, None) => {
                self.for_one(policy, sent, named, Permission::Data(Scope::Read))
            }
            (Permission::Data(_) | Permission::ReadRules | Permission::ChangeRules, Some(_)) => {
                self.for_one(policy, sent, None, Permission::AnyKey)?;
                Err(Denied::SeveralTenants)
            }
            _ => self.for_one(policy, sent, named, wanted),
        }
    }

    /// Authorizes a read of several tenants, listed as `a|b`. It is allowed if a read of each would
    /// be.
    fn for_list(
        &self,
        policy: KeyPolicy,
        sent: Option<Fingerprint>,
        list: &str,
    ) -> Result<Caller, Denied> {
        if list.split('|').nth(MAX_LISTED_TENANTS).is_some() {
            return Err(Denied::TooManyTenants);
        }
        let mut first = None;
        let mut listed = Vec::new();
        for name in list.split('|').collect::<BTreeSet<_>>() {
            let caller = self.for_one(policy, sent, Some(name), Permission::Data(Scope::Read))?;
            // On loopback, an unknown name would stand for the tenant `default`.
            if caller.tenant.as_str() != name {
                return Err(Denied::OtherTenant);
            }
            listed.push(caller.tenant.clone());
            first.get_or_insert(caller);
        }
        Ok(Caller { listed, ..first.expect("a split has at least one part") })
    }

    fn for_one(
        &self,
        policy: KeyPolicy,
        sent: Option<Fingerprint>,
        named: Option<&str>,
        wanted: Permission,
    ) -> Result<Caller, Denied> {
        let decided = self.without_scope(policy, sent, named, wanted);
        let Some(own) = self.tenant_registry.tenants_in_scope() else { return decided };
        if !matches!(wanted, Permission::Data(_)) || sent == Some(self.probe_key) {
            return decided;
        }
        match decided {
            Err(Denied::NoKey) => Err(Denied::NoKey),
            Err(Denied::UnknownKey) => Err(Denied::UnknownKeyInScope),
            _ if named.is_some_and(|name| !own.contains(name)) => Err(Denied::OutsideScope),
            Ok(caller) if !own.contains(&caller.tenant) => Err(Denied::OutsideScope),
            // The request of another tenant would count as one of `default`.
            Ok(_)
                if policy == KeyPolicy::Optional
                    && sent.is_some_and(|sent| !self.tenant_registry.keys.contains_key(&sent)) =>
            {
                Err(Denied::UnknownKeyInScope)
            }
            decided => decided,
        }
    }

    fn without_scope(
        &self,
        policy: KeyPolicy,
        sent: Option<Fingerprint>,
        named: Option<&str>,
        wanted: Permission,
    ) -> Result<Caller, Denied> {
        if sent == Some(self.probe_key)
            && !matches!(wanted, Permission::Operate | Permission::ChangeRules)
        {
            return Ok(Caller::new(Tenant::system(), true));
        }
        let is_operator = policy != KeyPolicy::Ignored || named.is_none();
        let tenant = match (policy, wanted) {
            (KeyPolicy::Required, _) => return self.with_credential(sent, named, wanted),
            (_, Permission::Observe | Permission::Operate) if !is_operator => {
                return Err(Denied::NoOperator);
            }
            (KeyPolicy::Ignored, Permission::AnyKey) => {
                let tenant = named.and_then(|name| Tenant::new(name).ok()).unwrap_or_default();
                return Ok(Caller::new(tenant, is_operator));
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
        let is_read = matches!(wanted, Permission::Data(Scope::Read) | Permission::ReadRules);
        if tenant.is_system() && !is_read && !(is_operator && wanted == Permission::ChangeRules) {
            return Err(Denied::SystemTenant);
        }
        Ok(Caller::new(tenant, is_operator))
    }

    fn with_credential(
        &self,
        sent: Option<Fingerprint>,
        named: Option<&str>,
        wanted: Permission,
    ) -> Result<Caller, Denied> {
        if (sent.is_some() || self.principal.is_some()) && self.tenant_registry.version == 0 {
            return Err(Denied::NoRegistry);
        }
        if let Some(Principal { name, roles, expires }) = self.principal {
            if *expires <= self.now {
                return Err(Denied::PrincipalExpired);
            }
            return match self.with_roles(roles, named, wanted) {
                Ok(caller) => Ok(Caller { name: name.clone(), ..caller }),
                Err(Denied::TenantNotNamed) => Err(Denied::TenantNotNamed),
                Err(denied) => {
                    Err(Denied::NotGranted { name: name.clone(), lacking: denied.lacking() })
                }
            };
        }
        let key = self.tenant_registry.keys.get(&sent.ok_or(Denied::NoKey)?);
        let key = key.ok_or(Denied::UnknownKey)?;
        if key.expires.is_some_and(|expires| expires <= self.now) {
            return Err(Denied::Expired);
        }
        let caller = self.with_roles(slice::from_ref(&key.role), named, wanted)?;
        Ok(Caller { name: format!("key:{}", key.name), ..caller })
    }

    /// Checks that `roles` grant the permission, and picks the tenant. API keys, users and client
    /// certificates all go through this check.
    fn with_roles(
        &self,
        roles: &[Role],
        named: Option<&str>,
        wanted: Permission,
    ) -> Result<Caller, Denied> {
        let is_operator = roles.iter().any(Role::is_operator);
        let may_operate = roles.contains(&Role::Operator { is_read_only: false });
        let any_tenant =
            || named.map_or(Ok(Tenant::default()), Tenant::new).map_err(|_| Denied::InvalidTenant);
        let with_scope = |scope| self.tenant_registry.tenants_of(roles, scope);
        let pick_with = |scope| match pick(&with_scope(scope), named) {
            Err(_) if roles.iter().all(Role::is_operator) => Err(Denied::OperatorKey),
            Err(_) if with_scope(scope).is_empty() => Err(Denied::LacksScope(scope)),
            picked => picked,
        };
        let tenant = match wanted {
            Permission::Observe | Permission::Operate if !is_operator => {
                return Err(Denied::NoOperator);
            }
            Permission::Operate if !may_operate => return Err(Denied::ReadOnly),
            Permission::Observe | Permission::Operate => Tenant::system(),
            Permission::AnyKey => {
                let tenants: BTreeSet<_> = Scope::ALL.into_iter().flat_map(with_scope).collect();
                let tenant = named.and_then(|name| tenants.get(name)).or(tenants.first());
                tenant.cloned().ok_or(Denied::OtherTenant)?
            }
            Permission::Data(scope) => pick_with(scope)?,
            Permission::ReadTenants => pick_with(Scope::Read)?,
            Permission::ReadRules if is_operator => any_tenant()?,
            Permission::ReadRules => match &with_scope(Scope::Rules) | &with_scope(Scope::Read) {
                none if none.is_empty() => return Err(Denied::LacksScope(Scope::Rules)),
                tenants => pick(&tenants, named)?,
            },
            Permission::ChangeRules if may_operate => any_tenant()?,
            Permission::ChangeRules if roles.iter().all(Role::is_operator) => {
                return Err(Denied::ReadOnly);
            }
            Permission::ChangeRules => return Ok(Caller::new(pick_with(Scope::Rules)?, false)),
        };
        Ok(Caller::new(tenant, is_operator))
    }

    fn known_tenant(&self, sent: Option<Fingerprint>, named: Option<&str>) -> Option<Tenant> {
        let named = named.and_then(|name| Tenant::new(name).ok());
        if let Some(tenant) = named
            && self.tenant_registry.has_tenant(&tenant)
        {
            return Some(tenant);
        }
        match &self.tenant_registry.keys.get(&sent?)?.role {
            Role::Tenants { tenants, .. } => pick(tenants, None).ok(),
            Role::Operator { .. } => None,
        }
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
