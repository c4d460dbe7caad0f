//! Operators who change tenants and API keys through any core. Their changes have to be
//! linearizable.

use futures::future::join_all;
use tributary_access::{Fingerprint, Limits, TenantSpec};
use tributary_admin_proto::{CreateKeyRequest, KeyInfo};
use tributary_control::ControlError;
use tributary_core::CoreHandle;
use tributary_model::Tenant;

use super::world::World;
use crate::invariants::{Entry, Violation, violated};
use crate::random::{any_of, between, one_in};

const NAME: &str = "tenants and API keys are linearizable";

/// Adds or deletes a tenant or an API key. Each is added once and deleted at most once.
pub(super) async fn change(world: &World) -> Result<(), Violation> {
    if one_in(5) {
        return compete(world).await;
    }
    let existing = any_of(world.promised.borrow().iter().filter(|(_, exists)| **exists))
        .map(|(entry, _)| entry.clone());
    let name = format!("{:x}", between(0..u64::MAX));
    let (entry, adds) = match existing {
        Some(entry) if one_in(2) => (entry, false),
        _ if one_in(3) => (Entry::Tenant(Tenant::new(&name).expect("a valid name")), true),
        _ => (Entry::Key(Fingerprint::digest(name)), true),
    };
    world.promised.borrow_mut().remove(&entry);
    let response = world.cores.call(|core| apply(core, entry.clone(), adds)).await;
    match response {
        Some(Ok(exists)) if exists == adds => _ = world.promised.borrow_mut().insert(entry, exists),
        Some(Err(ControlError::Unavailable(_) | ControlError::Rules(_))) | None => {}
        Some(wrong) => {
            return violated(
                NAME,
                format!("{entry:?} should exist: {adds}, but the core says {wrong:?}"),
            );
        }
    }
    Ok(())
}

/// Adds or deletes a tenant or an API key through a core. Returns whether it exists on this core
/// afterwards.
async fn apply(
    CoreHandle { control, cluster, .. }: CoreHandle,
    entry: Entry,
    adds: bool,
) -> Result<bool, ControlError> {
    match &entry {
        Entry::Tenant(name) if adds => {
            control.tenants.apply(name.clone(), |_| TenantSpec::default(), false).await?
        }
        Entry::Tenant(name) => control.tenants.delete(name.as_str()).await?,
        Entry::Key(hash) if adds => {
            let key = Some(KeyInfo {
                name: hash.to_string(),
                tenants: vec!["default".into()],
                scopes: vec!["write".into()],
                ..KeyInfo::default()
            });
            control.api_keys.create(CreateKeyRequest { sha256: hash.to_string(), key }).await?
        }
        Entry::Key(hash) => control.api_keys.revoke(&hash.to_string()).await?,
    };
    Ok(entry.is_in(&cluster.access().tenant_registry()))
}

/// Lets three operators change the same revision of a tenant, and checks that at most one succeeds.
async fn compete(world: &World) -> Result<(), Violation> {
    let read =
        world.cores.call(|core| async move { core.control.tenants.get("contested").ok() }).await;
    let revision = read.flatten().map_or(0, |(_, spec)| spec.revision);
    let change_limits = |core: CoreHandle| async move {
        let limits = Limits { concurrent_queries: Some(between(1..1 << 40)), ..Limits::default() };
        let tenant = Tenant::new("contested").expect("a valid name");
        core.control
            .tenants
            .apply(tenant, |_| TenantSpec { revision, limits, ..TenantSpec::default() }, false)
            .await
    };
    let responses = join_all((0..3).map(|_| world.cores.call(change_limits))).await;
    match responses.iter().flatten().flatten().count() {
        0 | 1 => Ok(()),
        winners => violated(NAME, format!("{winners} operators have changed revision {revision}")),
    }
}
