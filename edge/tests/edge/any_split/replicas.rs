//! Replicas apply the same entries in batches of their own; what they hold, watermarks included, is
//! the same.

use std::sync::{Arc, Mutex};

use async_trait::async_trait;
use futures::future::join_all;
use proptest::prelude::*;
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};
use tempfile::TempDir;
use tokio::task::spawn_local;
use tributary_proto::{Ack, Digest, ProducerMessage, ProposeError, ShardId, Shards, Shutdown};
use tributary_store::StoreHandle;

use crate::any_split::scenario::{World, paused};
use crate::any_split::sent::{Sent, any_sent};
use crate::any_split::split::Split;
use crate::kit::place::{NodeDisk, Place};

type Proposal = (ShardId, ProducerMessage);

/// Records what edges propose.
struct Recorder {
    store: StoreHandle,
    proposed: Mutex<Vec<Proposal>>,
}

#[async_trait]
impl Shards for Recorder {
    async fn count(&self) -> u16 {
        self.store.shards()
    }

    async fn propose(&self, shard: ShardId, entry: ProducerMessage) -> Result<Ack, ProposeError> {
        self.proposed.lock().expect("not poisoned").push((shard, entry.clone()));
        self.store.propose(shard, entry).await
    }
}

/// What edges proposed, with repeats: some entries come twice, the second time later.
fn proposals(sent: &Sent, seed: u64) -> Vec<Proposal> {
    let split = Split::new(seed, sent).without_restarts();
    let mut proposed = paused(async {
        let folder = TempDir::new().expect("a folder");
        let disk = NodeDisk::new(&Place::Memory, &folder);
        let (store, handle) = disk.store().await;
        let (_stop, stopped) = Shutdown::channel();
        spawn_local(store.run(stopped));
        let recorder = Arc::new(Recorder { store: handle.clone(), proposed: Mutex::default() });
        let mut world = World::new(handle, recorder.clone(), &disk, split.edges).await;
        world.take(sent, &split, |span, _| span.clone()).await;
        world.until_complete(sent).await;
        std::mem::take(&mut *recorder.proposed.lock().expect("not poisoned"))
    });
    let mut rng = StdRng::seed_from_u64(seed);
    for at in (0..proposed.len()).rev().filter(|_| rng.gen_ratio(1, 8)).collect::<Vec<_>>() {
        let later = rng.gen_range(at..proposed.len());
        proposed.insert(later + 1, proposed[at].clone());
    }
    proposed
}

/// Sends the proposals to a new store, some at a time. Returns the digests of its shards.
fn replica(place: &Place, proposed: &[Proposal], batches: u64) -> Vec<Digest> {
    paused(async {
        let folder = TempDir::new().expect("a folder");
        let disk = NodeDisk::new(place, &folder);
        let (store, handle) = disk.store().await;
        let (stop, stopped) = Shutdown::channel();
        let running = spawn_local(store.run(stopped));
        let mut rng = StdRng::seed_from_u64(batches);
        // So few are polled in order within one turn of the executor, which keeps their order. With more, a
        // watermark could overtake a batch, and the replicas would not get the same.
        let longest = if rng.r#gen() { 1 } else { 24 };
        let mut rest = proposed;
        while !rest.is_empty() {
            let (batch, behind) = rest.split_at(rng.gen_range(1..=longest).min(rest.len()));
            let proposals =
                batch.iter().map(|(shard, entry)| handle.propose(*shard, entry.clone()));
            for answer in join_all(proposals).await {
                answer.expect("every proposal is answered");
            }
            rest = behind;
        }
        let mut digests = Vec::new();
        for view in handle.views() {
            digests.push(view.replica_digest().await.expect("the shard can be read"));
        }
        stop.send_replace(true);
        running.await.expect("the store ends in peace");
        digests
    })
}

proptest! {
    #![proptest_config(ProptestConfig { cases: tributary_oracle::cases(4), ..ProptestConfig::default() })]

    #[test]
    fn replicas_hold_the_same_however_entries_are_batched(
        sent in any_sent(),
        seeds in any::<[u64; 3]>(),
    ) {
        let proposed = proposals(&sent, seeds[0]);
        let [one, other] = [seeds[1], seeds[2]].map(|seed| replica(&Place::Memory, &proposed, seed));
        prop_assert_eq!(one, other);
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: tributary_oracle::cases(1), max_shrink_iters: 16, ..ProptestConfig::default() })]

    #[test]
    fn a_replica_in_memory_holds_what_one_on_rocksdb_holds(
        sent in any_sent(),
        seeds in any::<[u64; 3]>(),
    ) {
        let proposed = proposals(&sent, seeds[0]);
        let memory = replica(&Place::Memory, &proposed, seeds[1]);
        prop_assert_eq!(memory, replica(&Place::Real, &proposed, seeds[2]));
    }
}
