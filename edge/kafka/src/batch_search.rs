//! Finds the partition of a batch that the client cannot decompress.
//!
//! The client reports such a batch twice a second for as long as its partition is read, but does
//! not name the partition. So the partitions are bisected: some are read, and the others paused.

use std::time::Duration;

use tokio::time::Instant;

use crate::round::Partition;

/// How long partitions are read without the error before the search turns to the others.
const TRIAL: Duration = Duration::from_secs(3);

pub(crate) struct BatchSearch {
    /// The partitions that are read now.
    tried: Vec<Partition>,
    /// The paused partitions that may have the batch.
    untried: Vec<Partition>,
    trial_end: Instant,
}

impl BatchSearch {
    /// Starts a search among `suspects`. The partition `likely` is tried first, and alone.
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

    /// Halves the partitions that are being tried, after the client has reported the batch again.
    pub(crate) fn narrow(self) -> Self {
        Self::halve(self.tried)
    }

    /// Turns to other partitions if the trial is over. Returns `None` if there are no others.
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
