//! What a core remembers about each edge that sends requests to it.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;
use tributary_metadata::Registrations;
use tributary_tls::pki::PeerName;

use super::row_filter::KnownIds;
use super::throttle::Throttle;

/// What this core remembers about each edge that sends requests to it. The key is the name in the
/// edge's certificate, which an edge cannot choose.
#[derive(Default)]
pub(crate) struct EdgeAccounts(Mutex<BTreeMap<PeerName, Arc<EdgeAccount>>>);

#[derive(Default)]
pub(crate) struct EdgeAccount {
    pub(super) throttle: Throttle,
    pub(super) known_ids: Mutex<KnownIds>,
}

impl EdgeAccounts {
    pub(crate) fn for_edge(&self, edge: &PeerName) -> Arc<EdgeAccount> {
        self.0.lock().entry(edge.clone()).or_default().clone()
    }

    pub(crate) fn expire(&self, registrations: &Registrations) {
        let mut accounts = self.0.lock();
        accounts.retain(|edge, _| registrations.nodes.contains_key(edge));
        for account in accounts.values() {
            account.known_ids.lock().expire();
        }
    }
}
