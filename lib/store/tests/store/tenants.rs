//! A shard knows what each tenant has in it, also after a restart.

use tributary_disk::memory::MemoryDisk;
use tributary_model::{DeltaSet, Labels, METRIC_NAME, Tenant};
use tributary_proto::{Ack, ShardId};
use tributary_store::{NameFilter, Options, TenantSizes};
use tributary_time::{Millis, Timestamp};

use crate::support::{RunningStore, batch_of, midnight};

const NOW: Timestamp = midnight(100);
const OLD: Timestamp = midnight(10);

async fn open(disk: &MemoryDisk) -> RunningStore {
    RunningStore::start(disk, Options { shards: 1, ..Options::default() }).await.expect("opens")
}

async fn store_sample(store: &RunningStore, seq: u64, metric: &str, time: Timestamp) {
    let tenant = Tenant::default();
    let mut content = DeltaSet::default();
    let labels = Labels::from_pairs([(METRIC_NAME, metric)]);
    content.tenant(&tenant).sample(&tenant, labels, time, 1.0);
    let batch = batch_of(ShardId(0), seq, NOW, &content);
    assert_eq!(store.propose(ShardId(0), batch).await, Ok(Ack::Applied));
}

async fn may_have(store: &RunningStore, metric: &str, after: Timestamp) -> bool {
    let content = store.views()[0].tenant_content(&Tenant::default()).await.expect("it has data");
    assert!(!content.has_groups);
    content.may_have_metric(NameFilter::for_name(metric.as_bytes()), after)
}

#[tokio::test]
async fn a_shard_denies_only_the_metrics_that_it_lacks() {
    let disk = MemoryDisk::new();
    let store = open(&disk).await;
    store_sample(&store, 1, "old", OLD).await;
    store_sample(&store, 2, "recent", NOW).await;
    assert!(store.views()[0].tenant_content(&Tenant::system()).await.is_none());
    assert!(may_have(&store, "old", Timestamp::EPOCH).await);
    assert!(!may_have(&store, "other", Timestamp::EPOCH).await);
    store.checkpoint().await.expect("writes");
    store_sample(&store, 3, "in_the_log", NOW).await;
    store.stop().await;

    let store = open(&disk.reopen()).await;
    store_sample(&store, 4, "new", NOW).await;
    for metric in ["recent", "in_the_log", "new"] {
        assert!(may_have(&store, metric, NOW - Millis::ONE).await, "{metric}");
    }
    assert!(!may_have(&store, "other", NOW - Millis::ONE).await);
    assert!(may_have(&store, "old", OLD - Millis::ONE).await);
    store.stop().await;
}

#[tokio::test]
async fn the_size_of_a_tenant_moves_from_the_memory_to_the_disk() {
    let store = open(&MemoryDisk::new()).await;
    for seq in 1..=100 {
        store_sample(&store, seq, &format!("metric_{seq}"), NOW).await;
    }
    let size = |tenant| TenantSizes::from_views(&store.views()).get(&tenant);
    let before = size(Tenant::default());
    store.checkpoint().await.expect("writes");
    let after = size(Tenant::default());
    assert!(before.stored_bytes == 0 && after.stored_bytes > 0, "{before:?} {after:?}");
    assert!((1..before.memory_bytes).contains(&after.memory_bytes), "{before:?} {after:?}");
    assert_eq!(size(Tenant::system()), Default::default());
    store.stop().await;
}
