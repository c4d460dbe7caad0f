//! The way from a node to the admin ports of the cores.

use std::net::SocketAddr;

use async_trait::async_trait;
use tributary_admin_proto::{JoinRequest, NodeCredentials, RenewRequest};
use tributary_tls::pki::TrustedCas;

/// The client of the registration service on the cores' admin ports. Each call tries one core after
/// the other until one responds, and trusts those with a certificate of a CA in `ca`.
#[async_trait]
pub trait Registrar: Send + Sync {
    async fn join(
        &self,
        cores: &[String],
        ca: TrustedCas,
        request: &JoinRequest,
    ) -> Result<NodeCredentials, CallError>;

    async fn renew(
        &self,
        cores: &[String],
        ca: TrustedCas,
        request: &RenewRequest,
    ) -> Result<NodeCredentials, CallError>;
}

/// Why a call of the registration service has failed.
pub enum CallError {
    /// No core has responded.
    Unavailable(String),
    Refused(String),
}

/// Whether an address with a port, such as `localhost:7444`, is on this machine.
pub fn is_on_loopback(address: &str) -> bool {
    address.starts_with("localhost:")
        || address.parse::<SocketAddr>().is_ok_and(|address| address.ip().is_loopback())
}
