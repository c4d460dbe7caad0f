//! Real crashes of a process, and the notes that they leave.

use std::hint::black_box;
use std::path::Path;
use std::process::Command;

use tributary_memory::{CountedQuery, CountingAllocator, QueryBudget, count_read, note_crashes};
use tributary_runtime::Suspect;

#[global_allocator]
static ALLOCATOR: CountingAllocator = CountingAllocator;

const MEMORY_BYTES: usize = 64 << 20;
const CASE: &str = "TRIBUTARY_TEST_CRASH";
const FILE: &str = "TRIBUTARY_TEST_CRASH_NOTE";
const TEST: &str = "only_crashes_that_a_suspect_causes_are_noted";

#[test]
fn only_crashes_that_a_suspect_causes_are_noted() {
    if let (Ok(case), Ok(file)) = (std::env::var(CASE), std::env::var(FILE)) {
        return crash(&case, file.as_ref());
    }
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("crash");
    for (case, expected) in [
        ("stack overflow", Some("SIG")),
        ("abort", Some("SIGABRT")),
        ("abort in a read of its query", Some("SIGABRT")),
        ("out of memory", Some("out of memory")),
        ("killed", None),
        ("aborted by another process", None),
        ("abort of other work", None),
        ("out of memory from other work", None),
        ("killed after it has recovered", None),
    ] {
        let mut process = Command::new(std::env::current_exe().unwrap());
        let ended = process.args(["--exact", TEST]).env(CASE, case).env(FILE, &file);
        let ended = ended.current_dir(folder.path()).output().unwrap();
        assert_eq!(ended.status.code(), None, "{case}: a signal ends the process: {ended:?}");
        let crash = note_crashes(&file, usize::MAX).unwrap();
        assert_eq!(crash.is_some(), expected.is_some(), "{case}: {crash:?}");
        if let Some((crash, expected)) = crash.zip(expected) {
            assert_eq!(crash.suspect, "shop rules");
            assert!(crash.cause.starts_with(expected), "{case}: {crash:?}");
        }
    }
}

fn crash(case: &str, file: &Path) {
    note_crashes(file, MEMORY_BYTES).unwrap();
    let allocate = |bytes| black_box(vec![1u8; bytes]);
    let other_work = (case == "out of memory from other work").then(|| allocate(MEMORY_BYTES));
    Suspect::named("shop rules".into()).compute(|| match case {
        "stack overflow" => drop(recurse(0)),
        "abort" => std::process::abort(),
        "abort in a read of its query" => {
            let query = CountedQuery::start(QueryBudget::Own { bytes: MEMORY_BYTES });
            let read = query.count(|| count_read(Box::new(|| std::process::abort())));
            drop(std::thread::spawn(read).join());
        }
        "abort of other work" => drop(std::thread::spawn(|| std::process::abort()).join()),
        "aborted by another process" => receive("ABRT"),
        "killed after it has recovered" => {
            drop(allocate(MEMORY_BYTES));
            receive("KILL");
        }
        _ => {
            let _held = allocate(if case == "out of memory" { MEMORY_BYTES } else { 1 << 20 });
            receive("KILL");
        }
    });
    drop(other_work);
}

fn recurse(depth: u64) -> Vec<u64> {
    if depth == u64::MAX { Vec::new() } else { black_box(recurse(black_box(depth + 1))) }
}

/// Has another process send a signal to this one, and waits for it.
fn receive(signal: &str) {
    let command = format!("kill -{signal} {}", std::process::id());
    Command::new("sh").args(["-c", &command]).status().unwrap();
    loop {
        std::thread::park();
    }
}
