//! Measures the traffic of a large cluster without faults, and how evenly its shards are spread.

use std::time::Duration;

use futures::future::join_all;
use futures::{StreamExt, stream};
use tokio::time::sleep;
use tributary_proto::ShardId;

use crate::cluster::{CoreNode, Cores, EdgeNode};
use crate::invariants::Violation;
use crate::plan::Plan;
use crate::trace::Trace;
use crate::traffic::plain_request;

const WINDOW: Duration = Duration::from_secs(10);
const WARM_UP_WINDOWS: u32 = 2;
const MEASURED_WINDOWS: u32 = 2;
/// The number of services that send to each edge. With their aggregates, they give an edge a batch
/// for most of 64 shards.
const SERVICES_PER_EDGE: usize = 50;
const JOINS_AT_ONCE: usize = 50;

#[derive(Clone, Copy, Debug)]
pub struct Scale {
    pub cores: u8,
    pub shards: u16,
    pub edges: u16,
}

/// What is counted for each core.
const MEASURES: [&str; 4] = ["bundles", "all requests", "datagrams", "KiB"];

impl Scale {
    pub(crate) async fn measure(self, trace: Trace) -> Result<(), Violation> {
        let plan =
            Plan { cores: self.cores, shards: self.shards, is_observed: false, ..Plan::calm() };
        let cores = Cores::start(plan, trace.clone()).await;
        cores.settle().await;
        trace.fault("the cores have settled");
        // Edges with even numbers would also forward their spans.
        let edges: Vec<_> = stream::iter(0..self.edges)
            .map(|edge| EdgeNode::start(2 * edge + 1, format!("edge-{edge}").leak(), &cores))
            .buffered(JOINS_AT_ONCE)
            .collect()
            .await;
        send(&edges, WARM_UP_WINDOWS).await;
        trace.fault("the measurement begins");
        let before: Vec<_> = cores.in_use().map(|core| received(&cores, core)).collect();
        send(&edges, MEASURED_WINDOWS).await;
        let seconds = (MEASURED_WINDOWS * WINDOW).as_secs_f64();
        for (position, name) in MEASURES.iter().enumerate() {
            let mut rates = Vec::new();
            for (core, before) in cores.in_use().zip(&before) {
                let rate = (received(&cores, core)[position] - before[position]) as f64 / seconds;
                if core.handle().cluster.leads_rule_states() {
                    println!("scale {name} received a second by the evaluator of rules: {rate:.1}");
                }
                rates.push(rate);
            }
            print_spread(&format!("{name} received a second"), rates.into_iter());
        }
        let replicas = |core: &CoreNode| core.handle().cluster.store().views().len() as f64;
        print_spread("replicas", cores.in_use().map(replicas));
        let leaderships = |core: &CoreNode| {
            let cluster = core.handle().cluster;
            let leaders = (0..self.shards).filter_map(|shard| cluster.leader(ShardId(shard)));
            leaders.filter(|leader| *leader == cluster.id()).count() as f64
        };
        print_spread("leaderships", cores.in_use().map(leaderships));
        cores.surroundings.observed.check()
    }
}

async fn send(edges: &[EdgeNode], windows: u32) {
    let services: Vec<_> =
        (0..SERVICES_PER_EDGE).map(|number| format!("service-{number}")).collect();
    for _ in 0..windows {
        let request = plain_request(&services);
        tokio::join!(sleep(WINDOW), join_all(edges.iter().map(|edge| edge.send(request.clone()))));
    }
}

fn received(cores: &Cores, core: &CoreNode) -> [u64; MEASURES.len()] {
    let traffic = cores.surroundings.network.received_by(core.machine.ip);
    let bundles = core.requests(|kind| kind == "ProposeBundle");
    [bundles, core.requests(|_| true), traffic.datagrams, traffic.bytes >> 10]
}

fn print_spread(name: &str, per_core: impl Iterator<Item = f64>) {
    let mut values: Vec<_> = per_core.collect();
    values.sort_by(f64::total_cmp);
    let mean = values.iter().sum::<f64>() / values.len() as f64;
    let highest = values[values.len() - 1];
    println!("scale {name}: {mean:.1} for each core, from {:.1} to {highest:.1}", values[0]);
}
