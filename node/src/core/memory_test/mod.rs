//! Runs every route and every input of a node with extreme data, and compares the allocator's peak
//! with what the node has charged.
//!
//! The routes come from the tables of the running node, and the inputs from `Signal::ALL` and
//! `WRITE_PATHS`. With `--no-capture`, the tests print what each request took.

mod inputs;
mod message;
mod meter;
mod node;
mod otlp;
mod remote_write;
mod routes;

use std::process::Command;

const MIB: usize = 1 << 20;
/// The node's `query.memory`.
const QUERY_MEMORY_BYTES: usize = 16 * MIB;

/// The allocator counts for the whole process, in which `cargo test` runs many tests at once. So
/// unless the calling test was selected alone, as nextest does it, this runs it in a new process.
/// The caller then has nothing left to do.
fn passed_in_child_process() -> bool {
    let thread = std::thread::current();
    let test = thread.name().expect("the thread has the name of its test");
    let arguments: Vec<_> = std::env::args().skip(1).collect();
    let filters = arguments.iter().filter(|argument| !argument.starts_with('-'));
    if filters.eq([test]) {
        return false;
    }
    let mut command = Command::new(std::env::current_exe().unwrap());
    let output = command.args(["--exact", "--show-output", test]).output().unwrap();
    let printed = String::from_utf8_lossy(&output.stdout);
    print!("{printed}{}", String::from_utf8_lossy(&output.stderr));
    assert!(output.status.success() && printed.contains(" 1 passed"), "{}", output.status);
    true
}
