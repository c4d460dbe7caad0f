//! Errors that a test injects into the in-memory disk.

use crate::ErrorKind;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Operation {
    /// Opening or creating a file, or taking a lock.
    Open,
    /// Reading or listing files, or reading rows.
    Read,
    Append,
    Sync,
    Truncate,
    /// Creating, renaming, removing or linking a file or a folder.
    Name,
    SyncDir,
    Replace,
    /// Writing a batch to column families.
    Write,
    Flush,
}

/// An error that operations of one kind fail with, once or several times.
#[derive(Clone, Debug)]
pub struct Fault {
    pub on: Operation,
    /// Only operations on paths with this prefix fail.
    pub under: String,
    /// The number of matching operations that still succeed before the first one fails.
    pub after: u64,
    /// The number of matching operations that fail once the first `after` have succeeded.
    pub times: u64,
    pub kind: ErrorKind,
}

impl Fault {
    /// Fails the `n`-th operation from now on, counted from zero, with an I/O error.
    pub fn nth(on: Operation, n: u64) -> Self {
        Fault { on, under: String::new(), after: n, times: 1, kind: ErrorKind::Io }
    }

    pub fn always(on: Operation) -> Self {
        Fault { times: u64::MAX, ..Fault::nth(on, 0) }
    }

    pub fn under(self, path: impl Into<String>) -> Self {
        Fault { under: path.into(), ..self }
    }

    pub fn kind(self, kind: ErrorKind) -> Self {
        Fault { kind, ..self }
    }
}

#[derive(Default)]
pub(super) struct Faults {
    faults: Vec<Fault>,
}

impl Faults {
    pub(super) fn inject(&mut self, fault: Fault) {
        self.faults.push(fault);
    }

    pub(super) fn clear(&mut self) {
        self.faults.clear();
    }

    /// The error that this operation fails with, if any. Each fault counts operations separately.
    pub(super) fn trigger(&mut self, on: Operation, path: &str) -> Option<ErrorKind> {
        let mut error = None;
        for fault in &mut self.faults {
            if fault.on != on || !path.starts_with(&fault.under) {
                continue;
            }
            if fault.after > 0 {
                fault.after -= 1;
            } else if fault.times > 0 {
                fault.times -= 1;
                error = error.or(Some(fault.kind));
            }
        }
        self.faults.retain(|fault| fault.times > 0);
        error
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_nth_operation_under_a_path_is_refused_once() {
        let mut faults = Faults::default();
        faults.inject(Fault::nth(Operation::Sync, 1).under("log/"));
        assert_eq!(faults.trigger(Operation::Sync, "log/a"), None);
        assert_eq!(faults.trigger(Operation::Sync, "other"), None);
        assert_eq!(faults.trigger(Operation::Append, "log/a"), None);
        assert_eq!(faults.trigger(Operation::Sync, "log/b"), Some(ErrorKind::Io));
        assert_eq!(faults.trigger(Operation::Sync, "log/b"), None);
    }
}
