//! Damages an edge's journal. The edge must start and keep running, no span may count twice, and
//! the data of all undamaged records must arrive.
//!
//! `DAMAGE_SEED` chooses other random journals.

mod core;
mod journal;
mod scenario;

use std::rc::Rc;
use std::time::Duration;

use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};
use tokio::time::sleep;

use core::Counted;
use journal::{Damage, Kind, StoredRecord, records};
use scenario::{Acked, Scenario, Snapshot, after_crashes};

use crate::kit::paused;

struct Case {
    name: String,
    snapshot: Snapshot,
    /// The records of the journal before the damage.
    records: Rc<[StoredRecord]>,
    damaged: Vec<StoredRecord>,
    /// The first start on the damaged journal dies as well, after some steps with a core that comes
    /// and goes.
    dies_again: bool,
    seed: u64,
}

#[derive(Debug)]
struct Outcome {
    /// The number of damaged records that the first start found.
    records_damaged: u64,
    /// The number of deltas that the starts dropped, besides the damaged records themselves.
    deltas_dropped: u64,
    batches_dropped: u64,
    acked: Vec<Acked>,
    held: Counted,
}

impl Case {
    fn new(
        snapshot: &Snapshot,
        records: &Rc<[StoredRecord]>,
        damaged: &[StoredRecord],
        how: Damage,
        seed: u64,
    ) -> Self {
        let mut rng = StdRng::seed_from_u64(seed);
        let mut snapshot = snapshot.clone();
        let records = records.clone();
        let damaged = damaged.to_vec();
        for record in &damaged {
            record.damage(&mut snapshot.folder, how, &mut rng);
        }
        let kinds: Vec<_> = damaged.iter().map(|record| (record.index, record.kind)).collect();
        let dies_again = rng.r#gen();
        let name = format!("seed {seed}, {how:?} of {kinds:?}, dies again: {dies_again}");
        Case { name, snapshot, records, damaged, dies_again, seed }
    }

    fn run(&self) -> Outcome {
        paused(async {
            let mut scenario = Scenario::from_snapshot(&self.snapshot).await;
            let mut rng = StdRng::seed_from_u64(self.seed);
            let mut process = scenario.open().await;
            let first = process.handle.metrics().clone();
            if self.dies_again {
                let steps = rng.gen_range(1..20);
                scenario.send_traffic(&process, steps, &mut rng).await;
                scenario.kill(process).await;
                process = scenario.open().await;
            }
            let metrics = process.handle.metrics().clone();
            scenario.send_traffic(&process, 15, &mut rng).await;
            scenario.heal_shards();
            for second in 0.. {
                sleep(Duration::from_secs(1)).await;
                let unacked = metrics.outbox_messages.get();
                let mut live = scenario.core.live();
                live.retain(|producer| *producer != process.producer);
                // A producer is never closed if all records that name it are damaged.
                let is_closed = live.is_empty() || self.damaged.len() > 1;
                if second > 60 && unacked == 0 && is_closed {
                    break;
                }
                assert!(
                    second < 400,
                    "{}: {unacked} messages in the outbox, {live:?} wait",
                    self.name
                );
            }
            Outcome {
                records_damaged: first.journal_damaged_records.get(),
                deltas_dropped: first.journal_deltas_dropped.get(),
                batches_dropped: first.batches_dropped.get().max(metrics.batches_dropped.get()),
                acked: scenario.acked.clone(),
                held: scenario.core.held().counted,
            }
        })
    }

    /// Runs the case, and checks that nothing counts twice.
    fn check(&self) -> Outcome {
        let outcome = self.run();
        let acked = sum(outcome.acked.iter());
        for (key, held) in &outcome.held {
            let acked = acked.get(key).copied().unwrap_or_default();
            assert!(*held <= acked, "{}: {key:?} holds {held} of {acked} acked", self.name);
        }
        outcome
    }

    /// Checks that only the content of damaged records is missing, and returns the missing count.
    fn check_strictly(&self, outcome: &Outcome) -> u64 {
        let lost = sum(outcome.acked.iter().filter(|acked| self.is_lost(outcome, acked)));
        let mut missing = 0;
        for (key, acked) in sum(outcome.acked.iter()) {
            let held = outcome.held.get(&key).copied().unwrap_or_default();
            let lost = lost.get(&key).copied().unwrap_or_default();
            let name = &self.name;
            assert!(held + lost >= acked, "{name}: {key:?} holds {held} of {acked}, {lost} lost");
            missing += acked - held;
        }
        missing
    }

