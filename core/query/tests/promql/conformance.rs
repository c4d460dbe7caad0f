//! Compares PromQL with Prometheus. The data is not part of the repository: see CONTRIBUTING.md.
//!
//! A test without its data is reported as ignored. Rust's own test harness can decide that only at
//! compile time, so these tests are a binary of their own.

mod golden;
mod promqltest;
mod stored;
mod support;

use std::path::{Path, PathBuf};
use std::process::ExitCode;

use libtest_mimic::{Arguments, Trial};

/// Where the data of a test is found.
#[derive(Clone, Copy)]
struct Data {
    /// The environment variable that names the folder.
    variable: &'static str,
    /// The folder's default name.
    folder: &'static str,
}

const SCRIPTS: Data = Data { variable: "PROMQLTEST_DIR", folder: "promqltest" };
const GOLDEN: Data = Data { variable: "PROMQL_GOLDEN_DIR", folder: "promql-golden" };

fn main() -> ExitCode {
    let arguments = Arguments::from_args();
    let is_verbose = arguments.nocapture;
    let tests = vec![
        test("golden::answers_are_those_of_prometheus", GOLDEN, golden::in_memory),
        test("golden::answers_of_the_store_are_those_of_prometheus", GOLDEN, golden::in_the_store),
        test("promqltest::results_are_those_that_prometheus_states", SCRIPTS, move |folder| {
            promqltest::run_all(folder, is_verbose);
        }),
    ];
    libtest_mimic::run(&arguments, tests).exit_code()
}

/// A test of the data in the folder that the variable names, which has to exist, or else in
/// `../shared/conformance`. Without either, the test is ignored.
fn test(name: &str, data: Data, run: impl FnOnce(&Path) + Send + 'static) -> Trial {
    let Data { variable, folder } = data;
    let named = std::env::var_os(variable).filter(|named| !named.is_empty()).map(PathBuf::from);
    let default =
        Path::new(env!("CARGO_MANIFEST_DIR")).join("../../../shared/conformance").join(folder);
    let is_ignored = named.is_none() && !default.is_dir();
    // cargo-nextest prints no reasons, so the reason is a part of the name.
    let name = if is_ignored {
        format!("{name} (no conformance data: set {variable}, see CONTRIBUTING.md)")
    } else {
        name.to_owned()
    };
    let folder = named.unwrap_or(default);
    let trial = Trial::test(name, move || {
        assert!(folder.is_dir(), "{folder:?} is not a folder; name the data in {variable}");
        run(&folder);
        Ok(())
    });
    trial.with_ignored_flag(is_ignored)
}
