//! The settings that all cores share.

use tributary_metadata::{MetadataCommand, Settings};
use tributary_raft::Cluster;

use crate::error::ControlError;

pub struct ClusterSettings {
    pub(crate) cluster: Cluster,
}

impl ClusterSettings {
    /// The settings as this core knows them.
    pub fn get(&self) -> Settings {
        self.cluster.membership().settings
    }

    /// Replaces the settings, if they are still `from`. A shorter retention for any tenant needs
    /// `force`.
    pub async fn change(
        &self,
        from: Settings,
        to: Settings,
        force: bool,
    ) -> Result<(), ControlError> {
        let metadata = self.cluster.latest_metadata().await?;
        let of_tenants = metadata.tenant_registry.tenants.values().map(|spec| spec.retention);
        let is_shorter =
            |own| to.retention.effective(own).is_shorter_than(from.retention.effective(own));
        if !force && of_tenants.chain([Default::default()]).any(is_shorter) {
            return Err(ControlError::ShorterRetention);
        }
        Ok(self.cluster.change(MetadataCommand::ChangeSettings { from, to }).await?)
    }
}
