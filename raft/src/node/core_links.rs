//! The settings with which a core makes links to other cores.

use std::time::Duration;

use bytes::Bytes;
use tributary_link::quinn::Endpoint;
use tributary_link::{Identity, Link, LinkError, ProtocolErrors};
use tributary_proto::link::{CoreIdentity, Identify};

#[derive(Clone)]
pub struct CoreLinks {
    pub endpoint: Endpoint,
    pub identity: Identity,
    pub protocol_errors: ProtocolErrors,
}

/// The timeout for a response that needs no more than a few writes to the core's log.
pub(crate) const RESPONSE_TIMEOUT: Duration = Duration::from_secs(20);

impl CoreLinks {
    /// Creates a link to the core at `address`, with a connection of its own.
    pub(crate) fn to(&self, address: &str, response_timeout: Duration) -> Link {
        let CoreLinks { endpoint, identity, protocol_errors } = self.clone();
        Link::new(endpoint, identity, vec![address.to_owned()], response_timeout, protocol_errors)
    }

    /// Asks the core that listens at `address` for its identity.
    pub(crate) async fn identify(&self, address: &str) -> Result<CoreIdentity, LinkError> {
        self.to(address, RESPONSE_TIMEOUT).ask(Identify {}, Bytes::new()).await
    }
}
