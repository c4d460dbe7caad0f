//! The column families of a shard, and the encodings of what they hold.
//!
//! | family | key | value |
//! |---|---|---|
//! | commit | a name; for some followed by a producer, a tenant, a log entry or a run | the shard's metadata: last checkpoint, producers, retention cutoffs, layouts, tombstones, and the description of each run |
//! | recent | the number of a [run](crate::run), and the place of the row in it | the rows of runs that will be merged within hours |
//! | archive | the same | the rows of all other runs |
//!
//! An entry of a run is a [block](blocks) of deltas, some [`samples`], or exemplars. Every value
//! begins with the version of its encoding and ends with a checksum.

mod bits;
pub(crate) mod blocks;
mod calendar;
mod column;
pub(crate) mod commit;
mod envelope;
mod key;
mod partition;
pub(crate) mod samples;
mod tier;
pub(crate) mod tombstone;

pub use calendar::date;
pub(crate) use calendar::day_number;
pub(crate) use envelope::{Damaged, check as check_envelope, open, seal};
pub(crate) use key::{KeyWriter, after_key, after_prefix, prefix_range, single_key_range};
pub(crate) use partition::{DAY, Day, EIGHT_HOURS, HOUR, TimePartition};
pub(crate) use tier::CutoffsByTenant;
pub use tier::{RetentionCutoffs, Tier};
use tributary_disk::{ARCHIVE_FAMILY, ColumnFamilyId};
use tributary_model::codec::{DecodeError, Reader};
use tributary_time::Timestamp;

pub(crate) const NAMES: &[&str] = &["commit", "recent", ARCHIVE_FAMILY];
pub(crate) const COMMIT: ColumnFamilyId = 0;
pub(crate) const RECENT: ColumnFamilyId = 1;
pub(crate) const ARCHIVE: ColumnFamilyId = 2;

/// Decodes a time that was written as its signed number of milliseconds.
pub(crate) fn read_time(r: &mut Reader<'_>) -> Result<Timestamp, DecodeError> {
    r.signed().map(Timestamp::from_ms)
}
