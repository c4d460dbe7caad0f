//! The progress of an import, in a file that outlives the process.

use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, bail};
use serde::{Deserialize, Serialize};

#[derive(Default, Serialize, Deserialize)]
pub(super) struct Progress {
    #[serde(skip)]
    file: PathBuf,
    /// The arguments that say what is imported.
    command: String,
    /// The start of the range, which includes both ends. A duration in the arguments is relative to
    /// the time when the import was first started.
    pub(super) from_ms: i64,
    pub(super) to_ms: i64,
    /// The metric that is being imported. It is done up to `done_ms`, and the metrics before it in
    /// alphabetical order are done.
    pub(super) metric: String,
    pub(super) done_ms: i64,
    pub(super) samples: u64,
    pub(super) rejected: u64,
}

impl Progress {
    pub(super) fn new(file: &Path, command: String, from_ms: i64, to_ms: i64) -> Self {
        Progress { file: file.into(), command, from_ms, to_ms, ..Progress::default() }
    }

    pub(super) fn load(file: &Path, command: &str) -> Result<Option<Self>> {
        let text = match std::fs::read(file) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
            read => read.with_context(|| format!("cannot read {}", file.display()))?,
        };
        match serde_json::from_slice::<Progress>(&text) {
            Ok(saved) if saved.command == command => {
                Ok(Some(Progress { file: file.into(), ..saved }))
            }
            _ => bail!(
                "{} is not the progress of an import with these arguments: delete it, or name another --progress-file",
                file.display()
            ),
        }
    }

    pub(super) fn begin(&mut self, metric: &str) {
        if self.metric != metric {
            self.metric = metric.into();
            self.done_ms = self.from_ms - 1;
        }
    }

    pub(super) fn finish_slice(
        &mut self,
        until_ms: i64,
        samples: u64,
        rejected: u64,
    ) -> Result<()> {
        self.done_ms = until_ms;
        self.samples += samples;
        self.rejected += rejected;
        let new = self.file.with_added_extension("new");
        let written = std::fs::write(&new, serde_json::to_vec(self)?)
            .and_then(|()| std::fs::rename(&new, &self.file));
        written.with_context(|| {
            format!("cannot write {}: name another --progress-file", self.file.display())
        })
    }

    pub(super) fn share_of_metric(&self) -> f64 {
        (self.done_ms - self.from_ms + 1) as f64 / (self.to_ms - self.from_ms + 1) as f64
    }

    pub(super) fn delete(self) -> Result<()> {
        if self.file.exists() {
            std::fs::remove_file(&self.file)
                .with_context(|| format!("cannot delete {}", self.file.display()))?;
        }
        Ok(())
    }
}
