//! Decides whether and when a datagram arrives.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};
use std::sync::{Arc, Weak};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::mpsc;
use tokio::time::Instant;

use super::inbox::{Datagram, Inbox};
use super::stream_end::StreamEnd;
use crate::random::between;

#[derive(Default)]
pub(crate) struct Network {
    pub(crate) latency: Duration,
    /// The percentage of datagrams that are lost, except between the pairs in `lossy`.
    pub(crate) loss_percent: Mutex<u64>,
    /// The pairs of a sender and a receiver between which nothing arrives.
    pub(crate) blocked: Mutex<Vec<(IpAddr, IpAddr)>>,
    /// The percentage of lost datagrams for the pairs of a sender and a receiver that have a bad
    /// link.
    pub(crate) lossy: Mutex<BTreeMap<(IpAddr, IpAddr), u64>>,
    /// The nodes whose firewall lets only TCP pass.
    without_udp: Mutex<BTreeSet<IpAddr>>,
    pub(super) listeners: Mutex<BTreeMap<IpAddr, mpsc::UnboundedSender<StreamEnd>>>,
    sockets: Mutex<BTreeMap<SocketAddr, Weak<Mutex<Inbox>>>>,
    received: Mutex<BTreeMap<IpAddr, Traffic>>,
}

#[derive(Clone, Copy, Default)]
pub(crate) struct Traffic {
    pub(crate) datagrams: u64,
    pub(crate) bytes: u64,
}

impl Network {
    pub(crate) fn new(latency: Duration) -> Arc<Self> {
        Arc::new(Network { latency, ..Network::default() })
    }

    /// Whether a message that is sent now arrives.
    pub(crate) fn delivers(&self, from: IpAddr, to: IpAddr) -> bool {
        let pair_percent = self.lossy.lock().get(&(from, to)).copied();
        let loss_percent = pair_percent.unwrap_or(*self.loss_percent.lock());
        !self.blocked.lock().contains(&(from, to)) && between(0..100) >= loss_percent
    }

    pub(crate) fn set_udp_blocked(&self, node: IpAddr, is_blocked: bool) {
        if is_blocked {
            self.without_udp.lock().insert(node);
        } else {
            self.without_udp.lock().remove(&node);
        }
    }

    pub(crate) fn received_by(&self, node: IpAddr) -> Traffic {
        self.received.lock().get(&node).copied().unwrap_or_default()
    }

    /// Binds a socket to an address, and returns its inbox. It replaces the socket of an earlier
    /// process.
    pub(super) fn bind(&self, address: SocketAddr) -> Arc<Mutex<Inbox>> {
        let inbox = Arc::default();
        self.sockets.lock().insert(address, Arc::downgrade(&inbox));
        inbox
    }

    pub(super) fn send(&self, from: SocketAddr, to: SocketAddr, content: &[u8]) {
        if ![from, to].iter().any(|end| self.without_udp.lock().contains(&end.ip()))
            && self.delivers(from.ip(), to.ip())
            && let Some(inbox) = self.sockets.lock().get(&to).and_then(Weak::upgrade)
        {
            let mut received = self.received.lock();
            let traffic = received.entry(to.ip()).or_default();
            traffic.datagrams += 1;
            traffic.bytes += content.len() as u64;
            inbox.lock().push(Datagram {
                arrives: Instant::now() + self.latency,
                from,
                content: content.into(),
            });
        }
    }
}
