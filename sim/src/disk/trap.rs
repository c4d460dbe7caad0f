//! Stops a node just before or just after a chosen write of its disk, or makes that write fail.
//!
//! The moments between a write and its sync are few milliseconds in many seconds: a crash at a
//! random time hardly meets them, one at a random step does. The chosen step never returns, and the
//! task that set the trap is notified and crashes the node.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;
use tokio::sync::oneshot;
use tributary_disk::{DiskError, ErrorKind, Result};

use crate::random::one_in;

#[derive(Clone, Default)]
pub(crate) struct Trap(Arc<Mutex<Inner>>);

/// Selects the step of the disk at which a trap triggers. Each write has a step before it and one
/// after it.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Step {
    /// Triggers at the step number `steps`, counting only paths that begin with `under`.
    After { steps: u64, under: &'static str },
    /// A step whose kind has occurred `n` times is chosen in one of `n * odds` cases. So all kinds
    /// are met about equally often, also those that only a start, a copy or a restore has.
    Rare { odds: u32 },
}

#[derive(Default)]
struct Inner {
    crash: Aim,
    error: Aim,
    /// How often each kind of step has occurred. A kind has a name, and a path without numbers.
    counts: BTreeMap<(&'static str, bool, String), u32>,
}

/// The chosen step, and the task that waits for its description.
#[derive(Default)]
struct Aim(Option<(Step, oneshot::Sender<String>)>);

impl Trap {
    /// Sets the trap, and waits until it has stopped the node at `step`. Returns a description of
    /// that step.
    pub(crate) async fn set(&self, step: Step) -> String {
        let (sender, sprung) = oneshot::channel();
        self.0.lock().crash = Aim(Some((step, sender)));
        sprung.await.unwrap_or_default()
    }

    pub(crate) fn unset(&self) {
        self.0.lock().crash = Aim::default();
    }

    /// Makes the disk operation at `step` return an error, waits for that, and returns a
    /// description of the step. If the step is the one after an operation, the operation has taken
    /// effect all the same.
    pub(crate) async fn fail(&self, step: Step) -> String {
        let (sender, sprung) = oneshot::channel();
        self.0.lock().error = Aim(Some((step, sender)));
        sprung.await.unwrap_or_default()
    }

    /// Runs an operation on a path, with a step before it and one after it.
    pub(super) async fn around<T>(
        &self,
        name: &'static str,
        path: &str,
        operation: impl Future<Output = Result<T>>,
    ) -> Result<T> {
        self.step(name, false, path).await?;
        let result = operation.await;
        self.step(name, true, path).await?;
        result
    }

    async fn step(&self, name: &'static str, is_done: bool, path: &str) -> Result<()> {
        let when = if is_done { "after" } else { "before" };
        let place = || format!("{when} {name} of {path}");
        let count = self.0.lock().count(name, is_done, path);
        if self.0.lock().crash.springs(path, count, place) {
            std::future::pending::<()>().await;
        }
        if self.0.lock().error.springs(path, count, place) {
            return Err(DiskError::new(ErrorKind::Io, path, "write", "an injected error"));
        }
        Ok(())
    }
}

impl Inner {
    /// Counts a step, and returns how often its kind has occurred.
    fn count(&mut self, name: &'static str, is_done: bool, path: &str) -> u32 {
        let shape = path.replace(|letter: char| letter.is_ascii_hexdigit(), "");
        let count = self.counts.entry((name, is_done, shape)).or_default();
        *count += 1;
        *count
    }
}

impl Aim {
    fn springs(&mut self, path: &str, count: u32, place: impl Fn() -> String) -> bool {
        let sprung = self.0.take_if(|(step, _)| match step {
            Step::After { steps, under } => {
                if path.starts_with(*under) {
                    *steps = steps.saturating_sub(1);
                }
                *steps == 0
            }
            Step::Rare { odds } => one_in(count * *odds),
        });
        sprung.is_some_and(|(_, sender)| sender.send(place()).is_ok())
    }
}
