//! The addresses and certificates of all nodes.

use std::net::{Ipv4Addr, SocketAddr};

use time::OffsetDateTime;
use tributary_link::Identity;
use tributary_link::pki::{KeyedCertificate, create_authority, issue};

use crate::clock::now_ms;

const PORT: u16 = 7443;

/// Where a core listens. The first one has the number 1. Each has a second port, to which it can move.
pub(crate) fn core_address(number: u8, has_moved: bool) -> SocketAddr {
    (Ipv4Addr::new(10, 0, 0, number), PORT + u16::from(has_moved)).into()
}

/// The IP address of an edge.
pub(crate) fn edge_ip(number: u8) -> Ipv4Addr {
    Ipv4Addr::new(10, 0, 1, number)
}

/// Issues certificates of an authority of this world's own.
pub(crate) struct Authority(KeyedCertificate);

impl Authority {
    pub(crate) fn new() -> Self {
        Authority(create_authority(now(), 10).expect("makes keys"))
    }

    pub(crate) fn issue(&self, name: &str) -> Identity {
        let name = name.parse().expect("a valid name");
        let own = issue(&self.0, &name, now(), 10).expect("makes keys");
        Identity::new(&self.0.certificate, &own).expect("valid")
    }
}

fn now() -> OffsetDateTime {
    OffsetDateTime::from_unix_timestamp(now_ms() / 1000).expect("the simulated time is a date")
}
