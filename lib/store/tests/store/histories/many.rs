//! Runs histories with consecutive seeds on all CPUs. The first one that fails is shrunk and
//! reported.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::atomic::{AtomicU64, Ordering};
use std::thread;
use std::time::Instant;

use tributary_disk::memory::MemoryDisk;

use crate::histories::history::History;
use crate::histories::names::Names;
use crate::histories::shrink::shrink;
use crate::histories::subject::Backend;
use crate::histories::tally::Tally;
use crate::histories::{pair, trial};

/// The default numbers of histories on the memory disk and on RocksDB, which is slower.
const HISTORIES: u64 = 40;
#[cfg(feature = "rocksdb")]
const ON_ROCKSDB: u64 = 4;
/// One of this many histories has the longest labels, which make it slow.
const LONGEST_LABELS_EVERY: u64 = 100;

#[derive(Clone, Copy, Debug)]
pub(crate) enum Scenario {
    /// One store, which is checked against the oracle after each step.
    Alone,
    /// Two stores that get the same entries.
    Pair,
}

#[derive(Clone, Copy, Debug)]
pub(crate) enum Kind {
    Memory,
    #[cfg(feature = "rocksdb")]
    RocksDb,
}

/// Returns the number of histories to run: the variable `HISTORIES`, or a twentieth of it on
/// RocksDB.
pub(crate) fn histories(kind: Kind) -> u64 {
    match (kind, number("HISTORIES")) {
        (Kind::Memory, given) => given.unwrap_or(HISTORIES),
        #[cfg(feature = "rocksdb")]
        (Kind::RocksDb, given) => given.map_or(ON_ROCKSDB, |many| many.div_ceil(20)),
    }
}

fn number(name: &str) -> Option<u64> {
    let text = std::env::var(name).ok().filter(|text| !text.is_empty())?;
    Some(text.parse().unwrap_or_else(|_| panic!("{name}={text:?} is not a number")))
}

pub(crate) fn check(scenario: Scenario, kind: Kind, histories: u64) -> Tally {
    let first = number("SEED").unwrap_or(1);
    println!("{scenario:?} on {kind:?}: seeds {first} to {}", first + histories - 1);
    let began = Instant::now();
    let names = Names::new();
    let seeds = Seeds { next: AtomicU64::new(first), end: AtomicU64::new(first + histories) };
    let work = || work(&seeds, |history| check_history(history, scenario, kind, &names));
    let threads = thread::available_parallelism().map_or(1, usize::from);
    let (tally, failed) = thread::scope(|scope| {
        let working: Vec<_> = (0..threads).map(|_| scope.spawn(work)).collect();
        let mut total = Tally::default();
        let mut first_failure = None;
        for worker in working {
            let (tally, failed) = worker.join().expect("what panics in a history is caught");
            total += tally;
            first_failure = first_failure.or(failed);
        }
        (total, first_failure)
    });
    if let Some(Failed { history, wrong }) = failed {
        let seed = history.seed;
        println!("seed {seed} fails, the {}. of them: {wrong}", seed - first + 1);
        let (history, wrong) = shrink(history, wrong, 400, |shorter| {
            check_history(shorter, scenario, kind, &names).err()
        });
        panic!(
            "{history}{wrong}\nto repeat the whole history: HISTORIES=1 SEED={seed} make test ARGS=histories::"
        );
    }
    println!("{scenario:?} on {kind:?}: {tally}, {:.1?}", began.elapsed());
    tally
}

/// The seeds that are left to run. A failure empties the range.
struct Seeds {
    next: AtomicU64,
    end: AtomicU64,
}

struct Failed {
    history: History,
    wrong: String,
}

fn work(
    seeds: &Seeds,
    check: impl Fn(&History) -> Result<Tally, String>,
) -> (Tally, Option<Failed>) {
    let mut sum = Tally::default();
    let names = Names::new();
    loop {
        let seed = seeds.next.fetch_add(1, Ordering::Relaxed);
        if seed >= seeds.end.load(Ordering::Relaxed) {
            return (sum, None);
        }
        let history = History::draw(seed, &names);
        match check(&history) {
            Ok(tally) => sum += tally,
            Err(wrong) => {
                seeds.end.store(0, Ordering::Relaxed);
                return (sum, Some(Failed { history, wrong }));
            }
        }
    }
}

pub(crate) fn check_history(
    history: &History,
    scenario: Scenario,
    kind: Kind,
    names: &Names,
) -> Result<Tally, String> {
    let longest =
        (history.seed % LONGEST_LABELS_EVERY == LONGEST_LABELS_EVERY / 2).then(Names::longest);
    let names = longest.as_ref().unwrap_or(names);
    // A Raft group waits for a failing disk until its proposals time out. With the memory disk,
    // waiting takes no real time.
    let is_paused = matches!(kind, Kind::Memory);
    let mut builder = tokio::runtime::Builder::new_current_thread();
    let runtime = builder.enable_all().start_paused(is_paused).build().expect("a runtime");
    let checked = catch_unwind(AssertUnwindSafe(|| {
        let backend = match kind {
            Kind::Memory => Backend::Memory(MemoryDisk::new()),
            #[cfg(feature = "rocksdb")]
            Kind::RocksDb => Backend::RocksDb(tempfile::tempdir().expect("a folder")),
        };
        match scenario {
            Scenario::Alone => runtime.block_on(trial::run(history, backend, names)),
            Scenario::Pair => runtime.block_on(pair::run(history, backend, names)),
        }
    }));
    checked.unwrap_or_else(|panic| {
        let message = panic.downcast_ref::<String>().cloned();
        let message = message.or_else(|| panic.downcast_ref::<&str>().map(ToString::to_string));
        Err(format!("it panicked: {}", message.unwrap_or_default()))
    })
}