    fn is_lost(&self, outcome: &Outcome, acked: &Acked) -> bool {
        self.damaged.iter().any(|damaged| {
            // Damage in the last append looks like a torn write, so the journal is cut there.
            let is_cut = outcome.records_damaged == 0;
            let goes_along = |record: &StoredRecord| match damaged.kind {
                _ if is_cut => record.index >= damaged.index,
                // Later requests of the segment may need these definitions.
                Kind::Definitions => record.path == damaged.path && record.index >= damaged.index,
                _ => record.index == damaged.index,
            };
            self.records.iter().any(|record| goes_along(record) && holds(record, acked))
        })
    }
}

/// Whether the record holds this acknowledged request.
fn holds(record: &StoredRecord, acked: &Acked) -> bool {
    let text = acked.at_ns.to_string();
    let has_label = || record.payload.windows(text.len()).any(|bytes| bytes == text.as_bytes());
    match record.kind {
        Kind::Request => record.arrival_ns == Some(acked.at_ns),
        Kind::Samples => has_label(),
        _ => false,
    }
}

fn sum<'a>(acked: impl Iterator<Item = &'a Acked>) -> Counted {
    let mut sum = Counted::new();
    for (key, n) in acked.flat_map(|acked| &acked.counts) {
        *sum.entry(key.clone()).or_default() += n;
    }
    sum
}

const DAMAGES: [Damage; 3] = [Damage::Flip, Damage::Length, Damage::Zeros];

/// Journals with many small segments that were trimmed, and with one that never was. Some are from
/// several starts, and still hold data of the earlier ones.
fn journals() -> Vec<(Snapshot, Rc<[StoredRecord]>)> {
    let seeds: u64 = std::env::var("DAMAGE_SEED").map_or(0, |seed| seed.parse().expect("a number"));
    let histories =
        [(1, 1 << 20, 1, 40), (2, 2 << 10, 1, 60), (3, 3 << 10, 3, 25), (4, 1 << 20, 3, 20)];
    let snapshots = histories.map(|(seed, segment, starts, steps)| {
        after_crashes(seeds * 4 + seed, segment, starts, steps)
    });
    snapshots
        .into_iter()
        .map(|snapshot| (snapshot.clone(), records(&snapshot.folder).into()))
        .collect()
}

#[test]
fn a_journal_without_damage_is_whole() {
    for (snapshot, records) in journals() {
        let case = Case::new(&snapshot, &records, &[], Damage::Flip, 0);
        let outcome = case.check();
        assert_eq!((outcome.records_damaged, outcome.batches_dropped), (0, 0));
        assert_eq!(case.check_strictly(&outcome), 0);
    }
}

#[test]
fn each_record_is_damaged_in_turn() {
    let mut cases = 0;
    let mut missing = 0;
    let mut dropped = 0;
    for (snapshot, records) in journals() {
        for (at, record) in records.iter().enumerate() {
            let damaged = std::slice::from_ref(record);
            let case = Case::new(&snapshot, &records, damaged, DAMAGES[at % 3], at as u64);
            let outcome = case.check();
            cases += 1;
            // With a flush record, the windows that it flushed are lost.
            if record.kind == Kind::Flush || outcome.deltas_dropped > 0 {
                dropped += 1;
                continue;
            }
            missing += case.check_strictly(&outcome);
        }
    }
    println!("{cases} cases, {missing} spans missing, {dropped} cases that dropped windows");
    assert!(missing > 0 && dropped > 0, "no damage had an effect");
}

#[test]
fn many_records_are_damaged() {
    let mut rng = StdRng::seed_from_u64(6);
    for (snapshot, records) in journals() {
        for seed in 0..u64::from(tributary_oracle::cases(12)) {
            let from = rng.gen_range(0..records.len());
            let to = (from + rng.gen_range(2..12)).min(records.len());
            let damaged: Vec<_> = match seed % 2 {
                0 => records[from..to].to_vec(),
                _ => records.iter().filter(|_| rng.gen_ratio(1, 12)).cloned().collect(),
            };
            Case::new(&snapshot, &records, &damaged, DAMAGES[seed as usize % 3], seed).check();
        }
    }
}
