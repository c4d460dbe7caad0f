//! Invariant 12: tail sampling keeps or drops a trace as a whole, whichever edges its spans reach.

use std::collections::BTreeSet;
use std::time::Duration;

use futures::future::join_all;
use madsim::rand::random;
use opentelemetry_proto::tonic::trace::v1::Span;
use tokio::time::sleep;
use tributary_access::{RegistryChange, TenantSpec};
use tributary_metadata::MetadataCommand;
use tributary_model::{Percentage, SamplingPolicy, Signal, TailSampling, Tenant};
use tributary_receivers::{Consumer, ExportRequest};
use tributary_time::NanoTimestamp;
use tributary_traffic::otlp::{self, encode_traces, without_resource};

use super::steps::until;
use crate::clock::now;
use crate::cluster::{Cores, EdgeNode, Outage};
use crate::disk::Step;
use crate::random::{between, one_in, pause};

pub(super) async fn traces_stay_whole_when_an_edge_and_the_relay_lose_power(cores: &Cores) {
    let tenant = &Tenant::new("shop").expect("a valid name");
    let policy = |errors, keep| SamplingPolicy {
        errors,
        keep: Some(Percentage(keep)),
        ..Default::default()
    };
    let policies = vec![policy(Some(true), 1_000_000), policy(None, 250_000)];
    let tail_sampling = Some(TailSampling { policies, exemplars: false, ..Default::default() });
    let spec = Box::new(TenantSpec { tail_sampling, ..Default::default() });
    cores.all[0]
        .change(MetadataCommand::ChangeRegistry(RegistryChange::PutTenant {
            name: tenant.clone(),
            spec,
        }))
        .await;
    let edges = join_all(
        [(2, "north"), (4, "south"), (6, "west")]
            .map(|(number, region)| EdgeNode::start(number, region, cores)),
    )
    .await;
    let has_tenant = |edge: &EdgeNode| {
        edge.machine.life().is_some_and(|life| life.access.tenant_registry().has_tenant(tenant))
    };
    until(|| edges.iter().all(has_tenant)).await;

    // Each trace has one span on each edge, and says which of these fail.
    let traces: Vec<_> =
        (0..150).map(|_| (random::<[u8; 16]>(), [(); 3].map(|()| one_in(10)))).collect();
    let sends = traces.iter().flat_map(|(trace, failures)| {
        edges.iter().zip(failures).map(|(edge, fails)| send(edge, tenant, *trace, *fails))
    });
    let faults = async {
        pause(5_000..10_000).await;
        edges[0]
            .machine
            .go_down(Outage::Power(Step::After { steps: between(0..30), under: "sampling" }))
            .await;
        // The first relay has the decisions of this time, and the edge that is down can only get
        // them from the second.
        pause(5_000..10_000).await;
        let leader = cores.all[0].handle().control.relay.relay_core();
        let leader =
            cores.in_use().find(|core| Some(core.id()) == leader).expect("there is a leader");
        leader.machine.lose_power();
        edges[0].machine.come_up();
        edges[1]
            .machine
            .go_down(Outage::Power(Step::After { steps: between(0..10), under: "forwarding" }))
            .await;
        edges[1].machine.come_up();
    };
    tokio::join!(join_all(sends), faults);

    let kept =
        traces.iter().filter(|(trace, failures)| trace[9] >= 0xc0 || failures.contains(&true));
    let kept: BTreeSet<_> = kept.map(|(trace, _)| trace.to_vec()).collect();
    for edge in &edges {
        let arrived = || {
            edge.destination
                .received_spans()
                .into_iter()
                .map(|span| span.trace_id)
                .collect::<BTreeSet<_>>()
        };
        while !arrived().is_superset(&kept) {
            sleep(Duration::from_secs(1)).await;
        }
        assert_eq!(arrived(), kept);
    }
}

/// Sends a span at a random time, until it is acknowledged.
async fn send(edge: &EdgeNode, tenant: &Tenant, trace: [u8; 16], fails: bool) {
    pause(0..30_000).await;
    let status = fails.then(|| otlp::status(2));
    let now_ns = NanoTimestamp::from(now()).as_ns();
    let span = Span { trace_id: trace.into(), status, ..otlp::span("", now_ns, now_ns) };
    let body = encode_traces([without_resource([span])]).into();
    let request = ExportRequest::new(Signal::Traces, tenant.clone(), body);
    loop {
        let request = request.clone();
        let sent = edge.machine.call(|life| async move {
            life.forwarding.expect("the edge forwards").0.consume(request).await
        });
        if let Some(Ok(_)) = sent.await {
            return;
        }
        pause(100..1000).await;
    }
}
