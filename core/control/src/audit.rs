//! Lists the records of the audit log.

use tributary_admin_proto::{AuditEntry, AuditList, ListAuditRequest};
use tributary_metadata::AuditRecord;
use tributary_time::Timestamp;

use crate::control::Control;

impl Control {
    /// Lists the newest audit records that match a request, from this core's replica of the cluster
    /// metadata.
    pub fn list_audit(&self, request: &ListAuditRequest) -> AuditList {
        let ListAuditRequest { tenant, search, since_ms, limit } = request;
        let since = Timestamp::from_ms(*since_ms);
        let is_wanted = |AuditRecord { time, actor, event, .. }: &&AuditRecord| {
            let texts = [&actor.name, &actor.address, &event.action, &event.details];
            *time >= since
                && (tenant.is_empty() || event.tenant.split(", ").any(|name| name == tenant))
                && texts.iter().any(|text| text.contains(search))
        };
        let metadata = self.cluster.metadata();
        let found = metadata.audit.records().into_iter().filter(is_wanted);
        let limit = if *limit == 0 { usize::MAX } else { *limit as usize };
        AuditList { records: found.take(limit).map(entry).collect() }
    }
}

fn entry(record: &AuditRecord) -> AuditEntry {
    let AuditRecord { time, actor, event, error, .. } = record.clone();
    AuditEntry {
        time_ms: time.as_ms(),
        actor: actor.name,
        address: actor.address,
        action: event.action,
        tenant: event.tenant,
        details: event.details,
        outcome: record.outcome().into(),
        error: error.unwrap_or_default(),
    }
}
