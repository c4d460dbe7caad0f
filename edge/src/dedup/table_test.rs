use std::collections::{BTreeMap, BTreeSet};

use proptest::prelude::*;

use super::*;

const KEY: u64 = 7;
const WINDOW: Duration = Duration::from_millis(100);
const LARGE: Options = Options { window: WINDOW, limit_bytes: 1 << 20 };
/// Memory of an empty table in bytes: its first page of buckets, and the lists of pages.
const BARE: usize = (16 << 10) + 256;

fn answer(accepted: u64) -> TraceResponse {
    TraceResponse { accepted, late: 1, future: accepted << 19 }
}

fn remembered(fingerprint: u128, uptime: u64, accepted: u64) -> CompletedRequest {
    let fingerprint = Fingerprint(fingerprint);
    let uptime = Uptime(uptime);
    CompletedRequest { fingerprint, uptime, answer: answer(accepted) }
}

/// A simple model of the table, to compare it with.
#[derive(Default)]
struct Model {
    latest: u64,
    known: BTreeMap<u128, CompletedRequest>,
    in_flight: BTreeSet<u128>,
}

impl Model {
    fn is_young(&self, entry: &CompletedRequest) -> bool {
        Duration::from_millis(self.latest.saturating_sub(entry.uptime.0)) < WINDOW
    }

    fn register(&mut self, fingerprint: u128, now: u64) -> LookupResult {
        self.latest = self.latest.max(now);
        match self.known.get(&fingerprint) {
            Some(known) if self.is_young(known) => LookupResult::Known(known.answer),
            _ if self.in_flight.insert(fingerprint) => LookupResult::New,
            _ => LookupResult::InFlight,
        }
    }

    fn remember(&mut self, new: CompletedRequest) {
        self.latest = self.latest.max(new.uptime.0);
        let known = self.known.get(&new.fingerprint.0);
        if self.is_young(&new) && known.is_none_or(|known| known.uptime < new.uptime) {
            self.known.insert(new.fingerprint.0, new);
        }
    }
}

#[derive(Clone, Debug)]
enum Step {
    Pass(u64),
    Register(u128),
    /// Completes a fingerprint in flight, with an uptime some time before or after the present.
    Complete(prop::sample::Index, i64),
    Unregister(prop::sample::Index),
    Remember(u128, i64),
    /// Adds all recorded requests from some position on again.
    Replay(prop::sample::Index),
}

fn step() -> impl Strategy<Value = Step> {
    prop_oneof![
        3 => (0u64..60).prop_map(Step::Pass),
        8 => (0u128..12).prop_map(Step::Register),
        5 => (any::<prop::sample::Index>(), -20i64..5).prop_map(|(at, off)| Step::Complete(at, off)),
        2 => any::<prop::sample::Index>().prop_map(Step::Unregister),
        2 => (0u128..12, -150i64..20).prop_map(|(fingerprint, off)| Step::Remember(fingerprint, off)),
        1 => any::<prop::sample::Index>().prop_map(Step::Replay),
    ]
}

