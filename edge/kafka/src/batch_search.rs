//! Finds the partition of a batch that the client cannot decompress.
//!
//! The client reports such a batch twice a second for as long as its partition is read, but does
//! not name the partition. So the partitions are bisected: some are read, and the others paused.

use std::time::Duration;

use tokio::time::Instant;

use crate::round::Partition;

/// How long a set of partitions is read without the decompression error before the search for the
/// undecodable batch tries the other partitions.
const TRIAL: Duration = Duration::from_secs(3);

pub(crate) struct BatchSearch {
    /// The partitions that are read now, to see whether the undecodable batch is in one of them.
    tried: Vec<Partition>,
    /// The partitions that may have the undecodable batch, and are paused until they are tried.
    untried: Vec<Partition>,
    trial_end: Instant,
}

impl BatchSearch {
    /// Starts a binary search among `suspects` for the partition with the undecodable batch. The
    /// partition `likely` is tried first, and alone.
    pub(crate) fn new(mut suspects: Vec<Partition>, likely: Option<Partition>) -> Self {
        let Some(at) = suspects.iter().position(|suspect| Some(*suspect) == likely) else {
            return Self::halve(suspects);
        };
        let tried = vec![suspects.remove(at)];
        BatchSearch { tried, untried: suspects, trial_end: Instant::now() + TRIAL }
    }

    pub(crate) fn tried(&self) -> &[Partition] {
        &self.tried
    }

    /// Continues the search in one half of the partitions that are being read, after the client has
    /// reported the undecodable batch again.
    pub(crate) fn narrow(self) -> Self {
        Self::halve(self.tried)
    }

    /// Moves the search on to untried partitions if the current ones were read for `TRIAL` without
    /// the error. Returns `None` if no untried partition is left.
    pub(crate) fn advance(self) -> Option<Self> {
        if Instant::now() < self.trial_end {
            return Some(self);
        }
        if self.untried.is_empty() {
            return None;
        }
        Some(Self::halve(self.untried))
    }

    fn halve(mut tried: Vec<Partition>) -> Self {
        let untried = tried.split_off(tried.len().div_ceil(2));
        BatchSearch { tried, untried, trial_end: Instant::now() + TRIAL }
    }
}
