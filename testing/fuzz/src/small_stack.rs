//! Runs a check on a stack like those of a node's threads. That of the main thread is four times as
//! large, and would hide an overflow.

use std::thread;

const STACK_BYTES: usize = 2 << 20;

pub(crate) fn on_small_stack(check: impl FnOnce() + Send) {
    thread::scope(|scope| {
        let thread = thread::Builder::new().stack_size(STACK_BYTES).spawn_scoped(scope, check);
        thread.expect("a thread can be started").join().expect("the check holds");
    });
}
