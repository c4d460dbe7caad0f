//! Random histories against an oracle that keeps plain maps of integers: every answer of a store equals the oracle's, after
//! each step, for readers during it and for readers that began long before.
//!
//! ```text
//! seed ─▶ history: steps in plain words ─▶ edges: entries, said again until they are answered
//!                                             │
//!                        store ◀── proposals ────┴──── what they say ──▶ oracle
//!                          └──── answers ────▶ equal? ◀── expected ─────┘
//! ```
//!
//! - [`history`]: what may happen, drawn from a seed. [`names`]: tenants, groups, layouts and series it speaks of.
//! - [`oracle`]: what a shard must hold, in as many versions as its answers leave open.
//! - [`subject`]: the store; [`questions`]: what it is asked; [`run`]: both together, step by step.
//! - [`moves`]: exports, and stores and shards that go on from them.
//! - [`pair`]: two stores that are fed alike. [`many`]: seeds, and the shortest history that fails.
//!
//! `.ci/full histories` runs many (the variable `HISTORIES` sets their number), and a twentieth of them on RocksDB, where
//! a crash is a restart and no disk fails: a process cannot lose what it has told RocksDB, and lives on.

mod calendar;
mod history;
mod many;
mod moves;
mod names;
mod oracle;
mod pair;
mod questions;
mod run;
mod send;
mod shrink;
mod subject;
mod tally;
mod wire;

use many::{Kind, Scenario, check, histories};

#[test]
fn every_answer_is_the_oracles() {
    let tally = check(Scenario::Alone, Kind::Memory, histories(Kind::Memory));
    assert_eq!(tally.too_rare(), Vec::<&str>::new(), "too little happened: {tally}");
}

#[test]
fn two_stores_that_are_fed_alike_answer_alike() {
    check(Scenario::Pair, Kind::Memory, histories(Kind::Memory).div_ceil(10));
}

#[test]
fn a_seed_tells_one_story() {
    let names = names::Names::new();
    for seed in 1..4 {
        let [one, other] = [(); 2].map(|()| {
            let history = history::History::draw(seed, &names);
            let tally =
                many::one(&history, Scenario::Alone, Kind::Memory, &names).expect("it holds");
            (history.to_string(), tally.to_string())
        });
        assert_eq!(one, other);
    }
}

#[cfg(feature = "rocksdb")]
mod rocksdb {
    use super::*;

    #[test]
    fn every_answer_is_the_oracles() {
        check(Scenario::Alone, Kind::RocksDb, histories(Kind::RocksDb));
    }

    #[test]
    fn a_store_in_memory_and_one_on_rocksdb_answer_alike() {
        check(Scenario::Pair, Kind::RocksDb, histories(Kind::RocksDb).div_ceil(2));
    }
}
