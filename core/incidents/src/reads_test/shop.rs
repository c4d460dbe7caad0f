//! Two hours of a shop in a real store.

use std::collections::BTreeMap;
use std::sync::Arc;

use tributary_disk::memory::MemoryDisk;
use tributary_model::{
    DeltaSet, Exemplar, ExemplarsByGroup, Family, Group, GroupContent, Labels, Layout, PEER,
    PEER_KIND, SpanIds, SpanKind, StatusCode, Tenant, WindowEnd, encode_exemplars,
};
use tributary_proto::{
    Ack, BootId, DeltaBatch, Digest, EdgeId, ProducerId, ProducerMessage, Seq, ShardId,
};
use tributary_raft::ReplicatedStore;
use tributary_reader::testing::reader;
use tributary_reader::{QueryOptions, QueryReads};
use tributary_runtime::Shutdown;
use tributary_runtime::testing::ManualClock;
use tributary_time::{Millis, Timestamp};

pub(super) const END: Timestamp = Timestamp::from_secs(480_012 * 3600);

/// Each caller with its callee, and whether a slow database delays both. Callees in capitals are
/// databases, and `inventory` is called by the address of its pod.
const CALLS: [(&str, &str, bool); 8] = [
    ("gateway", "orders", true),
    ("orders", "inventory", true),
    ("inventory", "POSTGRES", true),
    ("reports", "POSTGRES", true),
    ("blog", "comments", false),
    ("comments", "users", false),
    ("users", "avatars", false),
    ("avatars", "REDIS", false),
];
/// This service has no requests in the first hour.
pub(super) const NEW_SERVICE: &str = "blog";

#[derive(Default)]
struct Shop {
    deltas: DeltaSet,
    exemplars: ExemplarsByGroup,
}

/// In each minute, a service has 19 requests of 10 ms, and one of 40 ms that fails. With an
/// incident, `POSTGRES` takes 300 ms longer in the last 20 minutes.
pub(super) async fn shop(has_incident: bool) -> QueryReads {
    let mut shop = Shop::default();
    for minutes_ago in 0..120 {
        let end = END - Millis::from_mins(minutes_ago);
        for (caller, callee, uses_postgres) in CALLS {
            if caller != NEW_SERVICE || minutes_ago < 60 {
                let is_slow = has_incident && uses_postgres && minutes_ago < 20;
                shop.add_minute(caller, callee, end, if is_slow { 300 } else { 0 });
            }
        }
    }
    shop.store().await
}

impl Shop {
    fn add_minute(&mut self, caller: &str, callee: &str, end: Timestamp, added_ms: u64) {
        let request = Group {
            service: caller.into(),
            span_name: "GET".into(),
            kind: SpanKind::Server,
            ..Group::default()
        };
        self.count(&request, end, 19, 10 + added_ms);
        self.count(&Group { status: StatusCode::Error, ..request.clone() }, end, 1, 40 + added_ms);
        let (peer, kind) = match callee {
            "inventory" => ("10.0.0.1:8080", ""),
            "POSTGRES" | "REDIS" => (callee, "database"),
            _ => (callee, "service"),
        };
        let call = Group {
            family: Family::Dependencies,
            kind: SpanKind::Client,
            dimensions: Labels::from_pairs([(PEER, peer), (PEER_KIND, kind)]),
            ..request
        };
        self.count(&call, end, 20, 8 + added_ms);
        if kind.is_empty() {
            let inbound =
                Group { family: Family::Inbound, service: callee.into(), ..Group::default() };
            self.count(&inbound, end, 20, 0);
            let tenant = Tenant::default();
            let ids = SpanIds { trace: [1; 16], span: end.as_ms().to_be_bytes() };
            for group in call.aggregate().into_iter().chain([inbound]) {
                let by_group = self.exemplars.entry(tenant.clone()).or_default();
                let exemplars = by_group.entry(group.id(&tenant)).or_default();
                exemplars.add(Exemplar::for_call(ids, end - Millis::ONE));
            }
        }
    }

    fn count(&mut self, group: &Group, end: Timestamp, spans: u32, duration_ms: u64) {
        let tenant = Tenant::default();
        let layout = Layout::default();
        let groups = &mut self.deltas.tenant(&tenant).layout(layout.id(), &layout).groups;
        let content = groups
            .entry(group.id(&tenant))
            .or_insert_with(|| GroupContent { group: group.clone(), windows: BTreeMap::new() });
        let delta = content.windows.entry(WindowEnd::at(end)).or_default();
        for _ in 0..spans {
            delta.observe(&layout, duration_ms * 1_000_000);
        }
        if !group.family.has_histogram() {
            delta.buckets.clear();
        }
    }

    async fn store(self) -> QueryReads {
        let options = tributary_store::Options { shards: 1, ..Default::default() };
        let (store, handle) =
            ReplicatedStore::open_alone(&MemoryDisk::new(), options).await.unwrap();
        let (keep, shutdown) = Shutdown::channel();
        tokio::spawn(async move {
            store.run(shutdown).await;
            drop(keep);
        });
        let producer = ProducerId { edge: EdgeId([1; 16]), boot: BootId([1; 8]) };
        let deltas = self.deltas.with_aggregates();
        let batch = DeltaBatch {
            producer,
            shard: ShardId(0),
            seq: Seq(1),
            digest: Digest(deltas.digest()),
            watermark_ms: END.as_ms(),
            payload: deltas.encode().into(),
        };
        let payload = encode_exemplars(&self.exemplars).into();
        for message in
            [ProducerMessage::Batch(batch), ProducerMessage::Exemplars { producer, payload }]
        {
            assert_eq!(handle.propose(ShardId(0), message).await, Ok(Ack::Applied));
        }
        reader(handle, Arc::new(ManualClock::at(END))).query(QueryOptions::only_spans())
    }
}
