//! How bad the network is: it loses datagrams, and partitions edges from the cores for seconds.

use std::sync::Arc;
use std::time::Duration;

use madsim::net::NetSim;
use madsim::rand::{Rng, thread_rng};
use madsim::runtime::NodeHandle;
use tokio::time::sleep;

/// In a storm, one datagram in thirty is lost.
const LOSS: f64 = 0.033;
/// Nearly the same for all: the simulator draws it for each datagram, and QUIC takes those that are overtaken for lost.
const LATENCY: std::ops::Range<Duration> = Duration::from_micros(5000)..Duration::from_micros(5015);

pub(crate) fn set_storm(is_storm: bool) {
    NetSim::current().update_config(|config| {
        config.packet_loss_rate = if is_storm { LOSS } else { 0.0 };
        config.send_latency = LATENCY;
    });
}

/// Partitions a node from the others for a while. Dropping the future reconnects it.
pub(crate) async fn cut(node: &NodeHandle) {
    let _reconnect = Cut(NetSim::current(), node.id()).begin();
    let ms = if thread_rng().gen_bool(0.5) {
        thread_rng().gen_range(50..2_000)
    } else {
        thread_rng().gen_range(2_000..20_000)
    };
    sleep(Duration::from_millis(ms)).await;
}

struct Cut(Arc<NetSim>, madsim::task::NodeId);

impl Cut {
    fn begin(self) -> Self {
        self.0.clog_node(self.1);
        self
    }
}

impl Drop for Cut {
    fn drop(&mut self) {
        self.0.unclog_node(self.1);
    }
}
