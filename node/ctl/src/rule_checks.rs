//! `tributary ctl rule check` and `test`, which need no cluster.

use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use tributary_rules::unit_test::{TestFile, TestOutcome};
use tributary_rules::{FileChange, parse_file};

use crate::rule_files::{read_file, read_matching};

/// Reads and checks rule files. Returns each with its number of rules, or prints all mistakes.
pub(crate) fn check(paths: &[PathBuf]) -> Result<Vec<(FileChange, usize)>> {
    let mut valid = Vec::new();
    for path in paths {
        let file = read_file(path)?;
        match parse_file(&file.name, &file.text) {
            Ok(groups) => valid.push((file, groups.iter().map(|group| group.rules.len()).sum())),
            Err(invalid) => eprintln!("{invalid}"),
        }
    }
    ensure!(
        valid.len() == paths.len(),
        "files with errors: {} of {}",
        paths.len() - valid.len(),
        paths.len()
    );
    Ok(valid)
}

pub(crate) async fn test(paths: &[PathBuf]) -> Result<()> {
    let mut total = 0;
    let mut failed = 0;
    for path in paths {
        let outcomes = run_tests(path).await.with_context(|| path.display().to_string())?;
        for TestOutcome { name, failures } in outcomes {
            total += 1;
            failed += usize::from(!failures.is_empty());
            for failure in &failures {
                eprintln!("{}, {name}: {failure}", path.display());
            }
        }
    }
    ensure!(failed == 0, "tests that failed: {failed} of {total}");
    println!("tests that passed: {total} of {total}");
    Ok(())
}

async fn run_tests(path: &Path) -> Result<Vec<TestOutcome>> {
    let tests = TestFile::parse(&read_file(path)?.text)?;
    let mut groups = Vec::new();
    for file in read_matching(path.parent().unwrap_or(path), &tests.rule_files)? {
        groups.extend(parse_file(&file.name, &file.text)?);
    }
    Ok(Box::pin(tests.run(groups)).await)
}
