//! Tests of whole stores. They are one binary, so that they are linked once.

mod aggregates;
mod cardinality;
mod compaction;
mod corrections;
mod disk_space;
mod expiry;
mod failed_disk;
mod flipped_bits;
mod histories;
mod moves;
mod operation_sums;
mod refused_start;
mod scrub;
mod support;
mod tenants;
mod windows;