proptest! {
    #[test]
    fn it_behaves_like_a_plain_map(
        expected in 0u64..50,
        steps in prop::collection::vec(step(), 0..150),
    ) {
        let mut table = DedupTable::new(LARGE, KEY);
        let mut model = Model::default();
        table.reserve(expected);
        let mut now = 1_000_u64;
        let mut recorded = Vec::new();
        for (n, step) in (0..).zip(steps) {
            let off = |off: i64| now.saturating_add_signed(off);
            match step {
                Step::Pass(ms) => now += ms,
                Step::Register(fingerprint) => {
                    let seen = table.lookup_or_register(Fingerprint(fingerprint), Uptime(now));
                    prop_assert_eq!(seen, model.register(fingerprint, now));
                }
                Step::Complete(at, by) if !model.in_flight.is_empty() => {
                    let fingerprint = *at.get(&model.in_flight.iter().copied().collect::<Vec<_>>());
                    let done = remembered(fingerprint, off(by), n);
                    model.in_flight.remove(&fingerprint);
                    recorded.push(done);
                    table.complete(done);
                    model.remember(done);
                }
                Step::Unregister(at) if !model.in_flight.is_empty() => {
                    let fingerprint = *at.get(&model.in_flight.iter().copied().collect::<Vec<_>>());
                    model.in_flight.remove(&fingerprint);
                    table.unregister(Fingerprint(fingerprint));
                }
                Step::Remember(fingerprint, by) => {
                    let new = remembered(fingerprint, off(by), n);
                    recorded.push(new);
                    table.remember(new);
                    model.remember(new);
                }
                Step::Replay(from) => {
                    let len = table.len();
                    let bytes = table.bytes();
                    for again in &recorded[from.index(recorded.len() + 1)..] {
                        table.remember(*again);
                    }
                    prop_assert!(table.len() <= len && table.bytes() <= bytes);
                }
                Step::Complete(..) | Step::Unregister(_) => {}
            }
            prop_assert_eq!(table.in_flight(), model.in_flight.len());
            prop_assert_eq!(table.evicted(), 0);
            prop_assert_eq!(table.latest(), Uptime(model.latest));
        }
        // Check each fingerprint again, with none in flight.
        for fingerprint in 0..12 {
            table.unregister(Fingerprint(fingerprint));
            model.in_flight.remove(&fingerprint);
            let seen = table.lookup_or_register(Fingerprint(fingerprint), Uptime(now));
            prop_assert_eq!(seen, model.register(fingerprint, now));
        }
    }

    /// Trimmed requests come from the log, later ones from the journal, and some from both.
    #[test]
    fn a_replay_with_overlaps_gives_the_same_answers_as_before(
        lived in prop::collection::vec((0u128..40, 0u64..9), 1..80),
        cut in any::<prop::sample::Index>(),
        overlap in any::<prop::sample::Index>(),
    ) {
        let mut before = DedupTable::new(LARGE, KEY);
        let mut now = 0;
        let mut counted = Vec::new();
        for (fingerprint, pause) in lived {
            now += pause;
            if before.lookup_or_register(Fingerprint(fingerprint), Uptime(now)) == LookupResult::New {
                let done = remembered(fingerprint, now, now);
                before.complete(done);
                counted.push(done);
            }
        }
        let cut = cut.index(counted.len());
        let overlap = overlap.index(cut + 1);
        let mut after = DedupTable::new(LARGE, KEY);
            for entry in counted[..cut].iter().chain(&counted[overlap..]) {
                after.remember(*entry);
            }
        for fingerprint in 0..40 {
            let seen = after.lookup_or_register(Fingerprint(fingerprint), Uptime(now));
            prop_assert_eq!(seen, before.lookup_or_register(Fingerprint(fingerprint), Uptime(now)));
        }
    }
}

#[test]
fn a_window_ends_to_the_millisecond() {
    let mut table = DedupTable::new(LARGE, KEY);
    table.remember(remembered(1, 1_000, 5));
    let known = LookupResult::Known(answer(5));
    assert_eq!(table.lookup_or_register(Fingerprint(1), Uptime(1_099)), known);
    assert_eq!(table.lookup_or_register(Fingerprint(1), Uptime(1_100)), LookupResult::New);
    table.complete(remembered(1, 1_100, 6));
    let known = LookupResult::Known(answer(6));
    assert_eq!(table.lookup_or_register(Fingerprint(1), Uptime(1_199)), known);
    assert_eq!(table.lookup_or_register(Fingerprint(1), Uptime(1_200)), LookupResult::New);
}

#[test]
fn a_repeat_does_not_prolong_the_window() {
    let mut table = DedupTable::new(LARGE, KEY);
    table.remember(remembered(1, 0, 5));
    for now in 0..100 {
        assert_eq!(
            table.lookup_or_register(Fingerprint(1), Uptime(now)),
            LookupResult::Known(answer(5))
        );
    }
    assert_eq!(table.lookup_or_register(Fingerprint(1), Uptime(100)), LookupResult::New);
}

