//! The implementation for Linux: `/proc`, control groups, `fallocate` and systemd.

use std::fs::{File, read_dir, read_to_string};
use std::io;
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::sync::OnceLock;

use rustix::fs::{FallocateFlags, fallocate};
use rustix::process::{Resource, getrlimit, setpriority_process};
use sd_notify::NotifyState;

use crate::process_status::ProcessStatus;
use crate::unix::page_bytes;

/// The unit of CPU time in `/proc`. Linux fixes it at 100 for user space.
const TICKS_PER_SECOND: f64 = 100.0;

/// The memory limit of the process's control group, in version 1 or 2.
pub fn cgroup_limit_bytes() -> Option<u64> {
    let groups = read_to_string("/proc/self/cgroup").unwrap_or_default();
    let limits = groups.lines().flat_map(|line| {
        let fields: Vec<_> = line.splitn(3, ':').collect();
        let (root, file, group) = match fields[..] {
            [_, "", group] => ("/sys/fs/cgroup", "memory.max", group),
            [_, "memory", group] => ("/sys/fs/cgroup/memory", "memory.limit_in_bytes", group),
            _ => return Vec::new(),
        };
        // A group has the limits of its ancestors too. In a container, the root is the container's
        // own group.
        Path::new(group)
            .ancestors()
            .filter_map(|group| {
                let path = format!("{root}{}/{file}", group.display());
                read_to_string(path).ok()?.trim().parse().ok()
            })
            .collect()
    });
    limits.min()
}

/// The resident memory of this process. Unlike [`process_status`], it costs only one system call,
/// and works when no more files can be opened.
pub fn resident_bytes() -> Option<u64> {
    static STATM: OnceLock<Option<File>> = OnceLock::new();
    let statm = STATM.get_or_init(|| File::open("/proc/self/statm").ok()).as_ref()?;
    let mut text = [0; 128];
    let read = statm.read_at(&mut text, 0).ok()?;
    let pages: u64 = str::from_utf8(&text[..read]).ok()?.split(' ').nth(1)?.parse().ok()?;
    Some(pages * page_bytes())
}

/// Reads the memory and the number of threads of this process.
pub fn process_status() -> ProcessStatus {
    let status = read_to_string("/proc/self/status").unwrap_or_default();
    let shared_bytes = bytes(&status, "RssShmem:").unwrap_or(0);
    ProcessStatus {
        virtual_bytes: bytes(&status, "VmSize:"),
        resident_bytes: bytes(&status, "VmRSS:"),
        resident_file_bytes: bytes(&status, "RssFile:").map(|files| files + shared_bytes),
        resident_anonymous_bytes: bytes(&status, "RssAnon:"),
        threads: field(&status, "Threads:"),
    }
}

/// The CPU time that this process has used, user and system.
pub fn process_cpu_seconds() -> Option<f64> {
    cpu_seconds(&read_to_string("/proc/self/stat").ok()?)
}

/// The number of files and sockets that this process has open.
pub fn open_files() -> Option<u64> {
    Some(read_dir("/proc/self/fd").ok()?.count() as u64)
}

/// The highest limit on open files that this process may set. `None` means no limit.
pub fn max_open_files() -> Option<u64> {
    getrlimit(Resource::Nofile).maximum
}

/// Extends a file to at least `bytes`, and has the file system reserve the space.
pub fn allocate(file: &File, bytes: u64) -> io::Result<()> {
    Ok(fallocate(file, FallocateFlags::empty(), 0, bytes)?)
}

/// Gives the calling thread a higher `nice` value, and so less of a busy processor. If the call
/// fails, the thread keeps its priority.
pub fn lower_thread_priority(nice: i32) {
    if nice > 0 {
        let _ = setpriority_process(None, nice);
    }
}

/// Tells systemd that the process is ready, if systemd has started it.
pub fn notify_ready() -> io::Result<()> {
    sd_notify::notify(&[NotifyState::Ready])
}

/// Reads the size after `key` in the text of `/proc/self/status`, in bytes.
fn bytes(status: &str, key: &str) -> Option<u64> {
    field(status, key).map(|kib| kib * 1024)
}

fn field(status: &str, key: &str) -> Option<u64> {
    let line = status.lines().find_map(|line| line.strip_prefix(key))?;
    line.split_whitespace().next()?.parse().ok()
}

fn cpu_seconds(stat: &str) -> Option<f64> {
    // The fields follow the command's name, which is in parentheses and may contain spaces and
    // parentheses.
    let (_, after_name) = stat.rsplit_once(')')?;
    let mut ticks = after_name.split_whitespace().skip(11).map(str::parse::<f64>);
    let user = ticks.next()?.ok()?;
    let system = ticks.next()?.ok()?;
    Some((user + system) / TICKS_PER_SECOND)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cpu_time_is_read_if_the_command_has_parentheses() {
        let stat = "7 (a) b (c) S 1 7 7 0 -1 4194560 100 0 0 0 250 50 0 0 20 0 1 0 1 1 1";
        assert_eq!(cpu_seconds(stat), Some(3.0));
        assert_eq!(cpu_seconds(""), None);
    }

    #[test]
    fn memory_is_converted_to_bytes() {
        assert_eq!(bytes("Name:\tx\nVmRSS:\t    12 kB\n", "VmRSS:"), Some(12_288));
    }

    #[test]
    fn the_memory_of_the_machine_is_what_the_kernel_reports() {
        let system = rustix::system::sysinfo();
        assert_eq!(crate::memory_bytes(), system.totalram * u64::from(system.mem_unit));
    }
}
