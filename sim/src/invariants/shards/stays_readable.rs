//! No crash leaves rows that cannot be read after the restart.

use tributary_disk::DiskError;
use tributary_proto::ShardId;

use crate::invariants::Violation;

pub(crate) fn stays_readable(shard: ShardId, error: &DiskError) -> Violation {
    Violation { invariant: "a shard stays readable", seen: format!("shard {shard}: {error}") }
}
