//! Reads rule files from disk, for `tributary ctl` and for the field `rules.files`.

use std::path::Path;

use anyhow::{Context, Result, ensure};
use tributary_rules::FileChange;

/// Reads a rule file. Its name is its path as it was given, without a leading `./`.
pub(crate) fn read_file(path: &Path) -> Result<FileChange> {
    let text =
        std::fs::read_to_string(path).with_context(|| format!("cannot read {}", path.display()))?;
    Ok(FileChange { name: path.strip_prefix("./").unwrap_or(path).display().to_string(), text })
}

/// Reads the files that match patterns. A pattern without a wildcard has to match.
pub fn read_matching(folder: &Path, patterns: &[String]) -> Result<Vec<FileChange>> {
    let mut files = Vec::new();
    for pattern in patterns {
        let full = Path::new(&glob::Pattern::escape(&folder.to_string_lossy())).join(pattern);
        let before = files.len();
        for path in glob::glob(&full.to_string_lossy())
            .with_context(|| format!("{pattern:?} is no pattern"))?
        {
            files.push(read_file(&path?)?);
        }
        ensure!(
            files.len() > before || pattern.contains(['*', '?', '[']),
            "there is no file {}",
            folder.join(pattern).display()
        );
    }
    Ok(files)
}
