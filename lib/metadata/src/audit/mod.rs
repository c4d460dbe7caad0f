//! The audit log: who has changed what, when and from where (decision 0094).
//!
//! It is part of the cluster metadata, and so of the backup. It has a section for the operators, one
//! for the nodes, and one for each tenant. A new record evicts only old ones of its own section.

mod event;

use std::collections::BTreeMap;
use std::sync::Arc;

use tributary_access::TenantRegistry;
use tributary_model::Tenant;

pub use self::event::AuditEvent;

const OPERATORS_BYTES: usize = 1 << 20;
const NODES_BYTES: usize = 512 << 10;
/// The tenants divide this equally, within the two bounds below.
const ALL_TENANTS_BYTES: usize = 2 << 20;
const MIN_TENANT_BYTES: usize = 4 << 10;
const MAX_TENANT_BYTES: usize = 128 << 10;
/// The size of a record apart from its texts.
const RECORD_BYTES: usize = 32;
const MAX_TEXT_BYTES: usize = 1000;
/// The section of the tenants that were deleted, or that only a proxy knows.
const OTHER_TENANTS: &str = "(other tenants)";

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AuditLog {
    pub(crate) sections: BTreeMap<String, Arc<AuditSection>>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct AuditSection {
    /// The oldest one comes first.
    pub(crate) records: Vec<Arc<AuditRecord>>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AuditRecord {
    /// A random id, by which an outcome finds its intent, and a repeated command its record.
    pub id: u64,
    pub time_ms: i64,
    pub actor: Actor,
    pub event: AuditEvent,
    /// It is `None` while only the intent is known, and empty if the action has succeeded.
    pub error: Option<String>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Actor {
    /// Such as `key:operator`, `user:name@example.com` or `core/a`.
    pub name: String,
    /// The IP address of the client. It is empty if a core acts by itself.
    pub address: String,
    /// The name of a tenant, [`Actor::OPERATORS`] or [`Actor::NODES`].
    pub section: String,
}

impl Actor {
    pub const OPERATORS: &str = "(operators)";
    pub const NODES: &str = "(nodes)";
}

impl AuditRecord {
    pub fn outcome(&self) -> &'static str {
        match self.error.as_deref() {
            None => "started",
            Some("") => "succeeded",
            Some(_) => "failed",
        }
    }

    fn bytes(&self) -> usize {
        let AuditRecord { actor, event, error, .. } = self;
        let texts = [&actor.name, &actor.address, &event.action, &event.tenant, &event.details];
        RECORD_BYTES + texts.into_iter().chain(error).map(String::len).sum::<usize>()
    }
}

impl AuditLog {
    /// The records of all sections. The newest one comes first.
    pub fn records(&self) -> Vec<&AuditRecord> {
        let all = self.sections.values().flat_map(|section| section.records.iter().rev());
        let mut all = Vec::from_iter(all.map(|record| &**record));
        all.sort_by_key(|record| std::cmp::Reverse(record.time_ms));
        all
    }

    /// Adds a record, or the outcome to its intent. An outcome is final.
    pub(crate) fn put(&mut self, mut record: AuditRecord, registry: &TenantRegistry) {
        record.error = record.error.map(shortened);
        let is_unknown = |name: &str| Tenant::new(name).is_ok_and(|of| !registry.has_tenant(&of));
        let deleted = Vec::from_iter(self.sections.extract_if(.., |name, _| is_unknown(name)));
        let records = deleted.iter().flat_map(|(_, section)| section.records.iter().cloned());
        for record in records.chain([Arc::new(record)]) {
            let name = record.actor.section.as_str();
            let name = if is_unknown(name) { OTHER_TENANTS } else { name };
            let max_bytes = match name {
                Actor::OPERATORS => OPERATORS_BYTES,
                Actor::NODES | OTHER_TENANTS => NODES_BYTES,
                _ => (ALL_TENANTS_BYTES / registry.tenants.len().max(1))
                    .clamp(MIN_TENANT_BYTES, MAX_TENANT_BYTES),
            };
            Arc::make_mut(self.sections.entry(name.into()).or_default()).put(record, max_bytes);
        }
    }
}

impl AuditSection {
    fn put(&mut self, record: Arc<AuditRecord>, max_bytes: usize) {
        match self.records.iter_mut().rfind(|known| known.id == record.id) {
            Some(intent) if intent.error.is_none() => *intent = record,
            Some(_) => {}
            None => self.records.push(record),
        }
        let mut bytes = 0;
        let last_evicted = self.records.iter().rposition(|record| {
            bytes += record.bytes();
            bytes > max_bytes
        });
        self.records.drain(..last_evicted.map_or(0, |last| last + 1));
    }
}

fn shortened(mut text: String) -> String {
    if text.len() > MAX_TEXT_BYTES {
        text.truncate(text.floor_char_boundary(MAX_TEXT_BYTES));
        text.push('…');
        text.shrink_to_fit();
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    fn record(id: u64, section: &str, error: Option<&str>) -> AuditRecord {
        let actor = Actor { name: "key:a".into(), address: "::1".into(), section: section.into() };
        let event = AuditEvent::new("series.delete", "é".repeat(5000));
        AuditRecord { id, time_ms: id as i64, actor, event, error: error.map(Into::into) }
    }

    #[test]
    fn a_tenant_evicts_only_its_own_records() {
        let tenants = ["a", "b"].map(|name| (Tenant::new(name).unwrap(), Default::default()));
        let registry = &TenantRegistry { tenants: tenants.into(), ..TenantRegistry::first() };
        let mut log = AuditLog::default();
        for (id, section) in (0..).zip([Actor::OPERATORS, "a"].into_iter().chain(["b"; 3000])) {
            log.put(record(id, section, Some("")), registry);
        }
        let ids = Vec::from_iter(log.records().iter().map(|record| record.id));
        assert!(ids.starts_with(&[3001]) && ids.ends_with(&[1, 0]) && ids.len() < 130);

        log.put(record(4000, Actor::OPERATORS, Some("")), &TenantRegistry::first());
        assert_eq!((log.records().len(), log.sections.len()), (ids.len() + 1, 2));
    }

    #[test]
    fn an_outcome_completes_its_intent_once() {
        let mut log = AuditLog::default();
        for error in [None, Some(""), None, Some("it exists already")] {
            log.put(record(1, Actor::OPERATORS, error), &TenantRegistry::first());
        }
        assert_eq!(log.records(), [&record(1, Actor::OPERATORS, Some(""))]);
    }
}
