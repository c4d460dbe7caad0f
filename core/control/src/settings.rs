//! The settings that all cores share.

use tributary_metadata::{AuditEvent, MetadataCommand, Settings};
use tributary_model::rfc3339;
use tributary_raft::Cluster;
use tributary_time::Timestamp;

use crate::error::ControlError;

pub struct ClusterSettings {
    pub(crate) cluster: Cluster,
}

impl ClusterSettings {
    /// The settings as this core knows them.
    pub fn get(&self) -> Settings {
        self.cluster.membership().settings
    }

    /// Confirms that the cluster time is right, so that data expires by it. Returns that time.
    pub async fn confirm_clock(&self) -> Result<Timestamp, ControlError> {
        let event = AuditEvent::new("clock.confirm", rfc3339::format(self.cluster.now()));
        let confirmed = self.cluster.audited(event, self.cluster.confirm_time()).await?;
        confirmed.map_err(ControlError::unavailable)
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
        let tenant_policies = metadata.tenant_registry.tenants.values().map(|spec| spec.retention);
        let is_shorter =
            |own| to.retention.effective(own).is_shorter_than(from.retention.effective(own));
        if !force && tenant_policies.chain([Default::default()]).any(is_shorter) {
            return Err(ControlError::ShorterRetention);
        }
        Ok(self.cluster.change(MetadataCommand::ChangeSettings { from, to }).await?)
    }
}
