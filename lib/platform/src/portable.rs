//! The fallbacks for other Unix systems, such as macOS. They are compiled and tested on Linux too.

use std::fs::{File, read_dir};
use std::io::{self, Read, Seek, SeekFrom};
use std::time::Duration;

use rustix::process::{Resource, getrlimit};
use rustix::time::{ClockId, clock_gettime};

use crate::process_status::ProcessStatus;

/// `OPEN_MAX` of macOS. Its hard limit is usually infinite, and it may refuse a soft limit above
/// this.
const SAFE_OPEN_FILES: u64 = 10_240;

/// Returns `None`, since only Linux has control groups.
pub fn cgroup_limit_bytes() -> Option<u64> {
    None
}

/// Returns `None`, since POSIX reports only the peak of the resident memory.
pub fn resident_bytes() -> Option<u64> {
    None
}

/// Returns a status in which all values are unknown.
pub fn process_status() -> ProcessStatus {
    ProcessStatus::default()
}

/// The CPU time that this process has used, user and system.
pub fn process_cpu_seconds() -> Option<f64> {
    let time = Duration::try_from(clock_gettime(ClockId::ProcessCPUTime)).ok()?;
    Some(time.as_secs_f64())
}

/// The number of files and sockets that this process has open.
pub fn open_files() -> Option<u64> {
    Some(read_dir("/dev/fd").ok()?.count() as u64)
}

/// The highest limit on open files that this process can expect to set. It is never below the
/// current one. `None` means no limit.
pub fn max_open_files() -> Option<u64> {
    let limit = getrlimit(Resource::Nofile);
    let safe = limit.maximum.map_or(SAFE_OPEN_FILES, |hard| hard.min(SAFE_OPEN_FILES));
    Some(limit.current?.max(safe))
}

/// Extends a file to at least `bytes` by writing zeros, so that the file system reserves the space.
pub fn allocate(mut file: &File, bytes: u64) -> io::Result<()> {
    let missing_bytes = bytes.saturating_sub(file.seek(SeekFrom::End(0))?);
    io::copy(&mut io::repeat(0).take(missing_bytes), &mut file)?;
    Ok(())
}

/// Does nothing, since `setpriority` would slow down all threads of the process.
pub fn lower_thread_priority(_nice: i32) {}

/// Does nothing, since only Linux has systemd.
pub fn notify_ready() -> io::Result<()> {
    Ok(())
}

/// Returns zero, since only the GNU C library tells what it has allocated.
pub fn c_heap_bytes_beyond(_known_bytes: usize) -> usize {
    0
}

/// Does nothing: the C library's allocator keeps its defaults.
pub fn limit_c_heaps(_heaps: usize) {}

/// Does nothing: the C library's allocator returns memory when it chooses to.
pub fn trim_c_heaps() {}
