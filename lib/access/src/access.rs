//! The tenant registry of one process, and the accounts of its tenants.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::fmt;
use std::sync::Arc;

use http::HeaderMap;
use parking_lot::RwLock;
use tokio::sync::watch;
use tokio::time::{Instant, sleep};
use tributary_model::Tenant;
use tributary_proto::link::ShareNames;
use tributary_proto::node::TenantUse;
use tributary_runtime::{Metric, Share, metric_specs};
use tributary_time::Timestamp;

use crate::account::Account;
use crate::authorize::{Authorizer, Caller, Denied, KeyPolicy, Permission};
use crate::key::Principal;
use crate::name_sampler::{MAX_PAUSE, MIN_PAUSE, NameSampler};
use crate::refusal_log::RefusalLog;
use crate::secret::{Fingerprint, new_secret};
use crate::tenant_registry::TenantRegistry;

metric_specs! {
    /// The version of the node's copy of the tenants and API keys. It is the same on all connected
    /// nodes.
    Gauge "tributary_tenant_registry_version" => REGISTRY_VERSION;
}

pub struct Access {
    pub span_names: NameSampler,
    pub refusals: RefusalLog,
    tenant_registry: watch::Sender<Arc<TenantRegistry>>,
    accounts: RwLock<BTreeMap<Tenant, Arc<Account>>>,
    /// A random API key that only this process knows, and its hash.
    probe_key: (String, Fingerprint),
}

impl Default for Access {
    /// Returns the access of a process that has no tenant registry yet.
    fn default() -> Self {
        let probe_key = new_secret();
        let fingerprint = Fingerprint::digest(&probe_key);
        Access {
            span_names: NameSampler::default(),
            refusals: RefusalLog::default(),
            tenant_registry: watch::Sender::default(),
            accounts: RwLock::default(),
            probe_key: (probe_key, fingerprint),
        }
    }
}

impl Access {
    pub fn tenant_registry(&self) -> Arc<TenantRegistry> {
        self.tenant_registry.borrow().clone()
    }

    pub fn subscribe(&self) -> watch::Receiver<Arc<TenantRegistry>> {
        self.tenant_registry.subscribe()
    }

    /// Uses a tenant registry from now on, unless the process has a newer one: a revoked API key
    /// must not come back.
    pub fn offer(&self, offered: &Arc<TenantRegistry>) {
        self.tenant_registry.send_if_modified(|known| {
            let is_newer = offered.version > known.version;
            if is_newer {
                *known = offered.clone();
            }
            is_newer
        });
    }

    /// Decides whether a request has the permission `wanted`, and for which tenant. If there is a
    /// `principal`, an API key in the headers is ignored.
    pub fn authorize(
        &self,
        policy: KeyPolicy,
        headers: &HeaderMap,
        principal: Option<&Principal>,
        wanted: Permission,
        now: Timestamp,
    ) -> Result<Caller, Denied> {
        let authorizer = Authorizer {
            tenant_registry: &self.tenant_registry.borrow(),
            probe_key: self.probe_key.1,
            now,
            principal,
        };
        authorizer.authorize(policy, headers, wanted)
    }

    /// The API key with which the process checks its own ports. Its requests belong to the tenant
    /// `system`.
    pub fn probe_key(&self) -> &str {
        &self.probe_key.0
    }

    /// Whether a tenant has to leave capacity for others. The tenant `default` of a cluster without
    /// others may use everything.
    pub fn is_shared(&self, tenant: &Tenant) -> bool {
        !tenant.is_built_in()
            || !self.tenant_registry.borrow().tenants.keys().all(Tenant::is_built_in)
    }

    /// The part of a budget that a tenant may hold.
    pub fn share(&self, tenant: &Tenant) -> Share {
        if self.is_shared(tenant) { Share::Fair } else { Share::All }
    }

    pub fn account(&self, tenant: &Tenant) -> Arc<Account> {
        if let Some(account) = self.accounts.read().get(tenant) {
            return account.clone();
        }
        let mut accounts = self.accounts.write();
        accounts
            .entry(tenant.clone())
            .or_insert_with(|| Arc::new(Account::new(tenant.clone())))
            .clone()
    }

    pub fn accounts(&self) -> Vec<Arc<Account>> {
        self.accounts.read().values().cloned().collect()
    }

    /// The current resource use of each tenant, by tenant name. Tenants that use nothing are
    /// omitted.
    pub fn current_use(&self) -> BTreeMap<String, TenantUse> {
        let accounts = self.accounts.read();
        accounts
            .iter()
            .map(|(tenant, account)| (tenant.to_string(), account.current_use()))
            .filter(|(_, used)| *used != TenantUse::default())
            .collect()
    }

    /// Periodically passes the sampled span names to `send`, for ever. A lost report only slows
    /// down the learning of templates.
    pub async fn report_span_names<F: Future>(&self, send: impl Fn(ShareNames) -> F) -> Infallible {
        let mut version = 0;
        let mut changed = Instant::now();
        let mut reported = Instant::now();
        loop {
            sleep(MIN_PAUSE).await;
            if std::mem::replace(&mut version, self.tenant_registry().version) != version {
                changed = Instant::now();
            }
            if reported.elapsed() < MAX_PAUSE.min(changed.elapsed() / 10) {
                continue;
            }
            reported = Instant::now();
            let report = self.span_names.take();
            if !report.samples.is_empty() {
                send(report).await;
            }
        }
    }

    pub fn collect(&self) -> Vec<Metric> {
        let registry = self.tenant_registry();
        let version = REGISTRY_VERSION.with_value(&[], registry.version as f64);
        let accounts = self.accounts.read();
        let is_in_scope = |tenant: &Tenant| {
            tenant.is_built_in()
                || registry.tenants_in_scope().is_none_or(|own| own.contains(tenant))
        };
        let accounts = accounts.iter().filter(|(tenant, _)| is_in_scope(tenant));
        accounts.flat_map(|(_, account)| account.collect()).chain([version]).collect()
    }
}

impl fmt::Debug for Access {
    /// Formats the registry's version only, so that the probe's API key is not logged.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Access")
            .field("version", &self.tenant_registry().version)
            .finish_non_exhaustive()
    }
}
