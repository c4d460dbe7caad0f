//! Reads and changes a tenant's objectives, and the latency thresholds that are derived for them.

use tributary_metadata::MetadataCommand;
use tributary_model::Tenant;

use super::document::{Kind, pack, unpack};
use super::encoding::proto::StoredFile;
use super::teams::Author;
use super::{Rules, RulesError, SLO_FILE, THRESHOLDS_FILE};
use crate::slo::{Objectives, Thresholds};

impl Rules {
    pub async fn apply_objectives(
        &self,
        tenant: &Tenant,
        author: Author,
        text: String,
    ) -> Result<(), RulesError> {
        let file = StoredFile { text, is_configured: false };
        self.change(tenant, author, &[(SLO_FILE.into(), Some(file))]).await
    }

    /// The text of a tenant's objectives as it was applied. It is empty while the defaults are in
    /// effect.
    pub fn objectives_text(&self, tenant: &Tenant) -> Result<String, RulesError> {
        let files = self.cluster.metadata().rule_files.clone();
        let Some(file) = files.get(&Kind::File.key(tenant, SLO_FILE)) else {
            return Ok(String::new());
        };
        unpack::<StoredFile>(file).map(|file| file.text).map_err(unreadable_objectives)
    }

    /// The objectives of a tenant, with the default thresholds that the evaluator has derived.
    pub fn objectives(&self, tenant: &Tenant) -> Result<Objectives, RulesError> {
        let given =
            Objectives::parse(&self.objectives_text(tenant)?).map_err(unreadable_objectives)?;
        Ok(given.with_thresholds(self.thresholds(tenant)))
    }

    /// Reads a tenant's derived latency thresholds. If they cannot be read, the result is empty, and
    /// the evaluator derives them again.
    pub(crate) fn thresholds(&self, tenant: &Tenant) -> Thresholds {
        let metadata = self.cluster.metadata();
        let document = metadata.rule_files.get(&Kind::File.key(tenant, THRESHOLDS_FILE));
        document.and_then(|document| unpack(document).ok()).unwrap_or_default()
    }

    pub(crate) async fn save_thresholds(
        &self,
        tenant: &Tenant,
        thresholds: &Thresholds,
    ) -> Result<(), RulesError> {
        let document = (!thresholds.is_empty()).then(|| pack(thresholds));
        let files = [(Kind::File.key(tenant, THRESHOLDS_FILE), document)].into();
        Ok(self
            .cluster
            .change_without_record(MetadataCommand::PutRuleFiles { files, expected: [].into() })
            .await?)
    }
}

fn unreadable_objectives(error: impl std::error::Error) -> RulesError {
    RulesError::Unreadable(format!(
        "the objectives cannot be read ({error}): apply them again with 'tributary ctl slo apply'"
    ))
}
