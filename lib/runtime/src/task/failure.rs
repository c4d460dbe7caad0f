//! The failure of a task, and the process's record of such failures.

use std::any::Any;
use std::panic::resume_unwind;
use std::sync::LazyLock;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use thiserror::Error;
use tracing::error;

use crate::Metric;

/// How long a failure counts as recent. It is longer than any backoff before a restart, so a task
/// that keeps failing always has a recent failure.
const RECENT: Duration = Duration::from_secs(300);

/// The failures of the whole process. Like the panic hook, this is global, since it reports bugs
/// and no task's behaviour depends on it.
static FAILURES: LazyLock<TaskMetrics> = LazyLock::new(TaskMetrics::default);

crate::metrics! {
    #[derive(Default)]
    pub(crate) struct TaskMetrics {
        /// Internal tasks that panicked or ended unexpectedly. The log names the task.
        Counter "tributary_task_failures_total" => failures;
    } and {
        latest: Mutex<Option<(Instant, TaskFailure)>>,
    }
}

/// Why a task no longer runs. Each failure is logged and counted once, when it is created.
#[derive(Clone, Debug, Error, PartialEq, Eq)]
pub enum TaskFailure {
    #[error("{task} ended unexpectedly; see the log")]
    #[non_exhaustive]
    Ended { task: &'static str },
    #[error("{task} panicked: {message}")]
    #[non_exhaustive]
    Panicked { task: &'static str, message: String },
}

impl TaskFailure {
    /// Records a panic that `catch_unwind` has caught in `task`. If the task has only escalated the
    /// failure of another one, that failure is returned, and is not recorded again.
    pub fn from_panic(task: &'static str, payload: &(dyn Any + Send)) -> Self {
        if let Some(escalated) = payload.downcast_ref::<TaskFailure>() {
            return escalated.clone();
        }
        let formatted = payload.downcast_ref::<String>().map(String::as_str);
        let literal = payload.downcast_ref::<&str>().copied();
        let message = formatted.or(literal).unwrap_or("no message").to_owned();
        TaskFailure::Panicked { task, message }.record()
    }

    /// Records that `task` has ended before it was stopped.
    pub(super) fn from_early_end(task: &'static str) -> Self {
        TaskFailure::Ended { task }.record()
    }

    /// The name of the task that has failed.
    pub fn task(&self) -> &'static str {
        let (TaskFailure::Ended { task } | TaskFailure::Panicked { task, .. }) = self;
        task
    }

    /// Fails the current task with this failure, which its owner then receives. The task unwinds
    /// as in a panic, so it drops and thereby cancels all tasks that it owns.
    pub fn escalate(self) -> ! {
        // The simulator reports only panics with a text.
        if cfg!(madsim) {
            panic!("{self}");
        }
        resume_unwind(Box::new(self))
    }

    /// The latest failure in this process, if it was within the last five minutes.
    pub fn recent() -> Option<TaskFailure> {
        let (time, failure) = FAILURES.latest.lock().clone()?;
        (time.elapsed() < RECENT).then_some(failure)
    }

    /// The metrics about the failures in this process.
    pub fn metrics() -> Vec<Metric> {
        FAILURES.read(&[])
    }

    fn record(self) -> Self {
        match self {
            TaskFailure::Ended { .. } => error!("{self}"),
            TaskFailure::Panicked { .. } => error!("{self}; please report this bug"),
        }
        *FAILURES.latest.lock() = Some((Instant::now(), self.clone()));
        FAILURES.failures.add(1);
        self
    }
}
