//! Tombstones: deletes that still hide data. Each is a row of the family `commit`, until compaction
//! has removed the data. Expired series have tombstones as well.

use std::sync::Arc;

use tributary_model::codec::DecodeError;
use tributary_time::Timestamp;

use super::{Damaged, RetentionCutoffs, read_time};
use crate::delete::DeleteCommand;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Tombstone {
    pub(crate) delete: Arc<DeleteCommand>,
    /// True if the tombstone is for expired series. Their counter sums are then removed as well.
    pub(crate) is_expired_series: bool,
    /// The tenant's retention cutoffs at the time of the delete. They determine the width of
    /// windows, and thus which windows were in the deleted range.
    pub(crate) cutoffs: RetentionCutoffs,
    /// Number of the log entry that made the delete.
    pub(crate) at: u64,
    /// The first checkpoint that contains the delete. Rows of earlier checkpoints still contain the
    /// deleted data.
    pub(crate) commit: Option<u64>,
    /// About when a client's delete was applied: the highest watermark of a live producer at that
    /// time. It is stored from format level 3 on.
    pub(crate) applied_at: Option<Timestamp>,
}

const TOMBSTONE_V1: u8 = 5;
/// Version of a tombstone of expired series. The encoding is the same.
const EXPIRED_V1: u8 = 6;

impl Tombstone {
    pub(crate) fn value(&self) -> Vec<u8> {
        let version = if self.is_expired_series { EXPIRED_V1 } else { TOMBSTONE_V1 };
        super::seal(version, |w| {
            w.varint(self.commit.unwrap_or_default());
            self.cutoffs.write(w);
            self.delete.encode(w);
            if let Some(time) = self.applied_at {
                w.signed(time.as_ms());
            }
        })
    }

    pub(crate) fn decode(at: u64, value: &[u8]) -> Result<Self, Damaged> {
        let is_expired_series = value.first() == Some(&EXPIRED_V1);
        let version = if is_expired_series { EXPIRED_V1 } else { TOMBSTONE_V1 };
        super::open(version, value, |r| {
            let commit = Some(r.varint()?).filter(|commit| *commit > 0);
            let cutoffs = RetentionCutoffs::read(r)?;
            let delete = DeleteCommand::decode(r)?;
            if !delete.groups.is_sorted() || !delete.series.is_sorted() {
                return Err(DecodeError::Bad("delete: order"));
            }
            let applied_at = (!r.is_empty()).then(|| read_time(r)).transpose()?;
            let delete = Arc::new(delete);
            Ok(Tombstone { delete, is_expired_series, cutoffs, at, commit, applied_at })
        })
    }
}
