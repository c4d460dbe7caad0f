//! Decides whether and when a datagram arrives.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::sync::{Arc, Weak};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

use super::inbox::{Datagram, Inbox};
use crate::random::between;

#[derive(Default)]
pub(crate) struct Network {
    pub(crate) latency: Duration,
    /// The number of datagrams in a hundred that are lost.
    pub(crate) loss_percent: Mutex<u64>,
    /// The pairs of a sender and a receiver between which nothing arrives.
    pub(crate) blocked: Mutex<Vec<(IpAddr, IpAddr)>>,
    sockets: Mutex<BTreeMap<SocketAddr, Weak<Mutex<Inbox>>>>,
}

impl Network {
    pub(crate) fn new(latency: Duration) -> Arc<Self> {
        Arc::new(Network { latency, ..Network::default() })
    }

    /// Whether a message that is sent now arrives.
    pub(crate) fn delivers(&self, from: IpAddr, to: IpAddr) -> bool {
        !self.blocked.lock().contains(&(from, to)) && between(0..100) >= *self.loss_percent.lock()
    }

    /// The new socket replaces that of an earlier process.
    pub(super) fn bind(&self, address: SocketAddr) -> Arc<Mutex<Inbox>> {
        let inbox = Arc::default();
        self.sockets.lock().insert(address, Arc::downgrade(&inbox));
        inbox
    }

    pub(super) fn send(&self, from: SocketAddr, to: SocketAddr, content: &[u8]) {
        if self.delivers(from.ip(), to.ip())
            && let Some(inbox) = self.sockets.lock().get(&to).and_then(Weak::upgrade)
        {
            inbox.lock().push(Datagram {
                arrives: Instant::now() + self.latency,
                from,
                content: content.into(),
            });
        }
    }
}