#[test]
fn a_lower_uptime_does_not_bring_back_expired_entries() {
    let mut table = DedupTable::new(LARGE, KEY);
    table.remember(remembered(1, 0, 5));
    assert_eq!(table.lookup_or_register(Fingerprint(2), Uptime(100)), LookupResult::New);
    assert_eq!(table.lookup_or_register(Fingerprint(1), Uptime(50)), LookupResult::New);
    table.remember(remembered(3, 0, 5));
    assert_eq!(table.lookup_or_register(Fingerprint(3), Uptime(50)), LookupResult::New);
}

/// Adds `n` entries, a hundred for each millisecond. Checks at each step that the newest ones are
/// kept, and that those that were removed before they expired are counted.
fn flood(table: &mut DedupTable, n: u64, at_each: impl Fn(&DedupTable)) {
    let mut gone = table.end().0 - table.len();
    let first = table.end().0;
    let mut evicted = table.evicted();
    for number in first..first + n {
        let now = number / 100;
        let fingerprint = Fingerprint(number.into());
        assert_eq!(table.lookup_or_register(fingerprint, Uptime(now)), LookupResult::New);
        table.complete(remembered(number.into(), now, number % 3));
        let kept_from = table.end().0 - table.len();
        let young = (gone..kept_from).filter(|number| now - number / 100 < 100).count();
        evicted += young as u64;
        gone = kept_from;
        assert_eq!(table.evicted(), evicted);
        at_each(table);
    }
    let now = Uptime((first + n - 1) / 100);
    let probes = (first..first + n)
        .step_by(17)
        .chain([kept_boundary(table).saturating_sub(1), kept_boundary(table)]);
    for number in probes {
        let known = LookupResult::Known(answer(number % 3));
        let is_kept = number >= kept_boundary(table) && now.0 - number / 100 < 100;
        let fingerprint = Fingerprint(number.into());
        let expected = if is_kept { known } else { LookupResult::New };
        assert_eq!(table.lookup_or_register(fingerprint, now), expected, "{number}");
        table.unregister(fingerprint);
    }
}

fn kept_boundary(table: &DedupTable) -> u64 {
    table.end().0 - table.len()
}

#[test]
fn beyond_the_limit_the_oldest_are_evicted_and_counted() {
    for limit_bytes in (50_000..250_000).step_by(7_000) {
        let mut table = DedupTable::new(Options { limit_bytes, ..LARGE }, KEY);
        flood(&mut table, 7_000, |table| {
            assert!(table.bytes() <= limit_bytes, "{}", table.bytes());
        });
        let kept = table.len() as usize;
        assert!(kept * 40 + (48 << 10) > limit_bytes, "{kept} of {limit_bytes} bytes");
        assert_eq!(table.evicted() + table.len(), 7_000, "none had expired");
    }
}

#[test]
fn reserved_buckets_take_no_more_memory_than_the_entries_need() {
    let limit_bytes = 250_000;
    let mut table = DedupTable::new(Options { limit_bytes, ..LARGE }, KEY);
    table.reserve(u64::MAX);
    assert!(table.bytes() < limit_bytes / 5, "{}", table.bytes());
    flood(&mut table, 9_000, |table| assert!(table.bytes() <= limit_bytes));
    assert!(table.len() as usize * 40 + (48 << 10) > limit_bytes, "{}", table.len());
}

#[test]
fn within_the_limit_only_expired_entries_are_removed() {
    let mut table = DedupTable::new(LARGE, KEY);
    // The dedup window holds ten thousand entries.
    flood(&mut table, 50_000, |_| {});
    assert_eq!(table.evicted(), 0);
    assert!(table.len() <= 10_000 + 100, "{}", table.len());
    assert!(table.bytes() <= 10_000 * 40 + BARE + (40 << 10), "{}", table.bytes());
}

