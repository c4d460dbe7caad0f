//! An edge behind a firewall or on a high-latency link.

use std::time::Duration;

use tokio::time::{Instant, sleep};
use tributary_link::Transport;
use tributary_model::{Labels, METRIC_NAME};
use tributary_time::Millis;

use super::steps::until;
use crate::clock::now;
use crate::cluster::{Cores, EdgeNode};

const OUTAGE_S: u64 = 240;

pub(super) async fn an_edge_falls_back_to_tcp_and_returns_to_quic(cores: &Cores) {
    let edge = EdgeNode::start(1, "north", cores).await;
    let network = &cores.surroundings.network;
    for (round, transport) in (1..=4).zip([Transport::Tcp, Transport::Quic].into_iter().cycle()) {
        network.set_udp_blocked(edge.machine.ip, transport == Transport::Tcp);
        edge.send_span("cart").await;
        until(|| edge.transport() == Some(transport)).await;
        cores.await_calls("cart", round).await;
    }
}

pub(super) async fn a_backlog_takes_few_round_trips_over_quic(cores: &Cores) {
    catch_up(cores, Transport::Quic, Millis::ZERO).await;
}

/// The cores correct the watermarks of these batches, and replicate them among each other.
pub(super) async fn a_backlog_takes_few_round_trips_although_the_clock_is_ahead(cores: &Cores) {
    catch_up(cores, Transport::Quic, Millis::from_secs(280)).await;
}

pub(super) async fn a_backlog_takes_few_round_trips_over_tcp(cores: &Cores) {
    catch_up(cores, Transport::Tcp, Millis::ZERO).await;
}

/// Checks that an edge delivers the backlog of an outage within 20 s. The outage leaves a batch for
/// about each second, so one batch for each round trip would take minutes.
async fn catch_up(cores: &Cores, transport: Transport, clock_ahead: Millis) {
    let edge = EdgeNode::start(1, "north", cores).await;
    let network = &cores.surroundings.network;
    network.set_udp_blocked(edge.machine.ip, transport == Transport::Tcp);
    edge.send_span("before").await;
    cores.await_calls("before", 1).await;

    network.blocked.lock().extend(cores.in_use().map(|core| (edge.machine.ip, core.machine.ip)));
    edge.clock.step_to(clock_ahead);
    for _ in 0..OUTAGE_S {
        let labels = Labels::from_pairs([(METRIC_NAME, "clock")]);
        edge.write_sample(labels, now(), 1.0).await;
        sleep(Duration::from_secs(1)).await;
    }
    network.blocked.lock().clear();
    let healed = Instant::now();
    cores.await_total("count_over_time(clock[1h])", OUTAGE_S).await;
    assert!(healed.elapsed() < Duration::from_secs(20), "{:?}", healed.elapsed());
    assert_eq!(edge.transport(), Some(transport));
}
