//! The elections of HA pairs in the cluster.

use std::sync::Arc;

use tributary_control::HaPairs;
use tributary_core::{Core, Options};
use tributary_disk::memory::MemoryDisk;
use tributary_model::Limit;
use tributary_proto::ReplicaElector;
use tributary_proto::link::{ElectReplicas, HaReplica};
use tributary_runtime::testing::ManualClock;
use tributary_time::Timestamp;

use crate::support::start;

/// Returns the elected replica and its age in seconds for each candidate, such as `a 15`.
async fn elect(core: &Core, candidates: &[(&str, &str)]) -> Vec<String> {
    let candidates = candidates
        .iter()
        .map(|&(pair, replica)| HaReplica { pair: pair.into(), replica: replica.into() })
        .collect();
    let request = ElectReplicas { tenant: "default".into(), candidates };
    let response = HaPairs(core.handle().cluster.clone()).elect(request).await;
    let elected = response.expect("the core decides").elected;
    elected
        .iter()
        .map(|elected| format!("{} {}", elected.replica, elected.age().as_secs()))
        .collect()
}

#[tokio::test]
async fn each_pair_keeps_its_replica_until_that_has_not_renewed_for_30_seconds() {
    let clock = Arc::new(ManualClock::at(Timestamp::EPOCH));
    let core = start(MemoryDisk::new(), clock.clone(), Options::default()).await;
    let first = elect(&core, &[("eu", "a"), ("eu", "b"), ("us", "b")]).await;
    assert_eq!(first, ["a 0", "a 0", "b 0"]);
    clock.set(Timestamp::from_ms(14_000));
    assert_eq!(elect(&core, &[("us", "b")]).await, ["b 14"]);
    clock.set(Timestamp::from_ms(15_000));
    assert_eq!(elect(&core, &[("eu", "a"), ("us", "a")]).await, ["a 0", "b 15"]);
    clock.set(Timestamp::from_ms(30_000));
    assert_eq!(elect(&core, &[("eu", "b"), ("us", "a")]).await, ["a 15", "a 0"]);
}

#[tokio::test]
async fn a_pair_beyond_the_limit_has_no_replica_until_others_are_forgotten() {
    let clock = Arc::new(ManualClock::at(Timestamp::EPOCH));
    let core = start(MemoryDisk::new(), clock.clone(), Options::default()).await;
    let pairs: Vec<_> = (0..Limit::HA_CLUSTERS.allowed).map(|pair| pair.to_string()).collect();
    for pairs in pairs.chunks(Limit::WRITE_HA_REPLICAS.allowed) {
        elect(&core, &pairs.iter().map(|pair| (pair.as_str(), "a")).collect::<Vec<_>>()).await;
    }
    assert_eq!(elect(&core, &[("new", "a"), ("0", "b")]).await, [" 0", "a 0"]);
    clock.set(Timestamp::from_ms(3_600_000));
    assert_eq!(elect(&core, &[("new", "a"), ("0", "b")]).await, ["a 0", "b 0"]);
    let documents = core.handle().cluster.rule_states();
    assert_eq!(documents.states.keys().filter(|key| key.starts_with("ha/")).count(), 2);
}
