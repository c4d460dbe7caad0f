//! What the kernel reports of this process.

/// The memory and the threads of this process. A value that the system does not report is `None`.
#[derive(Clone, Copy, Debug, Default)]
pub struct ProcessStatus {
    pub virtual_bytes: Option<u64>,
    pub resident_bytes: Option<u64>,
    /// The part of the resident memory that is mapped files, such as the program, or shared memory.
    pub resident_file_bytes: Option<u64>,
    /// The part of the resident memory that is heaps and stacks.
    pub resident_anonymous_bytes: Option<u64>,
    pub threads: Option<u64>,
}
