//! Counts what happened in a run. A scenario in which nothing happens finds nothing, so a run of many seeds requires a
//! minimum of each.

use std::fmt;
use std::sync::{Arc, Mutex, MutexGuard};

use crate::oracle::Oracle;

#[derive(Clone, Debug, Default)]
pub(crate) struct Summary {
    counts: Arc<Mutex<Counts>>,
}

#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Counts {
    requests: usize,
    tries: usize,
    /// Requests by fate.
    acked: usize,
    refused: usize,
    unknown: usize,
    /// Nodes that went down, edges and the core.
    pub(crate) outages: usize,
    pub(crate) troubles: usize,
    pub(crate) clock_steps: usize,
    /// The number of damaged journal records.
    pub(crate) damaged: usize,
    /// Changes of the cluster: cores that joined, left, moved, or lost data.
    pub(crate) changes: usize,
    /// Acknowledged changes of tenants and API keys.
    pub(crate) registry_changes: usize,
    /// Repeats to an edge that has just started.
    pub(crate) remembered: usize,
    /// The number of records that were trimmed from the journals.
    trimmed: u64,
    /// The number of records that were trimmed from the logs of fingerprints.
    forgotten: u64,
}

impl Summary {
    pub(crate) fn count(&self, which: impl FnOnce(&mut Counts) -> &mut usize) {
        *which(&mut self.locked()) += 1;
    }

    /// Records the totals at the end of a run.
    pub(crate) fn close(&self, oracle: &Oracle, trimmed: u64, forgotten: u64) {
        let mut counts = self.locked();
        [counts.acked, counts.refused, counts.unknown] = oracle.fates();
        counts.requests = counts.acked + counts.refused + counts.unknown;
        counts.tries = oracle.tries();
        counts.trimmed = trimmed;
        counts.forgotten = forgotten;
    }

    fn locked(&self) -> MutexGuard<'_, Counts> {
        self.counts.lock().expect("nothing panics while it is held")
    }
}

impl Counts {
    fn named(&self) -> [(&'static str, u64); 14] {
        [
            ("requests", self.requests as u64),
            ("tries", self.tries as u64),
            ("acked", self.acked as u64),
            ("refused", self.refused as u64),
            ("unknown", self.unknown as u64),
            ("remembered", self.remembered as u64),
            ("outages", self.outages as u64),
            ("troubles", self.troubles as u64),
            ("steps", self.clock_steps as u64),
            ("damaged", self.damaged as u64),
            ("changes", self.changes as u64),
            ("registry-changes", self.registry_changes as u64),
            ("trimmed", self.trimmed),
            ("forgotten", self.forgotten),
        ]
    }
}

/// `12 requests, 30 tries, …`: the runner adds up the counts of many seeds by name.
impl fmt::Display for Summary {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let named = self.locked().named().map(|(name, count)| format!("{count} {name}"));
        f.write_str(&named.join(", "))
    }
}
