//! The cluster learns templates of span names, and shares label sets among services.

use std::cell::Cell;
use std::time::Duration;

use futures::future::join_all;
use madsim::rand::random;
use opentelemetry_proto::tonic::collector::trace::v1::ExportTraceServiceRequest;
use opentelemetry_proto::tonic::trace::v1::Span;
use prost::Message;
use tokio::time::sleep;
use tributary_access::{Limits, TenantRegistry, TenantSpec};
use tributary_core::CoreHandle;
use tributary_model::Tenant;
use tributary_rules::{Author, FileChange};

use super::steps::until;
use crate::cluster::{Cores, EdgeNode};
use crate::traffic::plain_request;

const CALLS: &str = "llm_traces_span_metrics_calls_total";
const RULE: &str = "groups: [{ name: a, rules: [{ alert: A, expr: 'llm_traces_span_metrics_calls_total{span_name=\"job 1\"}' }] }]";

pub(super) async fn templates_are_learned_although_the_leader_and_an_edge_lose_power(
    cores: &Cores,
) {
    // With this limit, only the samples show that there are over 1,000 names.
    limit(cores, Limits { label_values: Some(50), ..Limits::default() }).await;
    cores
        .retry(|core| async move {
            let file = FileChange { name: "jobs.yml".into(), text: RULE.into() };
            core.rules.apply(&Tenant::default(), Author::Operator, vec![file]).await
        })
        .await;
    let edges = join_all(
        [(1, "north"), (3, "south")].map(|(number, region)| EdgeNode::start(number, region, cores)),
    )
    .await;
    let templates = |registry: &TenantRegistry| {
        let services = registry
            .services_with_templates(&Tenant::default())
            .map(|(_, own)| own.clone())
            .collect::<Vec<_>>();
        services.iter().flat_map(|own| own.by_text.keys().cloned()).collect::<Vec<_>>()
    };
    let has_learned = |edge| has_registry(edge, |registry| !templates(registry).is_empty());
    let sent = Cell::new(0);
    let traffic = async {
        while !edges.iter().all(has_learned) {
            for edge in &edges {
                send(
                    edge,
                    "worker",
                    (0..100).map(|_| format!("job {}", 2 + u64::from(random::<u32>()))),
                )
                .await;
                send(edge, "honest", (0..100).map(|_| format!("step {}", random::<u32>() % 800)))
                    .await;
                sent.set(sent.get() + 100);
            }
            sleep(Duration::from_secs(5)).await;
        }
    };
    let fault = async {
        until(|| cores.requests("ShareNames") > 0).await;
        let leader = cores.in_use().find(|core| core.handle().cluster.leads_metadata());
        let leader = leader.expect("there is a leader");
        leader.machine.lose_power();
        sleep(Duration::from_secs(5)).await;
        leader.start().await;
    };
    tokio::join!(traffic, fault);
    cores.await_calls("worker", sent.get()).await;

    let templated = &format!("sum({CALLS}{{span_name=\"job *\"}})");
    let before = cores.total(templated).await.expect("the cluster is healthy");
    restart(&edges[0]).await;
    for edge in &edges {
        assert!(has_registry(edge, |registry| templates(registry) == ["job *", "job 1"]));
        send(edge, "worker", (1..=10).map(|number| format!("job {number}"))).await;
    }
    cores.await_calls("worker", sent.get() + 20).await;
    cores.await_total(templated, before + 18).await;
    cores.await_total(&format!("sum({CALLS}{{span_name=\"job 1\"}})"), 2).await;
}

pub(super) async fn a_service_at_the_limit_costs_no_other_one_a_name_and_nor_does_a_restart(
    cores: &Cores,
) {
    limit(cores, Limits { label_sets: Some(40), ..Limits::default() }).await;
    let edge = &EdgeNode::start(1, "north", cores).await;
    until(|| has_registry(edge, |registry| !registry.tenants.is_empty())).await;
    let names = |count| (0..count).map(|number: u32| format!("name {number}"));
    send(edge, "noisy", names(100)).await;
    until(|| has_registry(edge, |registry| !registry.restrictions.is_empty())).await;
    // After the second start, the journal has none of the groups.
    for _ in 0..2 {
        sleep(Duration::from_secs(20)).await;
        restart(edge).await;
    }
    send(edge, "noisy", names(100).rev()).await;
    send(edge, "quiet", names(10)).await;
    cores.await_calls("noisy|quiet", 210).await;
    let named = |service| format!("{CALLS}{{service_name={service:?},span_name!=\"\"}}");
    cores.await_total(&format!("count({} == 2)", named("noisy")), 40).await;
    cores.await_total(&named("quiet"), 10).await;
}

async fn limit(cores: &Cores, limits: Limits) {
    cores
        .retry(|core: CoreHandle| async move {
            let spec = |revision| TenantSpec { revision, limits, ..TenantSpec::default() };
            core.control.tenants.apply(Tenant::default(), spec, false).await
        })
        .await;
}

fn has_registry(edge: &EdgeNode, is_wanted: impl Fn(&TenantRegistry) -> bool) -> bool {
    edge.machine.life().is_some_and(|life| is_wanted(&life.access.tenant_registry()))
}

async fn restart(edge: &EdgeNode) {
    edge.machine.lose_power();
    edge.machine.come_up();
    until(|| edge.machine.life().is_some()).await;
}

/// Sends one span of each name.
async fn send(edge: &EdgeNode, service: &str, names: impl Iterator<Item = String>) {
    let mut request =
        ExportTraceServiceRequest::decode(plain_request(&[service.into()])).expect("it is valid");
    let spans = &mut request.resource_spans[0].scope_spans[0].spans;
    *spans = names.map(|name| Span { name, ..spans[0].clone() }).collect();
    edge.send(request.encode_to_vec().into()).await;
}
