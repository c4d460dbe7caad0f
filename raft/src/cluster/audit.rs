//! Commits the records of the audit log (decision 0094).
//!
//! The port that has authenticated a request runs its handler in an [`AuditScope`]. All changes
//! that the handler makes are recorded under that actor, and all others under the name of the core.

use std::fmt::Display;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;

use tracing::{info, warn};
use tributary_metadata::{Actor, AuditEvent, AuditOwner, AuditRecord, MetadataCommand};

use super::handle::Cluster;
use crate::replication::raft_groups::ChangeError;

tokio::task_local! {
    static SCOPE: Arc<AuditScope>;
}

/// The audit context of one API request: who has made it, and whether it has an audit record yet.
pub struct AuditScope {
    pub actor: Actor,
    has_record: AtomicBool,
}

impl AuditScope {
    pub fn new(actor: Actor) -> Arc<Self> {
        Arc::new(AuditScope { actor, has_record: AtomicBool::new(false) })
    }

    pub fn run<F: Future>(self: &Arc<Self>, work: F) -> impl Future<Output = F::Output> + use<F> {
        SCOPE.scope(self.clone(), work)
    }

    /// The address of the client whose request this task handles.
    pub fn current_address() -> Option<String> {
        SCOPE.try_with(|scope| scope.actor.address.clone()).ok()
    }

    pub fn has_record(&self) -> bool {
        self.has_record.load(Relaxed)
    }
}

impl Cluster {
    /// Changes the cluster metadata, and waits until this core has the change. If the audit log has
    /// such changes, one Raft entry has both the change and its record.
    pub async fn change(&self, command: MetadataCommand) -> Result<(), ChangeError> {
        match self.metadata().audit_event(&command) {
            Some(event) => Box::pin(self.change_with_record(command, event)).await,
            None => self.groups.change_state(&command).await,
        }
    }

    /// Changes the cluster metadata without an audit record, for a change that the cluster derives
    /// from its data all the time.
    pub async fn change_without_record(&self, command: MetadataCommand) -> Result<(), ChangeError> {
        self.groups.change_state(&command).await
    }

    /// Records the intent of an action outside the cluster metadata, runs it, and records its
    /// outcome. It does not run if the intent cannot be committed.
    pub async fn audited<T, E: Display>(
        &self,
        event: AuditEvent,
        action: impl Future<Output = Result<T, E>>,
    ) -> Result<Result<T, E>, ChangeError> {
        let intent = self.audit_record(event);
        log_record(&intent);
        Box::pin(self.change(MetadataCommand::RecordAudit(intent.clone()))).await?;
        let outcome = action.await;
        let error = Some(outcome.as_ref().err().map(ToString::to_string).unwrap_or_default());
        Box::pin(self.record_outcome(AuditRecord { error, ..intent })).await;
        Ok(outcome)
    }

    pub async fn record_outcome(&self, record: AuditRecord) {
        log_record(&record);
        if let Err(error) = self.change(MetadataCommand::RecordAudit(record)).await {
            warn!(%error, "the outcome of an action may be missing in the audit log");
        }
    }

    /// A new record without an outcome, for the actor of the current request.
    pub fn audit_record(&self, event: AuditEvent) -> AuditRecord {
        let request_actor = SCOPE.try_with(|scope| {
            scope.has_record.store(true, Relaxed);
            scope.actor.clone()
        });
        let actor = request_actor.unwrap_or_else(|_| {
            let name = self.membership().cores.get(&self.id()).map(|core| core.name.clone());
            let name = format!("core/{}", name.unwrap_or_default());
            Actor { name, address: String::new(), section: AuditOwner::Nodes }
        });
        AuditRecord { id: rand::random(), time: self.now(), actor, event, error: None }
    }

    async fn change_with_record(
        &self,
        command: MetadataCommand,
        event: AuditEvent,
    ) -> Result<(), ChangeError> {
        let mut logged = LogOnDrop(self.audit_record(event));
        let record = Box::new(logged.0.clone());
        let command = MetadataCommand::Audited { record, command: Box::new(command) };
        let outcome = self.groups.change_state(&command).await;
        logged.0.error = match &outcome {
            Ok(()) => Some(String::new()),
            Err(ChangeError::Refused(reason)) => Some(reason.to_string()),
            Err(ChangeError::Unavailable(_)) => None,
        };
        outcome
    }
}

/// Writes an audit record to the process's log when it is dropped. A client that disconnects
/// cancels its request, but not a change that was proposed already.
struct LogOnDrop(AuditRecord);

impl Drop for LogOnDrop {
    fn drop(&mut self) {
        log_record(&self.0);
    }
}

/// Writes a record to the log of the process.
pub fn log_record(record: &AuditRecord) {
    let AuditRecord { actor, event: AuditEvent { action, tenant, details }, .. } = record;
    let outcome = record.outcome();
    let reason = record.error.as_deref().filter(|error| !error.is_empty());
    info!(
        actor = actor.name,
        address = actor.address,
        action,
        tenant,
        details,
        outcome,
        reason,
        "audit"
    );
}
