//! In the end all nodes have the same tenants and API keys, with every change that was
//! acknowledged.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::{Instant, sleep};
use tributary_access::{Fingerprint, TenantRegistry};
use tributary_model::Tenant;

use super::{RECOVERY, Violation, violated};

const NAME: &str = "tenant registries agree";

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Entry {
    Tenant(Tenant),
    Key(Fingerprint),
}

impl Entry {
    pub(crate) fn is_in(&self, registry: &TenantRegistry) -> bool {
        match self {
            Entry::Tenant(name) => registry.has_tenant(name),
            Entry::Key(fingerprint) => registry.keys.contains_key(fingerprint),
        }
    }
}

/// Waits until all nodes have the same tenant registry, and checks that it has every acknowledged
/// change. `promised` says for each entry whether it must exist or must be absent.
pub(crate) async fn registries_agree(
    read_registries: impl Fn() -> Vec<Arc<TenantRegistry>>,
    promised: &BTreeMap<Entry, bool>,
) -> Result<(), Violation> {
    let began = Instant::now();
    let tenant_registry = loop {
        let mut registries = read_registries();
        if registries.iter().all(|registry| registry.for_edge(None) == registries[0].for_edge(None))
        {
            break registries.swap_remove(0);
        }
        if began.elapsed() > RECOVERY {
            let versions: Vec<_> = registries.iter().map(|registry| registry.version).collect();
            return violated(NAME, format!("the nodes have the versions {versions:?}"));
        }
        sleep(Duration::from_millis(100)).await;
    };
    match broken_promise(&tenant_registry, promised) {
        Some(entry) => violated(NAME, format!("the acknowledged change of {entry:?} is lost")),
        None => Ok(()),
    }
}

/// Checks that an edge's tenant registry has every acknowledged change. The edge had all changes,
/// and has restarted without reaching a core.
pub(crate) fn registry_survives(
    edge: &str,
    registry: &TenantRegistry,
    promised: &BTreeMap<Entry, bool>,
) -> Result<(), Violation> {
    match broken_promise(registry, promised) {
        Some(entry) => violated(
            "an edge remembers tenants and API keys",
            format!("{edge} has forgotten the change of {entry:?}"),
        ),
        None => Ok(()),
    }
}

fn broken_promise<'a>(
    registry: &TenantRegistry,
    promised: &'a BTreeMap<Entry, bool>,
) -> Option<&'a Entry> {
    let broken = promised.iter().find(|(entry, must_exist)| entry.is_in(registry) != **must_exist);
    broken.map(|(entry, _)| entry)
}
