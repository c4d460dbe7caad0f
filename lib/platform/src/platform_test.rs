//! The tests that each implementation has to pass.

macro_rules! tests_of {
    ($system:ident) => {
        mod $system {
            use std::io::Write;
            use std::os::unix::fs::{FileExt, MetadataExt};
            use std::time::Duration;

            use rustix::process::{Resource, getrlimit};

            use crate::{ProcessStatus, set_open_files_limit, thread_cpu_time, $system as system};

            // The compiler checks the signatures of the functions that no test below calls.
            const _: [fn() -> Option<u64>; 2] =
                [system::cgroup_limit_bytes, system::resident_bytes];
            const _: fn() -> ProcessStatus = system::process_status;
            const _: fn(i32) = system::lower_thread_priority;
            const _: fn() -> std::io::Result<()> = system::notify_ready;

            #[test]
            fn allocating_takes_space_and_neither_changes_nor_shortens_the_content() {
                const BYTES: u64 = 1 << 20;
                let mut file = tempfile::tempfile().unwrap();
                file.write_all(b"kept").unwrap();
                system::allocate(&file, BYTES).unwrap();
                system::allocate(&file, BYTES / 2).unwrap();
                let metadata = file.metadata().unwrap();
                assert_eq!(metadata.len(), BYTES);
                assert!(metadata.blocks() * 512 >= BYTES, "{} blocks", metadata.blocks());
                let mut start = [1; 5];
                file.read_exact_at(&mut start, 0).unwrap();
                assert_eq!(&start, b"kept\0");
            }

            #[test]
            fn the_cpu_time_of_the_process_includes_that_of_a_thread() {
                while thread_cpu_time() < Duration::from_millis(100) {}
                // Linux rounds the user and the system time down to 10 ms.
                let seconds = system::process_cpu_seconds().unwrap();
                assert!((0.07..60.0).contains(&seconds), "{seconds}");
            }

            #[test]
            fn open_files_are_counted() {
                let files: Vec<_> = (0..50).map(|_| tempfile::tempfile().unwrap()).collect();
                assert!(system::open_files().unwrap() > files.len() as u64);
            }

            #[test]
            fn the_low_default_limit_on_open_files_can_be_raised() {
                let _alone = super::FILE_LIMIT.lock().unwrap();
                set_open_files_limit(Some(256)).unwrap();
                set_open_files_limit(system::max_open_files()).unwrap();
                let limit = getrlimit(Resource::Nofile);
                let hard = limit.maximum.unwrap_or(u64::MAX);
                assert!(limit.current.unwrap() >= hard.min(10_000), "{limit:?}");
            }
        }
    };
}

/// The limit on open files belongs to the process.
static FILE_LIMIT: std::sync::Mutex<()> = std::sync::Mutex::new(());

#[cfg(target_os = "linux")]
tests_of!(linux);
tests_of!(portable);
