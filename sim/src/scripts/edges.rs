//! What several edges do together: bundles, repeated requests, and HA pairs.

use std::cell::Cell;
use std::collections::BTreeSet;
use std::time::Duration;

use futures::future::join_all;
use tokio::time::sleep;
use tributary_model::{Labels, METRIC_NAME};
use tributary_query::Value;
use tributary_time::{Millis, Timestamp};

use super::steps::until;
use crate::clock::now;
use crate::cluster::{Cores, EdgeNode};
use crate::invariants::remote_write_has_no_gap;
use crate::random::pause;
use crate::traffic::plain_request;

const SCRAPE_INTERVAL: Duration = Duration::from_secs(2);

pub(super) async fn a_flush_for_many_shards_takes_a_few_requests(cores: &Cores) {
    let edge = EdgeNode::start(1, "north", cores).await;
    let proposals = || cores.requests("Propose") + cores.requests("ProposeBundle");
    let services: Vec<_> = (0..500).map(|number| format!("service-{number}")).collect();
    let mut before = 0;
    for round in 1..=2 {
        before = proposals();
        for services in services.chunks(50) {
            edge.send(plain_request(services)).await;
        }
        cores.await_calls(".+", round * 500).await;
    }
    // Each of up to three flushes has batches, exemplars and watermarks.
    assert!(proposals() - before <= 12, "{} requests", proposals() - before);
}

pub(super) async fn requests_that_two_edges_count_are_noticed(cores: &Cores) {
    let [north, south] = start_two_edges(cores).await;
    let found = || -> f64 {
        let metrics = cores.in_use().flat_map(|core| core.handle().control.collect());
        let own = metrics.filter(|metric| metric.name.ends_with("sampled_duplicates_total"));
        own.map(|metric| metric.samples()[0].value).sum()
    };
    let mut requests = Vec::new();
    for _ in 0..3000 {
        pause(1..2).await;
        requests.push(plain_request(&["cart".into()]));
    }
    for edge in [&north, &north, &south] {
        sleep(Duration::from_secs(15)).await;
        assert_eq!(found(), 0.0, "a retry at the same edge counts once");
        for requests in requests.chunks(20) {
            join_all(requests.iter().map(|request| edge.send(request.clone()))).await;
        }
    }
    until(|| found() > 0.0).await;
}

pub(super) async fn one_server_of_an_ha_pair_counts_at_a_time_and_none_is_missed(cores: &Cores) {
    let edges = start_two_edges(cores).await;
    let stopped = Cell::new(None);
    let servers = join_all([0, 1].map(async |server| {
        pause(0..2_000).await;
        while stopped.get() != Some(server) {
            write_sample(&edges[server], server).await;
            sleep(SCRAPE_INTERVAL).await;
        }
    }));
    let faults = async {
        sleep(Duration::from_secs(50)).await;
        stored_server(cores).await;
        // Each edge now elects by itself, so for a while the samples of both servers are stored.
        for core in cores.in_use() {
            core.machine.lose_power();
        }
        pause(20_000..50_000).await;
        for core in cores.in_use() {
            core.machine.come_up();
        }
        sleep(Duration::from_secs(75)).await;
        assert!(longest_gap(cores).await <= Millis::from_secs(6));

        let elected = stored_server(cores).await;
        stopped.set(Some(elected));
        edges[1 - elected].machine.lose_power();
        edges[1 - elected].machine.come_up();
        sleep(Duration::from_secs(60)).await;
        assert_ne!(stored_server(cores).await, elected);
        assert!(longest_gap(cores).await <= Millis::from_secs(36));
    };
    tokio::select! {
        _ = servers => unreachable!("one server goes on"),
        () = faults => {}
    }
}

pub(super) async fn remote_write_does_not_wait_for_the_edge_of_a_lost_disk(cores: &Cores) {
    let second = &cores.all[1];
    let observed = &cores.surroundings.observed;
    sleep(Duration::from_secs(15)).await;
    let lost_at = now();
    cores.install(second, Some(cores.token_for(&second.machine.name, true).await)).await;
    let period = lost_at..=lost_at + Millis::from_secs(30);
    let sent = remote_write_has_no_gap(&observed.remote_store, period).await;
    sent.expect("the samples arrive long before `max_wait` is over");
}

async fn start_two_edges(cores: &Cores) -> [EdgeNode; 2] {
    [EdgeNode::start(1, "north", cores).await, EdgeNode::start(3, "south", cores).await]
}

/// Writes a sample as one server of an HA pair. Its value is the number of the server.
async fn write_sample(edge: &EdgeNode, server: usize) {
    let replica = server.to_string();
    let labels = [(METRIC_NAME, "server"), ("cluster", "pair"), ("__replica__", &replica)];
    edge.write_sample(Labels::from_pairs(labels), now(), server as f64).await;
}

/// The only server that has samples in the last half minute.
async fn stored_server(cores: &Cores) -> usize {
    let samples = samples(cores, "server[30s]").await;
    let servers: BTreeSet<_> = samples.iter().map(|(_, value)| *value as usize).collect();
    assert_eq!(servers.len(), 1, "{samples:?}");
    samples[0].1 as usize
}

async fn longest_gap(cores: &Cores) -> Millis {
    let samples = samples(cores, "server[1h]").await;
    samples.windows(2).map(|pair| pair[1].0 - pair[0].0).max().expect("there are samples")
}

async fn samples(cores: &Cores, query: &str) -> Vec<(Timestamp, f64)> {
    match cores.query(query).await.map(|answer| answer.value) {
        Some(Value::Matrix(mut matrix)) if matrix.len() == 1 => matrix.remove(0).points,
        other => panic!("both servers write one series, but the answer is {other:?}"),
    }
}
