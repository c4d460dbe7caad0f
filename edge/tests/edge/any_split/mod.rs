//! Invariant 1, through all real components: any split of a set of spans into requests, order,
//! edges, flushes and restarts gives the same content in every shard, and that content is the naive
//! sum.
//!
//! ```text
//! spans ─┬─ split A ─▶ edges: journal, flush, batches ─▶ store ─▶ dump, digests ─┐
//!        ├─ split B ─▶            likewise            ─▶ store ─▶ dump, digests ─┼─ all equal
//!        └─ naive sum, which shares no code with the above ──────────────────────┘
//! ```
//!
//! The test runs on the memory disk with crashes, and on files and RocksDB. `mutations` injects two
//! bugs to check that it can fail.

mod expected;
mod mutations;
mod replicas;
mod scenario;
mod sent;
mod split;

use proptest::prelude::*;

use expected::{Sums, naive};
use sent::{Sent, any_sent};
use split::Split;

use crate::kit::place::Place;

/// Runs both splits, and returns the first difference.
fn compare(place: &Place, sent: &Sent, splits: [u64; 2]) -> Result<(), String> {
    let [first, second] = splits.map(|seed| scenario::run(place, sent, &Split::new(seed, sent)));
    let naive = naive(sent);
    if let Some(what) = naive.differs_from(&Sums::from_content(&first.content)) {
        return Err(format!("from the naive sum: {what}"));
    }
    if first.content.clone().with_aggregates() != first.content {
        return Err("the aggregates are not the sums of their members".into());
    }
    if first.content != second.content || first.content.encode() != second.content.encode() {
        let what =
            Sums::from_content(&first.content).differs_from(&Sums::from_content(&second.content));
        return Err(format!("two splits: {}", what.unwrap_or_default()));
    }
    if first.digests == second.digests {
        Ok(())
    } else {
        Err(format!("digests: {:?} and {:?}", first.digests, second.digests))
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: tributary_oracle::cases(8), ..ProptestConfig::default() })]

    #[test]
    fn any_split_gives_the_same_content(sent in any_sent(), splits in any::<[u64; 2]>()) {
        prop_assert_eq!(compare(&Place::Memory, &sent, splits), Ok(()));
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: tributary_oracle::cases(1), max_shrink_iters: 16, ..ProptestConfig::default() })]

    #[test]
    fn any_split_gives_the_same_content_on_files_and_rocksdb(
        sent in any_sent(),
        splits in any::<[u64; 2]>(),
    ) {
        prop_assert_eq!(compare(&Place::Real, &sent, splits), Ok(()));
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: tributary_oracle::cases(1), max_shrink_iters: 16, ..ProptestConfig::default() })]

    #[test]
    fn both_disks_hold_the_same(sent in any_sent(), seed in any::<u64>()) {
        let split = Split::new(seed, &sent);
        let [memory, real] = [Place::Memory, Place::Real].map(|place| scenario::run(&place, &sent, &split));
        prop_assert_eq!(memory.digests, real.digests);
    }
}
