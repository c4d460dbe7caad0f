//! Checks a store against an oracle of plain integer maps, with random histories. All read results
//! must equal the oracle's: after each step, during it, and for readers that were opened much
//! earlier.
//!
//! ```text
//! seed ─▶ history of steps ─▶ edges, which resend each entry until it is acknowledged
//!                               │
//!        store ◀── proposals ───┴─── their content ──▶ oracle
//!          └──── results ────▶ equal? ◀── expected ──────┘
//! ```
//!
//! - [`history`]: the steps, drawn from a seed.
//! - [`names`]: the tenants, groups, layouts and series that histories use.
//! - [`oracle`]: the states that a shard can be in, given its responses.
//! - [`subject`]: the store under test. [`questions`]: the reads that are compared.
//! - [`trial`]: runs one history against the store and the oracle.
//! - [`moves`]: exports, and their import into stores and shards.
//! - [`pair`]: two stores that get the same entries.
//! - [`many`]: runs many seeds, and shrinks the first history that fails.
//!
//! `.ci/full histories` runs many (the variable `HISTORIES` sets their number), and a twentieth of
//! them on RocksDB, where a crash is a restart and no disk fails: a process cannot lose what it has
//! told RocksDB, and lives on.

mod calendar;
mod history;
mod many;
mod moves;
mod names;
mod oracle;
mod pair;
mod questions;
mod send;
mod shrink;
mod subject;
mod tally;
mod trial;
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
        let [first, second] = [(); 2].map(|()| {
            let history = history::History::draw(seed, &names);
            let tally = many::check_history(&history, Scenario::Alone, Kind::Memory, &names)
                .expect("it holds");
            (history.to_string(), tally.to_string())
        });
        assert_eq!(first, second);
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
