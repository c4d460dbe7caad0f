//! The addresses and certificates of all nodes.

use std::net::{Ipv4Addr, SocketAddr};
use std::time::Duration;

use tributary_link::Identity;
use tributary_link::pki::{self, NodeKey};

use crate::clock::now_ms;

const PORT: u16 = 7443;
/// Longer than any run. Renewals need the admin port, which is not simulated.
const LIFETIME: Duration = Duration::from_secs(86_400);

/// Where a core listens. The first one has the number 1. Each has a second port, to which it can move.
pub(crate) fn core_address(number: u8, has_moved: bool) -> SocketAddr {
    (Ipv4Addr::new(10, 0, 0, number), PORT + u16::from(has_moved)).into()
}

/// The IP address of an edge.
pub(crate) fn edge_ip(number: u8) -> Ipv4Addr {
    Ipv4Addr::new(10, 0, 1, number)
}

/// Issues certificates from a CA that belongs to this simulation.
#[derive(Clone)]
pub(crate) struct CertificateAuthority(pki::CertificateAuthority);

impl CertificateAuthority {
    pub(crate) fn new() -> Self {
        CertificateAuthority(pki::CertificateAuthority::create(now_ms()).expect("makes keys"))
    }

    /// Makes a new private key and its certificate.
    pub(crate) fn issue(&self, name: &str) -> Identity {
        let (name, key) = (name.parse().expect("a valid name"), NodeKey::generate());
        let own = self.0.link_certificate(&name, &key.public(), now_ms(), LIFETIME).expect("signs");
        Identity::new(&self.0.certificate, &own, &key).expect("valid")
    }
}
