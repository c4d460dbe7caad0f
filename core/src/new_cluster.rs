//! Makes a cluster of the cores that are left, after the quorum was lost for good (decision 0088).

use tracing::warn;
use tributary_control::ControlError;
use tributary_metadata::AuditEvent;
use tributary_raft::{ReplicationError, log_record};

use crate::error::CoreError;
use crate::running::CoreHandle;

impl CoreHandle {
    /// Forces a new cluster of the surviving cores, and returns its generation. `lost` has the
    /// names of all cores that do not respond. This core then ends with
    /// `MembershipError::NewCluster`, and has to be started again.
    pub async fn force_new_cluster(&self, lost: &[String]) -> Result<u16, CoreError> {
        let unavailable = |error: ReplicationError| ControlError::Unavailable(error.to_string());
        let survivors = self.control.cores.survivors(lost).await.map_err(ControlError::from)?;
        let mut state = self.cluster.surviving_state().await.map_err(unavailable)?;
        self.backups.begin_generation(&mut state).await?;
        // Without a quorum, the record can only be committed with the new cluster itself.
        let event = AuditEvent::new("cluster.force_new", format!("without {}", lost.join(", ")));
        let mut record = self.cluster.audit_record(event);
        log_record(&record);
        record.error = Some(String::new());
        state.metadata.add_to_audit_log(record);
        self.cluster.begin_new_cluster(&state, &survivors).await.map_err(unavailable)?;
        warn!(
            ?lost,
            generation = state.generation,
            "an operator has forced a new cluster of the cores that are left"
        );
        Ok(state.generation)
    }
}
