//! Runs a hook before a fault of the process ends it.

#![allow(unsafe_code, reason = "sigaction has no safe interface")]

use std::ffi::{c_int, c_void};
use std::sync::OnceLock;
use std::{mem, ptr};

/// The signals, each with what it usually means.
const SIGNALS: [(c_int, &str); 5] = [
    (libc::SIGSEGV, "SIGSEGV, such as from a stack overflow"),
    (libc::SIGBUS, "SIGBUS"),
    (libc::SIGILL, "SIGILL"),
    (libc::SIGTRAP, "SIGTRAP"),
    (libc::SIGABRT, "SIGABRT, such as from a failed allocation"),
];
/// The values of `si_code` for a fault that the kernel has found, on Linux and on macOS.
const FAULT_CODES: std::ops::Range<c_int> = 1..0x1_0000;

struct Handlers {
    hook: fn(&'static str),
    /// The actions that each of the [`SIGNALS`] had before.
    previous: [libc::sigaction; SIGNALS.len()],
}

static HANDLERS: OnceLock<Handlers> = OnceLock::new();

/// Calls `hook` with a description of the signal, on the thread that has caused a fault or has
/// aborted. The process then ends as it would have. A signal from another process calls no hook.
///
/// The hook runs in a signal handler with a small stack, so it must neither allocate nor lock. Only
/// the first call of this function has an effect.
pub fn on_fatal_signal(hook: fn(&'static str)) {
    // SAFETY: an action of zeros is the default one, and a null pointer leaves the action as it is.
    let previous = SIGNALS.map(|(signal, _)| unsafe {
        let mut previous = mem::zeroed();
        libc::sigaction(signal, ptr::null(), &raw mut previous);
        previous
    });
    if HANDLERS.set(Handlers { hook, previous }).is_err() {
        return;
    }
    for (signal, _) in SIGNALS {
        // SAFETY: `handle` has the signature that SA_SIGINFO requires.
        unsafe {
            let mut action: libc::sigaction = mem::zeroed();
            action.sa_sigaction = handle as *const () as usize;
            // After a stack overflow, only the thread's alternate stack has free space.
            action.sa_flags = libc::SA_SIGINFO | libc::SA_ONSTACK;
            libc::sigaction(signal, &raw const action, ptr::null_mut());
        }
    }
}

extern "C" fn handle(signal: c_int, info: *mut libc::siginfo_t, _: *mut c_void) {
    let Some(Handlers { hook, previous }) = HANDLERS.get() else { return };
    let Some(index) = SIGNALS.iter().position(|(known, _)| *known == signal) else { return };
    // SAFETY: the kernel passes a valid `info`, which names a sender unless it is about a fault.
    // All these calls are allowed in a signal handler.
    unsafe {
        let is_fault = FAULT_CODES.contains(&(*info).si_code);
        if is_fault || (*info).si_pid() == libc::getpid() {
            hook(SIGNALS[index].1);
        }
        // The standard library aborts after it has reported a stack overflow, which is no second
        // crash. Its stack would be too small for this handler too.
        for ((signal, _), previous) in SIGNALS.iter().zip(previous) {
            libc::sigaction(*signal, previous, ptr::null_mut());
        }
        // A fault happens again when the handler returns.
        if !is_fault || signal == libc::SIGTRAP {
            libc::raise(signal);
        }
    }
}
