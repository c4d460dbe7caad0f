//! An edge in the wrong hands sends arbitrary well-formed messages, beside an honest one.

use std::cell::Cell;
use std::collections::BTreeSet;
use std::convert::Infallible;
use std::time::Duration;

use bytes::Bytes;
use futures::future::join_all;
use tokio::time::{sleep, timeout};
use tributary_access::stored::Field;
use tributary_admin_proto::{SetEdgeScopeRequest, TokenInfo};
use tributary_core::CoreHandle;
use tributary_metadata::LossCause;
use tributary_model::{
    BatchWriter, Delta, EdgeScope, Exemplar, Feed, FeedKind, Group, Labels, Layout, METRIC_NAME,
    SampleRow, SeriesId, Signal, SpanIds, Tenant, WindowEnd, codec, encode_exemplars,
};
use tributary_proto::link::{
    ElectReplicas, HaReplica, Hello, Levels, ListProducers, Propose, ReportLoss, RequestKind,
    ResponseKind, ShareDecisions, UpdateCopy, Watch,
};
use tributary_proto::{
    BootId, DeltaBatch, Digest, EdgeId, ProducerId, ProducerMessage, Seq, ShardId,
};
use tributary_query::Value;
use tributary_receivers::{Consumer, ExportRequest};
use tributary_time::Millis;
use tributary_wal::encode_message;
use xxhash_rust::xxh3::xxh3_128;

use super::steps::until;
use crate::clock::now;
use crate::cluster::{Cores, EdgeNode, STOLEN_EDGE, named_token};
use crate::random::{between, one_in, one_of, pause};
use crate::traffic::plain_request;

const CALLS: &str = "llm_traces_span_metrics_calls_total";
const SECOND: Duration = Duration::from_secs(1);
const MINUTE: Duration = Duration::from_secs(60);
/// The age that the newest result of a rule may have: its interval, and a wait for the honest edge.
const FRESH: Millis = Millis::from_secs(30);

pub(super) async fn a_stolen_edge_harms_no_other_tenant(cores: &Cores) {
    attack(cores, scope_of(["branch"]), "region=~\".*\"").await;
}

pub(super) async fn a_stolen_edge_writes_into_no_other_region(cores: &Cores) {
    attack(cores, EdgeScope::default(), "region!=\"stolen\"").await;
}

pub(super) async fn a_narrowed_scope_drops_only_rows_outside_it_and_records_them(cores: &Cores) {
    let edge = start(1, "north", scope_of(["default", "branch"]), cores).await;
    edge.send_span("cart").await;
    cores.await_calls("cart", 1).await;
    // The cores apply batches, and the edge sends them again after its scope has changed.
    let branch = Tenant::new("branch").expect("valid");
    for round in 0..30 {
        if round == between(5..15) || round == 15 {
            cores
                .surroundings
                .network
                .blocked
                .lock()
                .extend(cores.in_use().map(|core| (core.machine.ip, edge.machine.ip)));
        }
        edge.send_span("cart").await;
        let request =
            ExportRequest::new(Signal::Traces, branch.clone(), plain_request(&["cart".into()]));
        edge.machine.call(|life| async move { life.handle.consume(request).await.is_ok() }).await;
        sleep(SECOND).await;
    }
    let scope =
        EdgeScope { labels: [("region".into(), "north".into())].into(), ..scope_of(["default"]) };
    let request = SetEdgeScopeRequest { edge: "north".into(), scope: scope.to_field() };
    cores
        .retry(|core: CoreHandle| {
            let request = request.clone();
            async move { core.control.edges.set_scope(request).await }
        })
        .await;
    cores.surroundings.network.blocked.lock().clear();
    edge.send_span("cart").await;
    cores.await_calls("cart", 32).await;
    assert_eq!(edges_with_dropped_rows(cores).await, ["edge/north".into()].into());
    assert_eq!(cores.query(CALLS).await.expect("it succeeds").warnings, []);
}

