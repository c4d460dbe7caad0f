//! Calls that Linux and macOS both have.

use std::io;
use std::time::Duration;

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use rustix::time::{ClockId, clock_gettime};

/// The memory that is assumed for a machine that does not report its size.
const FALLBACK_MEMORY_BYTES: u64 = 4 << 30;
const FALLBACK_PAGE_BYTES: u64 = 4096;

/// The physical memory of the machine, in bytes.
pub fn memory_bytes() -> u64 {
    sysconf(libc::_SC_PHYS_PAGES).map_or(FALLBACK_MEMORY_BYTES, |pages| pages * page_bytes())
}

/// The CPU time that the calling thread has used. Unlike the elapsed time, it leaves out the waits
/// for a lock or for a processor.
pub fn thread_cpu_time() -> Duration {
    clock_gettime(ClockId::ThreadCPUTime).try_into().unwrap_or_default()
}

/// Sets the soft limit on the open files of this process. `None` means no limit.
pub fn set_open_files_limit(files: Option<u64>) -> io::Result<()> {
    let limit = Rlimit { current: files, ..getrlimit(Resource::Nofile) };
    Ok(setrlimit(Resource::Nofile, limit)?)
}

pub(crate) fn page_bytes() -> u64 {
    sysconf(libc::_SC_PAGESIZE).unwrap_or(FALLBACK_PAGE_BYTES)
}

#[allow(unsafe_code, reason = "sysconf has no safe interface")]
fn sysconf(name: libc::c_int) -> Option<u64> {
    // SAFETY: sysconf takes no pointers, and returns -1 for a name that it does not know.
    u64::try_from(unsafe { libc::sysconf(name) }).ok()
}
