//! The links from one core to the others, which all Raft groups share.

use std::collections::HashMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tributary_link::quinn::Endpoint;
use tributary_link::{Identity, Link, ProtocolErrors};

pub struct CoreLinks {
    endpoint: Endpoint,
    identity: Identity,
    protocol_errors: ProtocolErrors,
    /// The links by their address and their timeout.
    links: Mutex<HashMap<(String, Duration), Arc<Link>>>,
}

/// How long a core may take to answer on a quick link. openraft has shorter limits for most messages.
pub(crate) const QUICK_TIMEOUT: Duration = Duration::from_secs(5);
/// How long a core may take to answer on a bulk link. QUIC notices much earlier that a core is gone.
const BULK_TIMEOUT: Duration = Duration::from_secs(600);

impl CoreLinks {
    pub fn new(
        endpoint: Endpoint,
        identity: Identity,
        protocol_errors: ProtocolErrors,
    ) -> Arc<Self> {
        Arc::new(CoreLinks { endpoint, identity, protocol_errors, links: Mutex::default() })
    }

    pub fn protocol_errors(&self) -> &ProtocolErrors {
        &self.protocol_errors
    }

    /// The link for requests that are answered at once, such as heartbeats and votes.
    pub(crate) fn quick(&self, address: &str) -> Arc<Link> {
        self.link(address, QUICK_TIMEOUT)
    }

    /// The link for requests whose answer may be slow or large, such as exports and queries. It has a connection of its own,
    /// so that these requests do not hold up heartbeats.
    pub(crate) fn bulk(&self, address: &str) -> Arc<Link> {
        self.link(address, BULK_TIMEOUT)
    }

    fn link(&self, address: &str, timeout: Duration) -> Arc<Link> {
        let mut links = self.links.lock().expect("nothing panics while it is held");
        let link = links.entry((address.to_owned(), timeout)).or_insert_with(|| {
            Arc::new(Link::new(
                self.endpoint.clone(),
                self.identity.clone(),
                vec![address.to_owned()],
                timeout,
                self.protocol_errors.clone(),
            ))
        });
        link.clone()
    }
}
