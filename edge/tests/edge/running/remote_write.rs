//! Remote write to an edge that cannot reach its cores.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use tokio::time::sleep;
use tributary_access::{Limits, TenantRegistry, TenantSpec};
use tributary_edge::Options;
use tributary_edge::remote_write::RemoteWrite;
use tributary_model::{DeltaSet, Labels, Tenant};
use tributary_otlp::Config;
use tributary_prometheus::{Version, encode_write_request};
use tributary_proto::link::{ElectReplicas, ElectedReplicas};
use tributary_proto::{ProducerMessage, ReplicaElector, ShardId};
use tributary_receivers::{WriteConsumer, WriteFormat, WriteRequest};
use tributary_runtime::Clock;
use tributary_store::{RetentionCutoffs, SetRetention};
use tributary_time::{Millis, Timestamp};

use crate::kit::world::{FLUSHED, World};

struct NoCores;

#[async_trait]
impl ReplicaElector for NoCores {
    async fn elect(&self, _: ElectReplicas) -> Result<ElectedReplicas, String> {
        Err("the link is cut".into())
    }
}

async fn start() -> (World, RemoteWrite) {
    let config = Config { external: Labels::from_pairs([("region", "eu")]), ..Config::default() };
    let world = World::start(Options { config, ..Options::default() }).await;
    let consumer = RemoteWrite::new(world.edge.clone(), Arc::new(NoCores));
    (world, consumer)
}

/// A request to the OTLP/HTTP port, with a sample of `up` for each pair and replica.
fn request(time: Timestamp, senders: &[(&str, &str)]) -> WriteRequest {
    let series = senders.iter().map(|&(pair, replica)| {
        let labels = [("__name__", "up"), ("__replica__", replica), ("cluster", pair)];
        (Labels::from_pairs(labels), vec![(time, 1.0.into())])
    });
    WriteRequest {
        tenant: Tenant::default(),
        format: WriteFormat::default(),
        is_import: false,
        adds_external_labels: true,
        body: encode_write_request(&series.collect::<Vec<_>>(), Version::One).into(),
        memory: Box::new(()),
    }
}

/// The number of samples of each series in the store, by its labels besides the name.
async fn stored(world: &World) -> BTreeMap<String, usize> {
    sleep(FLUSHED).await;
    let content = world.core.content().await;
    let mut counts = BTreeMap::new();
    for series in content.tenants.values().flat_map(|tenant| tenant.samples.values()) {
        let labels = series.labels.iter().skip(1).map(|(name, value)| format!("{name}={value}"));
        counts.insert(labels.collect::<Vec<_>>().join(" "), series.points.len());
    }
    counts
}

#[tokio::test(start_paused = true)]
async fn each_scrape_of_an_ha_pair_arrives_once_after_an_outage_of_hours() {
    let (world, consumer) = start().await;
    world.core.set_silent(true);
    for scrape in 0..4 {
        let now = world.clock.now();
        // An exporter has its own label `cluster`, and its series is at any place in a request.
        let mut requests = [[("prod", "a"), ("logs", "a")], [("logs", "b"), ("prod", "b")]];
        if scrape % 2 == 1 {
            for senders in &mut requests {
                senders.reverse();
            }
        }
        for (offset_ms, senders) in (0..).zip(requests) {
            consumer
                .write(request(now + Millis::from_ms(offset_ms), &senders))
                .await
                .expect("is acked");
        }
        sleep(Duration::from_secs(15)).await;
    }
    world.clock.set_ahead(Duration::from_secs(6 * 3600));
    assert_eq!(stored(&world).await, BTreeMap::new());

    world.core.set_silent(false);
    let expected = ["logs", "prod"].map(|pair| (format!("cluster={pair} region=eu"), 4));
    assert_eq!(stored(&world).await, BTreeMap::from(expected));
    world.end().await;
}

/// Writes a sample of the pair `prod`, and waits for its flush.
async fn scrape(consumer: &RemoteWrite, time: Timestamp) {
    consumer.write(request(time, &[("prod", "a")])).await.expect("is acked");
    sleep(Duration::from_secs(3)).await;
}

/// For each batch that the shards have got, whether it has all labels of its series.
fn batches_with_labels(world: &World) -> Vec<bool> {
    let proposed = world.core.proposed().into_iter();
    let has_labels = proposed.filter_map(|(_, message)| match message {
        ProducerMessage::Batch(batch) => Some(DeltaSet::decode(&batch.payload).is_ok()),
        _ => None,
    });
    has_labels.collect()
}

