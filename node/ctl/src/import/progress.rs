//! The progress of an import, in a file that outlives the process.

use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, bail};
use serde::{Deserialize, Serialize};
use tributary_time::{Millis, Timestamp};

#[derive(Default, Serialize, Deserialize)]
pub(super) struct Progress {
    #[serde(skip)]
    file: PathBuf,
    /// The command-line arguments that select what is imported. Only an import with the same ones
    /// resumes from this progress.
    command: String,
    /// The start of the range, which includes both ends. A duration in the arguments is relative to
    /// the time when the import was first started.
    #[serde(rename = "from_ms")]
    pub(super) from: Timestamp,
    #[serde(rename = "to_ms")]
    pub(super) to: Timestamp,
    /// The metric that is being imported. It is done up to `done_to`, and the metrics before it in
    /// alphabetical order are done.
    pub(super) metric: String,
    #[serde(rename = "done_ms")]
    pub(super) done_to: Timestamp,
    pub(super) samples: u64,
    pub(super) rejected: u64,
}

impl Progress {
    pub(super) fn new(file: &Path, command: String, from: Timestamp, to: Timestamp) -> Self {
        Progress { file: file.into(), command, from, to, ..Progress::default() }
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
            self.done_to = self.from - Millis::ONE;
        }
    }

    pub(super) fn finish_slice(
        &mut self,
        until: Timestamp,
        samples: u64,
        rejected: u64,
    ) -> Result<()> {
        self.done_to = until;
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
        let length_to = |end: Timestamp| (end - self.from + Millis::ONE).as_ms() as f64;
        length_to(self.done_to) / length_to(self.to)
    }

    pub(super) fn delete(self) -> Result<()> {
        if self.file.exists() {
            std::fs::remove_file(&self.file)
                .with_context(|| format!("cannot delete {}", self.file.display()))?;
        }
        Ok(())
    }
}
