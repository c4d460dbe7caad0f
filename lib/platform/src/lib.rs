//! The platform abstraction layer: the calls that only Linux has, with fallbacks for a laptop.
//!
//! `linux` and `portable` have the same functions, and this crate exports those of its target.
//! `glibc` has the calls to the GNU C library's allocator, whose fallbacks are in `portable` too.
//! `unix` and `fatal_signals` have what is the same for both. On Linux, the tests run against both
//! implementations.
//!
//! The simulator replaces none of these calls, so the code that it runs must not make them.

mod fatal_signals;
#[cfg(all(target_os = "linux", target_env = "gnu"))]
mod glibc;
#[cfg(target_os = "linux")]
mod linux;
#[cfg_attr(target_os = "linux", allow(dead_code, unreachable_pub, reason = "only tests use it"))]
mod portable;
mod process_status;
mod unix;

#[cfg(test)]
mod platform_test;

pub use c_library::{c_heap_bytes_beyond, limit_c_heaps, trim_c_heaps};
pub use fatal_signals::on_fatal_signal;
#[cfg(all(target_os = "linux", target_env = "gnu"))]
use glibc as c_library;
#[cfg(target_os = "linux")]
use linux as system;
#[cfg(not(all(target_os = "linux", target_env = "gnu")))]
use portable as c_library;
#[cfg(not(target_os = "linux"))]
use portable as system;
pub use process_status::ProcessStatus;
pub use system::{
    allocate, cgroup_limit_bytes, lower_thread_priority, max_open_files, notify_ready, open_files,
    process_cpu_seconds, process_status, resident_bytes,
};
pub use unix::{memory_bytes, set_open_files_limit, thread_cpu_time};