#[tokio::test(start_paused = true)]
async fn the_labels_of_a_series_are_sent_once_for_each_day() {
    let (world, consumer) = start().await;
    let noon = world.clock.now().floor(Millis::DAY) - 3 * Millis::DAY / 2;
    for (days, ms) in [(0, 0), (0, 1), (1, 0), (1, 1), (0, 2)] {
        scrape(&consumer, noon + Millis::from_days(days) + Millis::from_ms(ms)).await;
    }
    assert_eq!(batches_with_labels(&world), [true, false, true, false, false]);
    assert_eq!(stored(&world).await, [("cluster=prod region=eu".into(), 5)].into());
    world.end().await;
}

#[tokio::test(start_paused = true)]
async fn batches_that_queue_up_in_an_outage_have_their_labels() {
    let (world, consumer) = start().await;
    let noon = world.clock.now().floor(Millis::DAY) - Millis::DAY / 2;
    for (offset_ms, is_silent) in (0..).zip([false, true, true, true]) {
        world.core.set_silent(is_silent);
        scrape(&consumer, noon + Millis::from_ms(offset_ms)).await;
    }
    world.core.set_silent(false);
    sleep(FLUSHED).await;
    scrape(&consumer, noon + Millis::from_ms(4)).await;
    assert_eq!(batches_with_labels(&world), [true, false, true, true, false]);
    assert_eq!(stored(&world).await, [("cluster=prod region=eu".into(), 5)].into());
    world.end().await;
}

#[tokio::test(start_paused = true)]
async fn labels_are_sent_again_if_the_shard_has_dropped_the_samples_that_had_them() {
    let (world, consumer) = start().await;
    let noon = world.clock.now().floor(Millis::DAY) - Millis::DAY / 2;
    // The edge does not know of this cutoff.
    let cutoffs =
        RetentionCutoffs { samples: noon + Millis::DAY / 2, ..RetentionCutoffs::default() };
    for shard in (0..world.core.store.shards()).map(ShardId) {
        let retention = SetRetention { tenant: Tenant::default().as_str().into(), cutoffs };
        world.core.store.propose(shard, retention).await.expect("is applied");
    }
    for offset_ms in [0, 1, 2] {
        scrape(&consumer, noon + Millis::from_ms(offset_ms)).await;
    }
    assert_eq!(batches_with_labels(&world), [true; 3]);
    assert_eq!(stored(&world).await, BTreeMap::new());
    world.end().await;
}

#[tokio::test(start_paused = true)]
async fn an_import_to_the_api_port_passes_elections_and_gets_no_external_labels() {
    let (world, consumer) = start().await;
    let now = world.clock.now();
    consumer.write(request(now, &[("prod", "a")])).await.expect("is acked");
    let live = request(now - Millis::SECOND, &[("prod", "b")]);
    let import = WriteRequest { is_import: true, adds_external_labels: false, ..live };
    consumer.write(import).await.expect("is acked");
    let expected = ["cluster=prod", "cluster=prod region=eu"].map(|labels| (labels.to_owned(), 1));
    assert_eq!(stored(&world).await, BTreeMap::from(expected));
    world.end().await;
}

#[tokio::test(start_paused = true)]
async fn requests_that_store_nothing_count_against_the_rate() {
    let zstd = |message: &[u8]| zstd::bulk::compress(message, 1).expect("it can be compressed");
    let empty_series = [0x0a, 0].repeat(200_000);
    let broken_message = [&empty_series[..], &[0x0a, 9]].concat();
    let mut broken_frame = zstd(&vec![0; 16 << 20]);
    broken_frame.pop();
    // Each series has no name and one sample.
    let invalid_samples = [0x0a, 2, 0x12, 0].repeat(2000);
    for body in [zstd(&empty_series), zstd(&broken_message), broken_frame, zstd(&invalid_samples)] {
        let limits = Limits { samples_per_second: Some(100), ..Limits::default() };
        let options = Options::default();
        options.access.offer(&Arc::new(TenantRegistry {
            tenants: [(Tenant::default(), TenantSpec { limits, ..TenantSpec::default() })].into(),
            ..TenantRegistry::first()
        }));
        let world = World::start(options).await;
        let consumer = RemoteWrite::new(world.edge.clone(), Arc::new(NoCores));
        consumer.admit(&Tenant::default()).expect("nothing was sent");
        let format = WriteFormat { is_zstd: true, ..WriteFormat::default() };
        let _ = consumer
            .write(WriteRequest { format, body: body.into(), ..request(Timestamp::EPOCH, &[]) })
            .await;
        let error = consumer.admit(&Tenant::default()).expect_err("above the rate");
        assert!(error.to_string().contains("samples a second"), "{error}");
        world.end().await;
    }
}
