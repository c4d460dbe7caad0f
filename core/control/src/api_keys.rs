//! API keys. The cluster gets only their hashes.

use tributary_access::{Fingerprint, Key, RegistryChange, Role, Scope};
use tributary_admin_proto::{CreateKeyRequest, KeyInfo, RegistryChanged};
use tributary_model::Tenant;
use tributary_proto::link::Levels;
use tributary_raft::Cluster;
use tributary_time::Timestamp;

use crate::error::ControlError;
use crate::registry_change::change_registry;
use crate::status::ClusterStatus;

/// The name of the operator key that a new cluster has, and that `tributary ctl key recover`
/// replaces.
const OPERATOR: &str = "operator";
const MAX_NAME_BYTES: usize = 64;

pub struct ApiKeys {
    pub(crate) cluster: Cluster,
    pub(crate) status: ClusterStatus,
}

impl ApiKeys {
    pub async fn put_operator_key(
        &self,
        fingerprint: Fingerprint,
    ) -> Result<RegistryChanged, ControlError> {
        self.put_named_operator_key(OPERATOR.into(), fingerprint).await
    }

    /// Adds the operator key of the core that has bootstrapped or restored the cluster. After a
    /// restore, the earlier operator key stays valid.
    pub async fn put_first_operator_key(
        &self,
        fingerprint: Fingerprint,
    ) -> Result<RegistryChanged, ControlError> {
        let name = match self.cluster.membership().generation {
            0 => OPERATOR.into(),
            generation => format!("{OPERATOR}-restore-{generation}"),
        };
        self.put_named_operator_key(name, fingerprint).await
    }

    async fn put_named_operator_key(
        &self,
        name: String,
        fingerprint: Fingerprint,
    ) -> Result<RegistryChanged, ControlError> {
        let role = Role::Operator { is_read_only: false };
        let key = Key { name, role, created: self.cluster.now(), expires: None };
        change_registry(
            &self.cluster,
            &self.status,
            RegistryChange::PutKey { fingerprint, key, replace: true },
        )
        .await
    }

    pub fn list(&self) -> Vec<KeyInfo> {
        let mut keys: Vec<_> =
            self.cluster.access().tenant_registry().keys.values().cloned().map(key_info).collect();
        keys.sort_by(|a, b| a.name.cmp(&b.name));
        keys
    }

    pub async fn create(&self, request: CreateKeyRequest) -> Result<RegistryChanged, ControlError> {
        let fingerprint = Fingerprint::try_from(request.sha256).map_err(ControlError::invalid)?;
        let key = self.checked(request.key.unwrap_or_default())?;
        change_registry(
            &self.cluster,
            &self.status,
            RegistryChange::PutKey { fingerprint, key, replace: false },
        )
        .await
    }

    /// Adds an API key, or replaces the one with its name. Nothing happens if the cluster already
    /// has this key with the same name and role.
    pub async fn put(&self, fingerprint: Fingerprint, info: KeyInfo) -> Result<(), ControlError> {
        let key = self.checked(info)?;
        let known = self.cluster.access().tenant_registry().keys.get(&fingerprint).cloned();
        if known.is_none_or(|known| (&known.name, &known.role) != (&key.name, &key.role)) {
            let change = RegistryChange::PutKey { fingerprint, key, replace: true };
            change_registry(&self.cluster, &self.status, change).await?;
        }
        Ok(())
    }

    pub async fn revoke(&self, name: &str) -> Result<RegistryChanged, ControlError> {
        let fingerprint = self.cluster.latest_metadata().await?.tenant_registry.key_named(name);
        let fingerprint = fingerprint.ok_or_else(|| ControlError::UnknownKey(name.into()))?;
        change_registry(&self.cluster, &self.status, RegistryChange::RevokeKey { fingerprint })
            .await
    }

    fn checked(&self, info: KeyInfo) -> Result<Key, ControlError> {
        let has_rules = info.scopes.iter().any(|scope| scope == Scope::Rules.word());
        if has_rules && self.cluster.membership().level < Levels::RULES_OF_TEAMS {
            return Err(ControlError::invalid(
                "release 0.1.0 cannot read the scope rules: first run 'tributary ctl upgrade finish'",
            ));
        }
        read_key(info, self.cluster.now()).map_err(ControlError::invalid)
    }
}

fn key_info(Key { name, role, created, expires }: Key) -> KeyInfo {
    let created_ms = created.as_ms();
    let expires_ms = expires.map(Timestamp::as_ms);
    let key = KeyInfo { name, created_ms, expires_ms, ..KeyInfo::default() };
    match role {
        Role::Operator { is_read_only } => KeyInfo { is_operator: true, is_read_only, ..key },
        Role::Tenants { tenants, scopes } => KeyInfo {
            tenants: tenants.iter().map(ToString::to_string).collect(),
            scopes: scopes.into_iter().map(|scope| scope.word().to_owned()).collect(),
            ..key
        },
    }
}

fn read_key(info: KeyInfo, created: Timestamp) -> Result<Key, String> {
    let KeyInfo { name, tenants, scopes, is_operator, is_read_only, expires_ms, .. } = info;
    let is_allowed = |c: u8| c.is_ascii_alphanumeric() || b"-_.".contains(&c);
    if !(1..=MAX_NAME_BYTES).contains(&name.len()) || !name.bytes().all(is_allowed) {
        return Err(format!(
            "the name of an API key has 1 to {MAX_NAME_BYTES} letters, digits, '-', '_' and '.'"
        ));
    }
    let scope = |word: &String| {
        Scope::named(word)
            .ok_or_else(|| format!("there is no scope {word:?}: give write, read, delete or rules"))
    };
    let role = match (is_operator, tenants.is_empty(), scopes.is_empty()) {
        (true, true, true) => Role::Operator { is_read_only },
        (false, false, false) => Role::Tenants {
            tenants: tenants
                .iter()
                .map(|name| Tenant::new(name).map_err(|error| error.to_string()))
                .collect::<Result<_, _>>()?,
            scopes: scopes.iter().map(scope).collect::<Result<_, _>>()?,
        },
        _ => return Err("an API key is either an operator key, or has tenants and scopes".into()),
    };
    Ok(Key { name, role, created, expires: expires_ms.map(Timestamp::from_ms) })
}