/// Lets a stolen edge with this scope send arbitrary messages, and checks that they harm nothing
/// outside the scope. `outside` is a matcher for the series of the default tenant that the thief
/// must not change.
async fn attack(cores: &Cores, scope: EdgeScope, outside: &str) {
    let is_other_tenant = scope.tenants.is_some();
    let honest = start(1, "north", EdgeScope::default(), cores).await;
    let stolen = start(3, STOLEN_EDGE, scope, cores).await;
    let recent = format!("sum(increase({CALLS}{{{outside}}}[30s]))");
    let rules = format!(
        "groups: [{{ name: all, interval: 10s, rules: [{{ record: recent, expr: '{recent}' }},
           {{ alert: Wrong, expr: 'recent < 20 or recent > 40 or absent(recent)' }},
           {{ alert: Busy, expr: 'recent > 20' }}] }}]"
    );
    let sent = Cell::new(0);
    let story = async {
        sleep(MINUTE).await;
        cores.apply_rules("victim", rules).await;
        let delivered = &cores.surroundings.observed.delivered;
        until(|| delivered.is_firing("Busy")).await;
        let thief = Thief::new(&stolen, cores, is_other_tenant).await;
        let thieves = join_all((0..4).map(|_| thief.keep_sending()));
        let watch = async {
            loop {
                sleep(SECOND).await;
                assert!(delivered.is_firing("Busy"));
                if is_other_tenant {
                    is_fresh(cores, &format!("{CALLS}[1m]")).await;
                    is_fresh(cores, "recent[1m]").await;
                }
            }
        };
        let _ = timeout(3 * MINUTE, async { tokio::join!(thieves, watch) }).await;
        // Each core then gets references to series whose labels it has never seen.
        for core in cores.in_use() {
            core.machine.lose_power();
            core.start().await;
            cores.settle().await;
            sleep(15 * SECOND).await;
        }
        assert!(!delivered.has_received("Wrong"));
    };
    let is_over = Cell::new(false);
    let send = async {
        while !is_over.get() {
            honest.send_span("cart").await;
            assert!(honest.write_sample(temperature("north"), now(), 1.0).await);
            sent.set(sent.get() + 1);
            sleep(SECOND).await;
        }
    };
    tokio::join!(send, async {
        story.await;
        is_over.set(true);
    });
    cores.await_total(&format!("sum({CALLS}{{{outside}}})"), sent.get()).await;
    cores.await_total(&format!("sum_over_time(temperature{{{outside}}}[1d])"), sent.get()).await;
    assert_eq!(edges_with_dropped_rows(cores).await, [format!("edge/{STOLEN_EDGE}")].into());
}

async fn start(number: u16, region: &'static str, scope: EdgeScope, cores: &Cores) -> EdgeNode {
    let token =
        cores.create_token(TokenInfo { scope: scope.to_field(), ..named_token(region) }).await;
    let edge = EdgeNode::with_token(number, region, token, cores);
    until(|| edge.transport().is_some()).await;
    edge
}

fn scope_of<const N: usize>(tenants: [&str; N]) -> EdgeScope {
    let tenants = tenants.map(|name| Tenant::new(name).expect("valid"));
    EdgeScope { tenants: Some(tenants.into()), ..EdgeScope::default() }
}

fn temperature(region: &str) -> Labels {
    Labels::from_pairs([(METRIC_NAME, "temperature"), ("region", region)])
}

async fn is_fresh(cores: &Cores, selector: &str) {
    let answer = cores.query(selector).await.expect("it succeeds");
    assert_eq!(answer.warnings, [], "{selector}");
    let Value::Matrix(series) = answer.value else { unreachable!() };
    let (newest, _) = series[0].points.last().expect("a series has points");
    assert!(now() - *newest < FRESH, "{selector} ends at {newest:?}");
}

async fn edges_with_dropped_rows(cores: &Cores) -> BTreeSet<String> {
    let metadata = cores.retry(|core| async move { core.cluster.latest_metadata().await }).await;
    let losses = metadata.losses.all().iter();
    let outside_scope = losses.filter(|loss| loss.causes.contains(&LossCause::OutsideScope));
    outside_scope.flat_map(|loss| loss.edges.clone()).collect()
}

struct Thief<'a> {
    edge: &'a EdgeNode,
    cluster: Bytes,
    shards: u16,
    /// Whether the default tenant is outside the scope.
    is_other_tenant: bool,
}

impl<'a> Thief<'a> {
    async fn new(edge: &'a EdgeNode, cores: &Cores, is_other_tenant: bool) -> Self {
        let membership =
            cores.retry(|core| async move { Ok::<_, ()>(core.cluster.membership()) }).await;
        let cluster = u128::from_str_radix(&membership.cluster, 16).expect("it is an id");
        Thief {
            edge,
            cluster: cluster.to_be_bytes().to_vec().into(),
            shards: membership.shards,
            is_other_tenant,
        }
    }

    async fn keep_sending(&self) -> Infallible {
        loop {
            pause(0..200).await;
            let (request, bulk) = self.request();
            let asking =
                self.edge.machine.call(|life| async move { life.link.ask(request, bulk).await });
            match asking.await {
                Some(Ok(ResponseKind::UpdateCopy(update))) if self.is_other_tenant => {
                    assert!(
                        update
                            .rules
                            .unwrap_or_default()
                            .files
                            .keys()
                            .all(|key| !key.contains("default"))
                    );
                }
                Some(Ok(ResponseKind::ShareDecisions(_) | ResponseKind::ElectReplicas(_))) => {
                    assert!(!self.is_other_tenant);
                }
                _ => {}
            }
        }
    }

