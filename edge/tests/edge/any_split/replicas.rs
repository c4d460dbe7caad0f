//! Replicas apply the same entries in batches of their own; what they hold, watermarks included, is
//! the same.

use futures::future::join_all;
use proptest::prelude::*;
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};
use tempfile::TempDir;
use tributary_proto::Digest;

use crate::any_split::scenario;
use crate::any_split::sent::{Sent, any_sent};
use crate::any_split::split::Split;
use crate::kit::core::{Core, Proposal};
use crate::kit::paused;
use crate::kit::place::{NodeDisk, Place};

/// Returns the proposals of the edges. Some of them are repeated later.
fn proposals(sent: &Sent, seed: u64) -> Vec<Proposal> {
    let split = Split::new(seed, sent).without_restarts();
    let mut proposed = scenario::run(&Place::Memory, sent, &split).proposed;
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
        let (core, store) = Core::start(&disk).await;
        let mut rng = StdRng::seed_from_u64(batches);
        // So few are polled in order within one turn of the executor, which keeps their order. With
        // more, a watermark could overtake a batch, and the replicas would not get the same.
        let longest = if rng.r#gen() { 1 } else { 24 };
        let mut rest = proposed;
        while !rest.is_empty() {
            let (batch, behind) = rest.split_at(rng.gen_range(1..=longest).min(rest.len()));
            let proposals =
                batch.iter().map(|(shard, entry)| core.store.propose(*shard, entry.clone()));
            for answer in join_all(proposals).await {
                answer.expect("every proposal is answered");
            }
            rest = behind;
        }
        let mut digests = Vec::new();
        for view in core.store.views() {
            digests.push(view.replica_digest().await.expect("the shard can be read"));
        }
        store.stop().await;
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
        let [first, second] =
            [seeds[1], seeds[2]].map(|seed| replica(&Place::Memory, &proposed, seed));
        prop_assert_eq!(first, second);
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
