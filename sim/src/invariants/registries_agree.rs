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

/// `promised` says whether each entry must exist.
pub(crate) async fn registries_agree(
    of_all_nodes: impl Fn() -> Vec<Arc<TenantRegistry>>,
    promised: &BTreeMap<Entry, bool>,
) -> Result<(), Violation> {
    let began = Instant::now();
    let tenant_registry = loop {
        let mut all = of_all_nodes();
        if all.iter().all(|tenant_registry| tenant_registry.for_edge(None) == all[0].for_edge(None))
        {
            break all.swap_remove(0);
        }
        if began.elapsed() > RECOVERY {
            let versions =
                Vec::from_iter(all.iter().map(|tenant_registry| tenant_registry.version));
            return violated(NAME, format!("the nodes have the versions {versions:?}"));
        }
        sleep(Duration::from_millis(100)).await;
    };
    match broken_promise(&tenant_registry, promised) {
        Some(entry) => violated(NAME, format!("the acknowledged change of {entry:?} is lost")),
        None => Ok(()),
    }
}

/// `registry` is that of an edge which had all changes, and has restarted without reaching a core.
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
