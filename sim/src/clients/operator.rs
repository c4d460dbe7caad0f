//! An operator who adds and deletes tenants and API keys through any core, and remembers which changes were acknowledged.

use std::cell::RefCell;
use std::collections::BTreeMap;

use madsim::rand::seq::{IteratorRandom, SliceRandom};
use madsim::rand::{Rng, thread_rng};
use tributary_access::{Fingerprint, Key, RegistryChange, Role, Scope};
use tributary_model::Tenant;
use tributary_raft::MetadataCommand;

use crate::cluster::CoreNode;

/// A tenant or an API key. Each is added once and deleted at most once, so that a late change cannot undo a newer one.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Entry {
    Tenant(Tenant),
    Key(Fingerprint),
}

#[derive(Default)]
pub(crate) struct Operator {
    /// Whether each entry must exist. An entry whose last change had no answer is not listed.
    pub(crate) promised: RefCell<BTreeMap<Entry, bool>>,
}

impl Operator {
    /// Makes one change, and returns whether it was acknowledged.
    pub(crate) async fn change(&self, cores: &[CoreNode]) -> bool {
        let core = cores.choose(&mut thread_rng()).expect("some");
        let Some(life) = core.life() else { return false };
        let (entry, exists, change) = self.draw();
        self.promised.borrow_mut().remove(&entry);
        let command = MetadataCommand::ChangeRegistry(change);
        let answer =
            core.machine.run(async move { life.cluster.groups.change_state(&command).await });
        let is_acknowledged = matches!(answer.await, Some(Ok(())));
        if is_acknowledged {
            self.promised.borrow_mut().insert(entry, exists);
        }
        is_acknowledged
    }

    /// Returns an entry, whether it exists after the change, and the change.
    fn draw(&self) -> (Entry, bool, RegistryChange) {
        let promised = self.promised.borrow();
        let existing = promised.iter().filter(|(_, exists)| **exists).choose(&mut thread_rng());
        if let Some((entry, _)) = existing.filter(|_| thread_rng().gen_ratio(1, 3)) {
            let change = match entry.clone() {
                Entry::Tenant(name) => RegistryChange::DeleteTenant { name },
                Entry::Key(fingerprint) => RegistryChange::RevokeKey { fingerprint },
            };
            return (entry.clone(), false, change);
        }
        let name = format!("{:x}", thread_rng().r#gen::<u64>());
        if thread_rng().gen_bool(0.5) {
            let name = Tenant::new(&name).expect("a valid name");
            return (
                Entry::Tenant(name.clone()),
                true,
                RegistryChange::PutTenant { name, spec: Box::default() },
            );
        }
        let role =
            Role::Tenants { tenants: [Tenant::default()].into(), scopes: [Scope::Write].into() };
        let (fingerprint, key) =
            (Fingerprint::of(&name), Key { name, role, created_ms: 0, expires_ms: None });
        (Entry::Key(fingerprint), true, RegistryChange::PutKey { fingerprint, key, replace: false })
    }
}
