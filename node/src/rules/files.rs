//! Reads rule files from disk, for `tributary ctl` and for the configuration of `tributary dev`.

use std::path::Path;
use std::sync::Arc;

use anyhow::{Context, Result, ensure};
use axum::http::StatusCode;
use tokio::signal::unix::Signal;
use tracing::{error, info};
use tributary_access::Permission;
use tributary_http::{Methods, Routes};
use tributary_model::Tenant;
use tributary_rules::{FileChange, Rules};

/// The name of a file is its path as it was given.
pub(crate) fn read_file(path: &Path) -> Result<FileChange> {
    let text =
        std::fs::read_to_string(path).with_context(|| format!("cannot read {}", path.display()))?;
    Ok(FileChange { name: path.strip_prefix("./").unwrap_or(path).display().to_string(), text })
}

/// Reads the files that match patterns. A pattern without a wildcard has to match.
pub(crate) fn read_matching(folder: &Path, patterns: &[String]) -> Result<Vec<FileChange>> {
    let mut files = Vec::new();
    for pattern in patterns {
        let (full, before) = (
            Path::new(&glob::Pattern::escape(&folder.to_string_lossy())).join(pattern),
            files.len(),
        );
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

/// The files that `rules.files` names.
#[derive(Clone)]
pub(crate) struct ConfiguredFiles {
    pub(crate) rules: Arc<Rules>,
    pub(crate) patterns: Vec<String>,
}

impl ConfiguredFiles {
    /// After an error, the earlier rules stay.
    pub(crate) async fn load(&self) -> Result<()> {
        let files = read_matching(Path::new(""), &self.patterns)?;
        let count = files.len();
        self.rules.configure(&Tenant::default(), files).await?;
        if !self.patterns.is_empty() {
            info!(files = count, "the rule files are loaded");
        }
        Ok(())
    }

    pub(crate) async fn reload_on(self, mut hangup: Signal) {
        while hangup.recv().await.is_some() {
            let _ = self.reload().await;
        }
    }

    pub(crate) fn routes(self) -> Routes {
        let reload = async move || {
            self.reload().await.map_err(|error| (StatusCode::INTERNAL_SERVER_ERROR, error + "\n"))
        };
        let summary =
            "Reads the files of `rules.files` again. Only `tributary dev` has this route.";
        Routes::default().route(Methods::Post, "/-/reload", Permission::Operate, reload, summary)
    }

    async fn reload(&self) -> Result<(), String> {
        let error = |error| format!("the rules stay as they were: {error:#}");
        self.load().await.map_err(error).inspect_err(|error| error!("{error}"))
    }
}
