//! The settings of the two allocators: mimalloc, which serves Rust, and that of the
//! C library, which serves RocksDB and librdkafka.

use std::ffi::c_long;
use std::num::NonZero;
use std::thread::available_parallelism;

use mimalloc::sys;
use tributary_platform::{limit_c_heaps, trim_c_heaps};

/// A soft limit below this counts as low: freed memory is then returned sooner, at the cost of
/// page faults.
const LOW_LIMIT_BYTES: usize = 384 << 20;
/// How long freed memory is kept before it is returned to the kernel, for each GiB of the soft
/// limit. Requests reuse it. If it is returned between two of them, page faults take up to a
/// quarter of the CPU time.
const PURGE_DELAY_MS_PER_GIB: usize = 500;
const MAX_PURGE_DELAY_MS: usize = 5000;
/// How long freed memory is kept before it is returned to the kernel, with a low memory limit.
const LOW_PURGE_DELAY_MS: c_long = 10;

/// Number of heaps of the C library's allocator with a low memory limit.
const LOW_C_HEAPS: usize = 2;

/// Configures both allocators to return freed memory to the kernel, the sooner the less memory
/// there is. By default the C library's allocator, which RocksDB uses, keeps it in up to eight
/// heaps for each processor.
pub(crate) fn tune(soft_limit_bytes: usize) {
    if soft_limit_bytes < LOW_LIMIT_BYTES {
        set_purge_delay(LOW_PURGE_DELAY_MS);
        limit_c_heaps(LOW_C_HEAPS);
    } else {
        let delay_ms = (soft_limit_bytes >> 20) * PURGE_DELAY_MS_PER_GIB / 1024;
        set_purge_delay(delay_ms.min(MAX_PURGE_DELAY_MS) as c_long);
        limit_c_heaps(available_parallelism().map_or(LOW_C_HEAPS, NonZero::get));
    }
}

/// Gives up all pages of this thread, as if it had ended. Other threads can then fill the gaps in
/// them, and whichever thread frees the last block of a page also frees the page.
#[allow(unsafe_code, reason = "mimalloc has no safe interface for its threads")]
pub(crate) fn release_thread_pages() {
    return_expired_pages();
    // mimalloc cannot set up the main thread a second time.
    if std::thread::current().name() == Some("main") {
        return;
    }
    // SAFETY: blocks stay valid after the end of the thread that has allocated them, and nothing
    // here keeps a pointer to a heap of mimalloc.
    unsafe {
        sys::mi_thread_done();
        sys::mi_thread_init();
    }
}

/// Returns the pages to the kernel that have been empty for the purge delay. By itself, mimalloc
/// does that only after one thread has allocated much, and it counts anew when a thread begins or
/// gives up its pages.
pub(crate) fn return_expired_pages() {
    mimalloc::collect(false);
}

/// Has both allocators return their free memory to the kernel now.
pub(crate) fn return_freed_memory() {
    mimalloc::collect(true);
    trim_c_heaps();
}

fn set_purge_delay(delay_ms: c_long) {
    mimalloc::option_set(sys::mi_option_purge_delay, delay_ms);
    // By default, mimalloc waits for a multiple of the delay.
    mimalloc::option_set(sys::mi_option_arena_purge_mult, 1);
}

#[cfg(test)]
mod tests {
    use std::alloc::{GlobalAlloc, Layout};
    use std::collections::BTreeSet;
    use std::time::Duration;

    use mimalloc::MiMalloc;

    use super::*;

    /// With one processor, tests run on the main thread.
    #[test]
    fn another_thread_fills_the_gaps_in_released_pages_and_their_blocks_stay_intact() {
        std::thread::spawn(release_pages_with_gaps).join().unwrap();
    }

    #[allow(unsafe_code, reason = "mimalloc is not the global allocator of tests")]
    fn release_pages_with_gaps() {
        type Block = [u64; 32];
        let _alone = crate::tests::ONE_TEST.blocking_lock();
        // SAFETY: the memory has the layout of a block.
        let allocate = |value| unsafe {
            let block = MiMalloc.alloc(Layout::new::<Block>()).cast::<Block>();
            block.write([value; 32]);
            block
        };
        let mut freed: Vec<_> = (0..100).map(|_| allocate(1)).collect();
        let kept = freed.pop().expect("has blocks");
        for block in &freed {
            // SAFETY: each is freed once.
            unsafe { MiMalloc.dealloc(block.cast(), Layout::new::<Block>()) };
        }
        release_thread_pages();
        let other_thread = std::thread::spawn(move || {
            (0..1000).map(|_| allocate(2).addr()).collect::<BTreeSet<_>>()
        });
        let reused = other_thread.join().expect("no panic");
        assert!(freed.iter().all(|block| reused.contains(&block.addr())));
        // SAFETY: neither has been freed.
        assert_eq!(unsafe { [*kept, *allocate(3)] }, [[1; 32], [3; 32]]);
    }

    #[test]
    #[cfg_attr(not(target_os = "linux"), ignore = "only Linux reports the resident memory")]
    #[allow(unsafe_code, reason = "mimalloc is not the global allocator of tests")]
    fn empty_pages_are_returned_when_a_thread_ends_or_gives_up_its_pages() {
        const BYTES: usize = 16 << 20;
        let _alone = crate::tests::ONE_TEST.blocking_lock();
        set_purge_delay(LOW_PURGE_DELAY_MS);
        let end_thread = || std::thread::spawn(|| crate::count(0)).join().unwrap();
        for event in [end_thread, release_thread_pages] {
            let layout = Layout::new::<[u8; BYTES]>();
            // SAFETY: the block is written within its size, and freed once.
            let with_block = unsafe {
                let block = MiMalloc.alloc(layout);
                block.write_bytes(1, BYTES);
                let resident = crate::resident_bytes();
                MiMalloc.dealloc(block, layout);
                resident
            };
            // The delay runs on mimalloc's own clock.
            std::thread::sleep(Duration::from_millis(3 * LOW_PURGE_DELAY_MS as u64));
            event();
            assert!(crate::resident_bytes() < with_block - BYTES as u64 / 2);
        }
    }
}
