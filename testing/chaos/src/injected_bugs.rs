//! Injected bugs, which test the chaos tests: each mode must pass without an injected bug, and fail
//! with each of them.

use std::path::Path;

use crate::options::{InjectedBug, Mode, Options};
use crate::report::Report;
use crate::rounds;

pub struct Injected {
    pub name: &'static str,
    pub mode: Mode,
    bug: InjectedBug,
}

/// All injected bugs. Those of the disk come first, and the others need a build of the product with
/// the feature `injected_bugs`.
pub const ALL: [Injected; 7] = [
    Injected { name: "sync-skipped", mode: Mode::Power, bug: InjectedBug::SyncSkipped },
    Injected { name: "directory-not-synced", mode: Mode::Power, bug: InjectedBug::FolderNotSynced },
    in_product("fingerprints-forgotten", Mode::Kill),
    in_product("waiter-acked-early", Mode::Power),
    in_product("failed-sync-retried", Mode::Eio),
    in_product("cancelled-request-dropped", Mode::Kill),
    in_product("trim-before-apply", Mode::Power),
];

const fn in_product(name: &'static str, mode: Mode) -> Injected {
    Injected { name, mode, bug: InjectedBug::InProduct(name) }
}

impl Injected {
    /// Runs the bug's mode with the bug injected.
    pub async fn run(&self, options: &Options, dir: &Path) -> anyhow::Result<Report> {
        let options = Options { mode: self.mode, bug: Some(self.bug.clone()), ..options.clone() };
        rounds::run(&options, dir).await
    }
}
