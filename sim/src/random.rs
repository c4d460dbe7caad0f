//! Random choices, which follow from the seed.

use std::ops::Range;
use std::time::Duration;

use madsim::rand::seq::IteratorRandom;
use madsim::rand::{Rng, thread_rng};

pub(crate) fn between(range: Range<u64>) -> u64 {
    thread_rng().gen_range(range)
}

pub(crate) fn one_in(cases: u32) -> bool {
    thread_rng().gen_ratio(1, cases)
}

pub(crate) fn one_of<T>(choices: impl IntoIterator<Item = T>) -> T {
    any_of(choices).expect("there is a choice")
}

pub(crate) fn any_of<T>(choices: impl IntoIterator<Item = T>) -> Option<T> {
    choices.into_iter().choose(&mut thread_rng())
}

pub(crate) async fn pause(ms: Range<u64>) {
    tokio::time::sleep(Duration::from_millis(between(ms))).await;
}

/// Draws the duration of a fault. Many faults are shorter than an election.
pub(crate) fn fault_time() -> Duration {
    Duration::from_millis(between(one_of([1..300, 300..2_000, 2_000..7_000, 2_000..20_000])))
}
