//! Tests that called addresses get the names of their services from exemplars in a real store.

use std::collections::BTreeMap;

use tributary_model::{ExemplarsByGroup, PEER, SpanKind};
use tributary_time::{Millis, Timestamp};

use super::*;
use crate::{Callees, QueryOptions};

/// Calls to addresses, as the edges of the caller and the callee send them.
#[derive(Default)]
struct Calls {
    deltas: DeltaSet,
    exemplars: ExemplarsByGroup,
    last_id: u64,
}

impl Calls {
    /// Adds a client span, and the server span of the callee if there is one.
    fn add(&mut self, caller: &str, address: &str, callee: Option<&str>, end: Timestamp) {
        self.last_id += 1;
        let ids = SpanIds { trace: [1; 16], span: self.last_id.to_be_bytes() };
        let outbound = Group {
            family: Family::Dependencies,
            service: caller.into(),
            kind: SpanKind::Client,
            dimensions: Labels::from_pairs([(PEER, address)]),
            ..Group::default()
        };
        let inbound = callee.map(|callee| Group {
            family: Family::Inbound,
            service: callee.into(),
            ..Group::default()
        });
        let tenant = Tenant::default();
        let layout = Layout::default();
        for group in [outbound].into_iter().chain(inbound) {
            let id = group.id(&tenant);
            let owner = group.aggregate().map_or(id, |aggregate| aggregate.id(&tenant));
            let exemplars = self.exemplars.entry(tenant.clone()).or_default();
            exemplars.entry(owner).or_default().add(Exemplar::for_call(ids, end - Millis::ONE));
            let has_histogram = group.family.has_histogram();
            let groups = &mut self.deltas.tenant(&tenant).layout(layout.id(), &layout).groups;
            let content =
                groups.entry(id).or_insert(GroupContent { group, windows: BTreeMap::new() });
            let delta = content.windows.entry(WindowEnd::at(end)).or_default();
            delta.observe(&layout, 0);
            if !has_histogram {
                delta.buckets.clear();
            }
        }
    }

    async fn store(self) -> Reader {
        let mut world = World::new().await;
        world.ship(1, self.deltas, T).await;
        let mut by_shard = BTreeMap::<u16, ExemplarsByGroup>::new();
        for (id, exemplars) in self.exemplars.into_values().flatten() {
            let shard_exemplars = by_shard.entry(id.shard(world.store.shards())).or_default();
            shard_exemplars.entry(Tenant::default()).or_default().insert(id, exemplars);
        }
        for (shard, exemplars) in by_shard {
            let payload = encode_exemplars(&exemplars).into();
            let entry = ProducerMessage::Exemplars { producer: producer(1), payload };
            assert_eq!(world.store.propose(ShardId(shard), entry).await, Ok(Ack::Applied));
        }
        new_reader(world.store, Options::default(), Arc::new(ManualClock::at(T)))
    }
}

async fn callees(source: &Reader, hours: i64) -> Callees {
    let range = T - hours * Millis::HOUR..T;
    let source = source.query(QueryOptions::only_spans());
    let found =
        Callees::read(&source, &Tenant::default(), &Naming::default(), range).await.unwrap();
    assert_eq!(found.warnings, []);
    found
}

fn name(callees: &Callees, address: &str) -> String {
    let [_, callee] = callees.ends(&Labels::from_pairs([(PEER, address)]), &Naming::default());
    callee.name
}

#[tokio::test]
async fn the_pods_of_a_thousand_services_have_names() {
    let pods = || (0..1000).flat_map(|service| (0..11).map(move |pod| (service, pod)));
    let mut calls = Calls::default();
    for (service, pod) in pods() {
        let callee = format!("svc-{service}");
        calls.add(
            "web",
            &format!("pod-{service}-{pod}:1"),
            Some(&callee),
            T - Millis::from_mins(pod),
        );
    }
    let callees = callees(&calls.store().await, 1).await;
    for (service, pod) in pods() {
        assert_eq!(name(&callees, &format!("pod-{service}-{pod}:1")), format!("svc-{service}"));
    }
    assert_eq!(name(&callees, "svc-7.shop.svc:80"), "svc-7");
}

#[tokio::test]
async fn pods_that_ended_within_the_range_have_names() {
    let mut calls = Calls::default();
    for hour in 0..24 {
        let end = T - Millis::from_hours(hour) - Millis::from_mins(10);
        let pod = match hour {
            0..9 => "10.0.0.3",
            9 => "10.0.0.2",
            _ => "10.0.0.1",
        };
        calls.add("web", pod, Some("cart"), end);
        calls.add("web", "api.example.com", None, end);
    }
    let source = calls.store().await;
    for source in [OtherCores::losing_requests(&source), source] {
        let callees = callees(&source, 24).await;
        assert_eq!(
            ["10.0.0.1", "10.0.0.2", "10.0.0.3", "api.example.com"].map(|at| name(&callees, at)),
            ["cart", "cart", "cart", "api.example.com"]
        );
    }
}
