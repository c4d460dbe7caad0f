//! Applies the tenants, API keys, rule files and SLOs that a ConfigMap declares.
//!
//! The core that leads the cluster metadata reads the ConfigMap and its Secrets every few seconds,
//! and applies them when they have changed. Declared API keys and rule files are deleted when they
//! are no longer declared. Tenants stay, since they have data.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Context, Result};
use serde::Deserialize;
use tokio::sync::watch;
use tokio::time::sleep;
use tracing::{error, info};
use tributary_access::Fingerprint;
use tributary_admin_proto::KeyInfo;
use tributary_client::check_key;
use tributary_config::{Config, TenantFile};
use tributary_core::CoreHandle;
use tributary_metadata::{Actor, AuditOwner};
use tributary_model::Tenant;
use tributary_raft::AuditScope;
use tributary_rules::{Author, FileChange};

use super::api::Installation;
use crate::health::ComponentHealth;

const READ_EVERY: Duration = Duration::from_secs(5);
/// The prefix of the names of the API keys that the ConfigMap declares. It marks the keys to delete
/// when they are no longer declared.
const KEY_PREFIX: &str = "kubernetes.";
/// The prefix of the names of the rule files that the ConfigMap declares.
const FILE_PREFIX: &str = "kubernetes/";

#[derive(Default, PartialEq, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct Declarations {
    /// The fields of each tenant's file.
    tenants: BTreeMap<String, Option<serde_json::Map<String, serde_json::Value>>>,
    api_keys: BTreeMap<String, DeclaredKey>,
    /// The texts of the rule files, by tenant and file name.
    rules: BTreeMap<String, BTreeMap<String, String>>,
    slos: BTreeMap<String, String>,
}

#[derive(Default, PartialEq, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "camelCase")]
struct DeclaredKey {
    secret_name: String,
    key: String,
    tenants: Vec<String>,
    scopes: Vec<String>,
    operator: bool,
    read_only: bool,
    /// The hash of the API key in the Kubernetes Secret, or why it could not be read. It is `None`
    /// until the Secret is read.
    #[serde(skip)]
    found: Option<Result<Fingerprint, String>>,
}

pub(crate) struct Declarer {
    pub(crate) installation: Installation,
    pub(crate) core: CoreHandle,
    pub(crate) health: watch::Sender<ComponentHealth>,
}

impl Declarer {
    pub(crate) async fn run(self) {
        let section = AuditOwner::Operators;
        let audit =
            AuditScope::new(Actor { name: "Helm values".into(), address: String::new(), section });
        let mut applied = None;
        loop {
            let mut problems = Vec::new();
            if self.core.cluster.leads_metadata() {
                match self.read().await {
                    Ok(Some(declared)) if applied.as_ref() != Some(&declared) => {
                        problems = audit.run(Box::pin(self.apply(&declared))).await;
                        applied = problems.is_empty().then_some(declared);
                        if applied.is_some() {
                            info!("the declarations are applied");
                        }
                    }
                    Ok(_) => {}
                    Err(error) => problems.push(format!("{error:#}")),
                }
            } else {
                applied = None;
            }
            self.report(&problems);
            sleep(READ_EVERY).await;
        }
    }

    async fn read(&self) -> Result<Option<Declarations>> {
        let Some(text) = self.installation.declarations().await? else { return Ok(None) };
        let declared: Option<Declarations> = serde_saphyr::from_str(&text)?;
        let mut declared = declared.unwrap_or_default();
        for key in declared.api_keys.values_mut() {
            key.found = Some(self.read_key(key).await.map_err(|error| format!("{error:#}")));
        }
        Ok(Some(declared))
    }

    async fn read_key(
        &self,
        DeclaredKey { secret_name, key, .. }: &DeclaredKey,
    ) -> Result<Fingerprint> {
        let value = self.installation.secret(secret_name, key).await?;
        let value = value
            .with_context(|| format!("there is no Secret {secret_name} with the key {key}"))?;
        let value = String::from_utf8_lossy(value.trim_ascii());
        check_key(&value)?;
        Ok(Fingerprint::digest(&*value))
    }

    /// Applies all declarations, and returns the problems. One faulty part does not keep the others
    /// from being applied.
    async fn apply(&self, declared: &Declarations) -> Vec<String> {
        let mut problems = Vec::new();
        let CoreHandle { control, rules, .. } = &self.core;
        let mut note = |part: String, result: Result<()>| {
            if let Err(error) = result {
                problems.push(format!("{part}: {error:#}"));
            }
        };
        for KeyInfo { name, .. } in control.api_keys.list() {
            if name.strip_prefix(KEY_PREFIX).is_some_and(|own| !declared.api_keys.contains_key(own))
            {
                let revoked = control.api_keys.revoke(&name).await;
                note(name, revoked.map(drop).map_err(Into::into));
            }
        }
        for (name, fields) in &declared.tenants {
            let mut fields = fields.clone().unwrap_or_default();
            fields.insert("name".into(), name.clone().into());
            note(format!("tenants.{name}"), self.apply_tenant(fields.into()).await);
        }
        for (name, key) in &declared.api_keys {
            note(format!("api_keys.{name}"), self.apply_key(name, key).await);
        }
        note("rules".into(), self.apply_rules(declared).await);
        for (name, text) in &declared.slos {
            let applied = async {
                Ok(rules
                    .apply_objectives(&Tenant::new(name)?, Author::Operator, text.clone())
                    .await?)
            };
            note(format!("slos.{name}"), applied.await);
        }
        problems
    }

    async fn apply_tenant(&self, fields: serde_json::Value) -> Result<()> {
        let control = &self.core.control;
        let usual = Config::from_settings(&control.settings.get()).store.retention;
        let file = TenantFile::parse("of the tenant".as_ref(), &format!("{fields:#}"), &usual)?;
        control.tenants.apply(file.name(), |revision| file.into_spec(revision), false).await?;
        Ok(())
    }

    async fn apply_key(&self, name: &str, key: &DeclaredKey) -> Result<()> {
        let fingerprint = key.found.clone().expect("`read` sets it").map_err(anyhow::Error::msg)?;
        let info = KeyInfo {
            name: format!("{KEY_PREFIX}{name}"),
            tenants: key.tenants.clone(),
            scopes: key.scopes.clone(),
            is_operator: key.operator,
            is_read_only: key.read_only,
            ..KeyInfo::default()
        };
        Ok(self.core.control.api_keys.put(fingerprint, info).await?)
    }

    async fn apply_rules(&self, declared: &Declarations) -> Result<()> {
        let mut by_tenant = Vec::new();
        for (tenant, files) in &declared.rules {
            let files = files.iter().map(|(name, text)| FileChange {
                name: format!("{FILE_PREFIX}{name}"),
                text: text.clone(),
            });
            by_tenant.push((Tenant::new(tenant)?, files.collect()));
        }
        Ok(self.core.rules.configure(by_tenant).await?)
    }

    fn report(&self, problems: &[String]) {
        let message = format!("the declarations are not fully applied: {}", problems.join("; "));
        if problems.is_empty() {
            self.health.send_replace(ComponentHealth::Ok);
        } else if self.health.send_replace(ComponentHealth::degraded(&message))
            != ComponentHealth::degraded(&message)
        {
            error!("{message}");
        }
    }
}
