//! The handlers for `tributary ctl key`, which manages API keys.

use tonic::Status;
use tributary_access::{Fingerprint, Key, RegistryChange, Role, Scope};
use tributary_model::Tenant;
use tributary_proto::admin::{CreateKeyRequest, KeyInfo, RegistryChanged};
use tributary_proto::{Clock, SystemClock};
use tributary_raft::{Cluster, MetadataCommand};

use super::changes::{change, change_registry};

/// The name of the operator key that a new cluster has, and that `tributary ctl key recover` replaces.
const OPERATOR: &str = "operator";
const MAX_NAME_BYTES: usize = 64;

pub(crate) async fn put_operator_key(
    cluster: &Cluster,
    fingerprint: Fingerprint,
) -> Result<RegistryChanged, Status> {
    let role = Role::Operator { is_read_only: false };
    let key =
        Key { name: OPERATOR.into(), role, created_ms: SystemClock.now_ms(), expires_ms: None };
    change_registry(cluster, RegistryChange::PutKey { fingerprint, key, replace: true }).await
}

pub(super) fn list(cluster: &Cluster) -> Vec<KeyInfo> {
    let info = |Key { name, role, created_ms, expires_ms }| {
        let key = KeyInfo { name, created_ms, expires_ms, ..KeyInfo::default() };
        match role {
            Role::Operator { is_read_only } => KeyInfo { is_operator: true, is_read_only, ..key },
            Role::Tenants { tenants, scopes } => KeyInfo {
                tenants: tenants.iter().map(ToString::to_string).collect(),
                scopes: scopes.into_iter().map(|scope| scope.word().to_owned()).collect(),
                ..key
            },
        }
    };
    let mut keys: Vec<_> =
        cluster.node.access.tenant_registry().keys.values().cloned().map(info).collect();
    keys.sort_by(|a, b| a.name.cmp(&b.name));
    keys
}

pub(super) async fn create(
    cluster: &Cluster,
    request: CreateKeyRequest,
) -> Result<RegistryChanged, Status> {
    let fingerprint = Fingerprint::try_from(request.sha256).map_err(Status::invalid_argument)?;
    let key = read_key(request.key.unwrap_or_default()).map_err(Status::invalid_argument)?;
    change_registry(cluster, RegistryChange::PutKey { fingerprint, key, replace: false }).await
}

pub(super) async fn revoke(cluster: &Cluster, name: &str) -> Result<RegistryChanged, Status> {
    change(cluster, MetadataCommand::Barrier).await?;
    let fingerprint = cluster.node.state().tenant_registry.key_named(name);
    let fingerprint = fingerprint.ok_or_else(|| {
        Status::not_found(format!("there is no API key {name:?}: see 'tributary ctl key list'"))
    })?;
    change_registry(cluster, RegistryChange::RevokeKey { fingerprint }).await
}

fn read_key(info: KeyInfo) -> Result<Key, String> {
    let KeyInfo { name, tenants, scopes, is_operator, is_read_only, expires_ms, .. } = info;
    let is_allowed = |c: u8| c.is_ascii_alphanumeric() || b"-_.".contains(&c);
    if !(1..=MAX_NAME_BYTES).contains(&name.len()) || !name.bytes().all(is_allowed) {
        return Err(format!(
            "the name of an API key has 1 to {MAX_NAME_BYTES} letters, digits, '-', '_' and '.'"
        ));
    }
    let scope = |word: &String| {
        let found = Scope::ALL.into_iter().find(|scope| scope.word() == word);
        found.ok_or_else(|| format!("there is no scope {word:?}: give write, read or delete"))
    };
    let tenant = |name: &String| Tenant::new(name).map_err(|error| error.to_string());
    let role = match (is_operator, tenants.is_empty(), scopes.is_empty()) {
        (true, true, true) => Role::Operator { is_read_only },
        (false, false, false) => Role::Tenants {
            tenants: tenants.iter().map(tenant).collect::<Result<_, _>>()?,
            scopes: scopes.iter().map(scope).collect::<Result<_, _>>()?,
        },
        _ => return Err("an API key is either an operator key, or has tenants and scopes".into()),
    };
    Ok(Key { name, role, created_ms: SystemClock.now_ms(), expires_ms })
}
