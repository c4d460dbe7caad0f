//! Finds the data of a conformance test, which is not part of the repository: see CONTRIBUTING.md.

use std::io::Write;
use std::path::{Path, PathBuf};

/// Returns the folder that `variable` names, which has to exist, or else
/// `../shared/conformance/{name}`. Without either, the test is reported as skipped.
pub(crate) fn folder(variable: &str, name: &str) -> Option<PathBuf> {
    if let Some(named) = std::env::var_os(variable).filter(|named| !named.is_empty()) {
        assert!(Path::new(&named).is_dir(), "{variable} is {named:?}, which is not a folder");
        return Some(named.into());
    }
    let default =
        Path::new(env!("CARGO_MANIFEST_DIR")).join("../../../shared/conformance").join(name);
    if !default.is_dir() {
        report(&format!("{name}: SKIPPED, since {variable} is not set: see CONTRIBUTING.md"));
        return None;
    }
    Some(default)
}

/// Prints a line even if the test passes. The test runner captures only the print macros.
pub(crate) fn report(line: &str) {
    writeln!(std::io::stderr(), "{line}").expect("standard error is open");
}
