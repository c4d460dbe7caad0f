//! Random numbers for `ring`, which asks the kernel by the system call itself. The simulator
//! replaces only the functions of the C library, and keys would differ between executions.

#![allow(unsafe_code)]

use std::sync::atomic::{AtomicUsize, Ordering};

type SystemCall = unsafe extern "C" fn(i64, i64, i64, i64, i64, i64, i64) -> i64;

/// The address of the C library's own `syscall` function. It is zero until the first call.
static REAL: AtomicUsize = AtomicUsize::new(0);

unsafe extern "C" {
    /// The simulator's deterministic replacement for the C library's `getrandom`.
    fn getrandom(buffer: *mut u8, length: usize, flags: u32) -> isize;
}

/// Takes the place of the C library's `syscall`. Its arguments are variadic there, which uses the
/// same registers as six fixed ones on x86-64 and ARM.
///
/// # Safety
///
/// The caller must meet the requirements of the system call itself.
#[unsafe(no_mangle)]
unsafe extern "C" fn syscall(number: i64, a: i64, b: i64, c: i64, d: i64, e: i64, f: i64) -> i64 {
    if number == libc::SYS_getrandom && b > 0 && madsim::runtime::Handle::try_current().is_ok() {
        // SAFETY: the arguments are those of the system call.
        return unsafe { getrandom(a as *mut u8, b as usize, c as u32) } as i64;
    }
    let mut real = REAL.load(Ordering::Relaxed);
    if real == 0 {
        // SAFETY: the name is a C string.
        real = unsafe { libc::dlsym(libc::RTLD_NEXT, c"syscall".as_ptr()) } as usize;
        REAL.store(real, Ordering::Relaxed);
    }
    // SAFETY: the C library's function has this signature.
    let real: SystemCall = unsafe { std::mem::transmute(real) };
    // SAFETY: the caller's arguments are passed on.
    unsafe { real(number, a, b, c, d, e, f) }
}

/// Makes the linker include this file.
pub(crate) fn install() {
    // SAFETY: this call has no arguments and no effects.
    unsafe { syscall(libc::SYS_getpid, 0, 0, 0, 0, 0, 0) };
}
