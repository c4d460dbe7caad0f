//! The settings and statistics of the GNU C library's allocator.

#![allow(unsafe_code, reason = "these calls have no safe interface")]

/// Allocations of this size or more are returned to the kernel as soon as they are freed.
const MMAP_FROM_BYTES: i32 = 256 << 10;

/// The bytes that C and C++ code has allocated, minus the `known_bytes` that the caller accounts
/// for itself.
pub fn c_heap_bytes_beyond(known_bytes: usize) -> usize {
    // SAFETY: the call only reads the allocator's state, under its locks.
    let heap = unsafe { libc::mallinfo() };
    // Releases run on glibc 2.28, whose counters wrap at 4 GiB. The difference is right all the
    // same, as long as it is below 2 GiB.
    let beyond = heap.uordblks.wrapping_add(heap.hblkhd).wrapping_sub(known_bytes as i32);
    usize::try_from(beyond).unwrap_or(0)
}

/// Limits the number of heaps in which the C library keeps freed memory, and keeps large
/// allocations out of them.
pub fn limit_c_heaps(heaps: usize) {
    // SAFETY: both calls only set a number. If one is rejected, the default remains.
    unsafe {
        libc::mallopt(libc::M_ARENA_MAX, i32::try_from(heaps).unwrap_or(i32::MAX));
        libc::mallopt(libc::M_MMAP_THRESHOLD, MMAP_FROM_BYTES);
    }
}

/// Has the C library return its free memory to the kernel now.
pub fn trim_c_heaps() {
    // SAFETY: the call only returns what is not in use.
    unsafe { libc::malloc_trim(0) };
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Tests allocate from the C library. The other tests of this crate allocate little.
    #[test]
    fn memory_of_the_c_library_is_counted_until_it_is_freed() {
        const MIB: usize = 1 << 20;
        let before = c_heap_bytes_beyond(0);
        let mapped = std::hint::black_box(vec![1u8; 64 * MIB]);
        let in_heap = std::hint::black_box(vec![vec![1u8; 16 << 10]; 1024]);
        assert!((79 * MIB..82 * MIB).contains(&c_heap_bytes_beyond(before)));
        assert_eq!(c_heap_bytes_beyond(before + 90 * MIB), 0);
        drop((mapped, in_heap));
        assert!(c_heap_bytes_beyond(before) < MIB);
    }
}
