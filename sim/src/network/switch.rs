//! Decides whether and when a datagram arrives.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use tokio::time::Instant;

use super::inbox::{Datagram, Inbox};
use crate::lock;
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
        !lock(&self.blocked).contains(&(from, to)) && between(0..100) >= *lock(&self.loss_percent)
    }

    /// The new socket replaces that of an earlier process.
    pub(super) fn bind(&self, address: SocketAddr) -> Arc<Mutex<Inbox>> {
        let inbox = Arc::default();
        lock(&self.sockets).insert(address, Arc::downgrade(&inbox));
        inbox
    }

    pub(super) fn send(&self, from: SocketAddr, to: SocketAddr, content: &[u8]) {
        if self.delivers(from.ip(), to.ip())
            && let Some(inbox) = lock(&self.sockets).get(&to).and_then(Weak::upgrade)
        {
            lock(&inbox).push(Datagram {
                arrives: Instant::now() + self.latency,
                from,
                content: content.into(),
            });
        }
    }
}
