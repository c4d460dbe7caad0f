//! The current faults of the disk.

use std::path::Path;
use std::time::Duration;

use rand::Rng;

use super::body::Tearing;

/// The faults, which can be switched between any two calls. The default is a healthy disk without
/// latency.
#[derive(Clone, Debug, Default)]
pub(crate) struct Faults {
    /// `fsync` of a file fails with EIO, and some of its pages are lost for good.
    pub(crate) fail_sync: Option<Failing>,
    /// A countdown to one write or sync that fails.
    pub(crate) fail_step: Option<Step>,
    /// Bytes that may still be written; beyond them a write fails with ENOSPC.
    pub(crate) free_bytes: Option<u64>,
    /// An injected bug: `fsync` succeeds but does nothing for files whose path contains this text.
    pub(crate) ignore_sync: Option<&'static str>,
    /// An injected bug: `fsync` of a folder succeeds but does nothing.
    pub(crate) ignore_folder_sync: bool,
    /// The maximum latency of a usual sync. Occasionally one takes ten times as long.
    pub(crate) sync_latency: Duration,
    /// If set, a power cut tears arbitrarily only the files whose path contains one of these texts.
    /// Other files keep a prefix of their unsynced writes.
    pub(crate) tear_only: Option<&'static [&'static str]>,
    /// A countdown to the step at which the power fails.
    pub(crate) trap: Option<Trap>,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Failing {
    /// The text that the affected paths contain.
    pub(crate) within: &'static str,
    pub(crate) syncs: u64,
}

/// A countdown of the writes and syncs in paths that contain `within`.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Step {
    pub(crate) within: &'static str,
    pub(crate) steps: u64,
    /// Whether a write fails with ENOSPC instead of EIO. A sync always fails with EIO.
    pub(crate) is_full: bool,
}

/// Cuts the power at a chosen step. A cut at a random time would rarely fall between a write and
/// its sync.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Trap {
    /// Only changes and syncs in paths that contain this text count.
    pub(crate) within: &'static str,
    pub(crate) steps: u64,
}

impl Faults {
    /// Counts a step, and returns the fault if its countdown has reached zero.
    pub(super) fn take_step(&mut self, path: &Path) -> Option<Step> {
        let step = self.fail_step.as_mut().filter(|step| holds(path, step.within))?;
        step.steps = step.steps.saturating_sub(1);
        if step.steps > 0 { None } else { self.fail_step.take() }
    }

    /// Whether this sync fails.
    pub(super) fn take_sync_failure(&mut self, path: &Path) -> bool {
        if self.take_step(path).is_some() {
            return true;
        }
        let Some(failing) = &mut self.fail_sync else { return false };
        if failing.syncs == 0 || !holds(path, failing.within) {
            return false;
        }
        failing.syncs -= 1;
        true
    }

    pub(super) fn tearing(&self, path: &Path) -> Tearing {
        match self.tear_only {
            Some(within) if !within.iter().any(|within| holds(path, within)) => Tearing::Prefix,
            _ => Tearing::Any,
        }
    }

    pub(super) fn ignores_sync(&self, path: &Path) -> bool {
        self.ignore_sync.is_some_and(|within| holds(path, within))
    }

    /// Takes space for `bytes` more bytes, and returns whether there was enough.
    pub(super) fn take_space(&mut self, bytes: usize) -> bool {
        let Some(available) = &mut self.free_bytes else { return true };
        match available.checked_sub(bytes as u64) {
            Some(left) => *available = left,
            None => return false,
        }
        true
    }

    /// Whether the power fails at this step.
    pub(super) fn springs(&mut self, path: &Path) -> bool {
        let Some(trap) = &mut self.trap else { return false };
        if !holds(path, trap.within) {
            return false;
        }
        trap.steps = trap.steps.saturating_sub(1);
        let springs = trap.steps == 0;
        if springs {
            self.trap = None;
        }
        springs
    }

    pub(super) fn draw_latency(&self, rng: &mut impl Rng) -> Duration {
        let drawn = self.sync_latency.mul_f64(rng.gen_range(0.2..=1.0));
        if rng.gen_ratio(1, 50) { drawn * 10 } else { drawn }
    }
}

fn holds(path: &Path, within: &str) -> bool {
    path.to_string_lossy().contains(within)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_so_many_syncs_fail_and_only_where_they_are_told_to() {
        let fail_sync = Some(Failing { within: "journal/", syncs: 1 });
        let mut faults = Faults { fail_sync, ..Faults::default() };
        assert!(!faults.take_sync_failure(Path::new("data/shards/1")));
        assert!(faults.take_sync_failure(Path::new("data/edge/journal/1")));
        assert!(!faults.take_sync_failure(Path::new("data/edge/journal/1")));
    }

    #[test]
    fn one_step_fails_and_none_after_it() {
        let fail_step = Some(Step { within: "log/", steps: 2, is_full: true });
        let mut faults = Faults { fail_step, ..Faults::default() };
        let failed: Vec<_> = ["log/1", "a", "log/1", "log/1"]
            .iter()
            .map(|path| faults.take_step(Path::new(path)).is_some())
            .collect();
        assert_eq!(failed, [false, false, true, false]);
    }

    #[test]
    fn a_write_takes_all_its_space_or_none() {
        let mut faults = Faults { free_bytes: Some(10), ..Faults::default() };
        assert!(faults.take_space(6) && !faults.take_space(5) && faults.take_space(4));
        faults.free_bytes = None;
        assert!(faults.take_space(1 << 40));
    }

    #[test]
    fn a_trap_springs_once_at_its_step() {
        let trap = Some(Trap { within: "journal/", steps: 2 });
        let mut faults = Faults { trap, ..Faults::default() };
        let sprung: Vec<_> = ["a", "journal/1", "a", "journal/1", "journal/1"]
            .iter()
            .map(|path| faults.springs(Path::new(path)))
            .collect();
        assert_eq!(sprung, [false, false, false, true, false]);
    }
}