    fn request(&self) -> (RequestKind, Bytes) {
        let id = EdgeId([between(0..4) as u8; 16]);
        let edge = Bytes::from(id.0.to_vec());
        let cluster = self.cluster.clone();
        let shard = between(0..self.shards.into()) as u32;
        let tenant = "default".to_owned();
        let request = match between(0..20) {
            0 => Hello {
                levels: Some(Levels::SUPPORTED),
                region: region().into(),
                edge,
                is_signing_off: one_in(3),
                now_ms: Some(time_ms()),
                feed: Some(feed().encode().into()),
                replaces_feed: one_in(2),
                ..Hello::default()
            }
            .into(),
            1 => {
                let shard = one_in(2).then_some(shard);
                ReportLoss { cluster, edge, shard, from_ms: Some(time_ms()), to_ms: time_ms() }
                    .into()
            }
            2 => ShareDecisions { tenant, spans_per_second: 1e12, ..Default::default() }.into(),
            3 => ElectReplicas { tenant, candidates: vec![HaReplica::default()] }.into(),
            4 => UpdateCopy { cluster, edge, tenants: vec![tenant], ..Default::default() }.into(),
            5 => ListProducers { cluster, edge, shard }.into(),
            6 => Watch { cluster, ..Watch::default() }.into(),
            _ => {
                let (shard, message) = self.message(id);
                return (Propose { cluster, shard: shard.into() }.into(), encode_message(&message));
            }
        };
        (request, Bytes::new())
    }

    fn message(&self, edge: EdgeId) -> (u16, ProducerMessage) {
        let producer = ProducerId { edge, boot: BootId([between(0..40) as u8; 8]) };
        let after = Seq(between(0..2));
        let tenant =
            Tenant::new(one_of(["default", "default", "branch", "system"])).expect("valid");
        let external = Labels::from_pairs([("region", region())]);
        let group = Group { service: "cart".into(), external, ..Group::default() };
        let labels = temperature(region());
        let id = SeriesId::from_labels(&tenant, &labels);
        let layout = Layout::default();
        let mut writer = BatchWriter::new(1);
        let mut w = codec::Writer::new();
        writer.begin_tenant(&tenant);
        let shard = if one_in(2) {
            let mut delta = Delta::default();
            for _ in 0..1000 {
                delta.observe(&layout, 1);
            }
            group.encode(&mut w);
            writer.begin_layout(Some(&layout));
            writer.begin_definition(&w.into_bytes());
            writer.add_window(WindowEnd::at(now().floor(layout.window_width())), &delta);
            group.id(&tenant).shard(self.shards)
        } else {
            labels.encode(&mut w);
            let points = &[(now(), 1000.0.into())];
            let row = SampleRow {
                tenant: &tenant,
                id,
                labels: &w.into_bytes(),
                points,
                is_known: one_in(2),
            };
            writer.add_series(&[&row]);
            id.shard(self.shards)
        };
        let message = match between(0..10) {
            0 | 1 => ProducerMessage::Watermark { producer, after, watermark_ms: time_ms() },
            2 => ProducerMessage::Close { producer, after },
            3 => ProducerMessage::Gap { producer, from: after.next(), until: after.next() },
            4 => {
                let mut exemplars = tributary_model::Exemplars::default();
                let ids = SpanIds::new([1; 16], [1; 8]).expect("they are not zero");
                exemplars.add(Exemplar { duration_ns: 1, end: now(), ids });
                let by_group = [(tenant.clone(), [(group.id(&tenant), exemplars)].into())].into();
                ProducerMessage::Exemplars { producer, payload: encode_exemplars(&by_group).into() }
            }
            _ => {
                let payload = Bytes::from(writer.finish().remove(0));
                ProducerMessage::Batch(DeltaBatch {
                    producer,
                    shard: ShardId(shard),
                    seq: after.next(),
                    digest: Digest(xxh3_128(&payload)),
                    watermark_ms: time_ms(),
                    payload,
                })
            }
        };
        (shard, message)
    }
}

fn region() -> &'static str {
    one_of(["north", "north", STOLEN_EDGE, ""])
}

/// Draws a timestamp for a forged message. Mostly it is just old enough to delay queries and rules
/// the most.
fn time_ms() -> i64 {
    let age_ms = between(one_of([0..15_000, 30_000..60_000, 0..1 << 36])) as i64;
    let now_ms = now().as_ms();
    one_of([now_ms - age_ms, now_ms - age_ms, now_ms + age_ms, i64::MIN, i64::MAX])
}

fn feed() -> Feed {
    let mut feed = Feed::unreported(region());
    feed.max_lag = Some(Millis::from_ms(one_of([0, 45_000, u32::MAX]).into()));
    feed.add(&Tenant::default(), FeedKind::Spans, &[("region", region())]);
    feed
}
