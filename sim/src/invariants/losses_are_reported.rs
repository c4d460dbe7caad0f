//! Acknowledged data is there, or the cluster reports its loss. And the cluster reports no loss
//! unless a fault has destroyed the last copy of some data.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;

use tributary_metadata::{DataLoss, LossCause};
use tributary_proto::ShardId;
use tributary_time::{Millis, Timestamp};

use super::{Violation, violated};
use crate::cluster::DestructiveFaults;
use crate::oracle::{Oracle, Tally};

/// The data that may be missing at the end of a simulation, since the cluster has reported its
/// loss.
pub(crate) struct AllowedLosses {
    /// The regions whose data a fault may have destroyed. There are none without a reported loss.
    regions: BTreeSet<&'static str>,
    losses: Vec<DataLoss>,
    /// The largest error of any edge's clock. The periods of losses come from these clocks, so they
    /// are widened by this much.
    clock_error: Millis,
}

impl AllowedLosses {
    pub(crate) fn new(
        regions: impl Iterator<Item = &'static str>,
        destructive_faults: &DestructiveFaults,
        mut losses: Vec<DataLoss>,
        clock_error: Millis,
    ) -> Result<Self, Violation> {
        // A restore of a shard without tables cannot know that the edges still have everything.
        let is_precaution = |loss: &DataLoss| {
            loss.from == Timestamp::EPOCH && loss.causes.iter().eq(&[LossCause::IncompleteBackup])
        };
        if !destructive_faults.may_lack_batches() {
            losses.retain(|loss| !is_precaution(loss));
        }
        let mut endangered: BTreeSet<_> =
            regions.filter(|region| !destructive_faults.is_safe(region)).collect();
        if losses.is_empty() {
            endangered.clear();
        } else if endangered.is_empty() {
            return violated("no loss is reported without a cause", format!("{losses:?}"));
        }
        Ok(AllowedLosses { regions: endangered, losses, clock_error })
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.losses.is_empty()
    }

    /// Whether all data of a region has to be there.
    pub(crate) fn is_intact(&self, region: &str) -> bool {
        !self.regions.contains(region)
    }

    /// Whether a reported loss overlaps this period in this shard. With `None`, any shard will do.
    fn covers(&self, shard: Option<ShardId>, period: &RangeInclusive<Timestamp>) -> bool {
        let from = *period.start() - self.clock_error;
        let to = *period.end() + self.clock_error;
        self.losses.iter().any(|loss| {
            loss.overlaps(from, to)
                && shard.is_none_or(|ShardId(shard)| loss.shards.contains(&shard))
        })
    }
}

/// Checks that every acknowledged span is in `held`, the content of all shards, unless a reported
/// loss covers it.
pub(crate) fn losses_are_reported(
    held: &Tally,
    oracle: &Oracle,
    allowed_losses: &AllowedLosses,
) -> Result<(), Violation> {
    let due = oracle.acked_tally(|region, shard, period| {
        allowed_losses.is_intact(region) || !allowed_losses.covers(shard, &period)
    });
    match held.falls_short_of(&due) {
        None => Ok(()),
        Some(what) => violated(
            "acknowledged data is there, or its loss is reported",
            format!("{what}; the losses are {:?}", allowed_losses.losses),
        ),
    }
}
