//! The rule files that the configuration of `tributary dev` names.

use std::path::Path;
use std::sync::Arc;

use anyhow::Result;
use axum::http::StatusCode;
use tokio::signal::unix::Signal;
use tracing::{error, info};
use tributary_access::Permission;
use tributary_ctl::read_matching;
use tributary_http::{Methods, Routes};
use tributary_model::Tenant;
use tributary_rules::Rules;

/// The files that `rules.files` names.
#[derive(Clone)]
pub(crate) struct ConfiguredFiles {
    pub(crate) rules: Arc<Rules>,
    pub(crate) patterns: Vec<String>,
}

impl ConfiguredFiles {
    /// Reads the rule files, and replaces the configured rules with them. After an error, the
    /// earlier rules stay.
    pub(crate) async fn load(&self) -> Result<()> {
        let files = read_matching(Path::new(""), &self.patterns)?;
        let count = files.len();
        self.rules.configure(vec![(Tenant::default(), files)]).await?;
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