#[test]
fn expired_entries_that_are_still_in_memory_do_not_count_as_evicted() {
    let mut table = DedupTable::new(Options { limit_bytes: 250_000, ..LARGE }, KEY);
    let is_full =
        |table: &DedupTable| !table.has_capacity_for(table.history.bytes_to_push(answer(0)));
    for n in 0.. {
        if is_full(&table) {
            break;
        }
        table.remember(remembered(n, 0, 0));
    }
    let full = table.len();
    table.remember(remembered(1 << 90, 200, 0));
    assert_eq!(table.evicted(), 0);
    assert!(table.len() < full - EXPIRED_PER_CALL as u64, "it evicted entries");
}

#[test]
fn with_a_limit_of_zero_a_page_of_entries_is_kept() {
    let mut table = DedupTable::new(Options { limit_bytes: 0, ..LARGE }, KEY);
    flood(&mut table, 3_000, |table| {
        assert!(table.bytes() <= BARE + (17 << 10), "{}", table.bytes());
    });
    assert!(table.evicted() > 2_000);
}

#[test]
fn fingerprints_in_flight_are_never_evicted_and_take_memory_from_the_others() {
    let limit_bytes = 250_000;
    let mut table = DedupTable::new(Options { limit_bytes, ..LARGE }, KEY);
    flood(&mut table, 5_000, |_| {});
    let registered = |n: u128| Fingerprint(1 << 100 | n);
    for n in 0..4_000 {
        assert_eq!(table.lookup_or_register(registered(n), Uptime(50)), LookupResult::New);
        assert!(table.bytes() <= limit_bytes, "{}", table.bytes());
    }
    assert!(table.evicted() > 0, "they took memory from the entries");
    flood(&mut table, 5_000, |table| assert_eq!(table.in_flight(), 4_000));
    for n in 0..4_000 {
        assert_eq!(table.lookup_or_register(registered(n), Uptime(100)), LookupResult::InFlight);
    }
}

#[test]
fn large_answers_count_against_the_limit() {
    let limit_bytes = 250_000;
    let mut table = DedupTable::new(Options { limit_bytes, ..LARGE }, KEY);
    for n in 0..20_000 {
        let large = TraceResponse { accepted: u64::MAX - n, late: n, future: u64::MAX };
        let fingerprint = Fingerprint(n.into());
        let uptime = Uptime(0);
        table.remember(CompletedRequest { fingerprint, uptime, answer: large });
        assert!(table.bytes() <= limit_bytes, "{}", table.bytes());
        assert_eq!(table.lookup_or_register(fingerprint, uptime), LookupResult::Known(large));
    }
    assert!(table.len() * 60 > 180_000, "{}", table.len());
    assert_eq!(table.len() + table.evicted(), 20_000);
}

#[test]
fn an_index_range_selects_the_entries_between_two_moments() {
    let mut table = DedupTable::new(LARGE, KEY);
    let entries: Vec<_> = (0..10).map(|n| remembered(n, n as u64 * 10, 1)).collect();
    for entry in &entries[..4] {
        table.remember(*entry);
    }
    let between = table.end();
    for entry in &entries[4..] {
        table.remember(*entry);
    }
    let in_range = |table: &DedupTable, range| table.entries(range).collect::<Vec<_>>();
    assert_eq!(in_range(&table, HistoryIndex(0)..between), entries[..4]);
    assert_eq!(in_range(&table, between..table.end()), entries[4..]);
    assert_eq!((table.oldest(), table.latest()), (Uptime(0), Uptime(90)));
    // The first two entries expire.
    table.remember(remembered(10, 110, 1));
    assert_eq!(in_range(&table, HistoryIndex(0)..between), entries[2..4]);
    assert_eq!(table.oldest(), Uptime(20));
    assert_eq!(in_range(&table, HistoryIndex(0)..HistoryIndex(1)), []);
}
