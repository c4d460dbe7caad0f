//! The audit log: who has changed what, when and from where (decision 0094).
//!
//! It is part of the cluster metadata, and so of the backup. It has a section for the operators,
//! one for the nodes, and one for each tenant. A new record evicts only old ones of its own
//! section.

mod event;
mod owner;

use std::collections::BTreeMap;
use std::sync::Arc;

use tributary_access::TenantRegistry;
use tributary_time::Timestamp;

pub use self::event::AuditEvent;
pub use self::owner::AuditOwner;

const OPERATORS_BYTES: usize = 1 << 20;
const NODES_BYTES: usize = 512 << 10;
/// The bytes of the audit log for all tenants together. They divide it equally, but each gets
/// between `MIN_TENANT_BYTES` and `MAX_TENANT_BYTES`.
const ALL_TENANTS_BYTES: usize = 2 << 20;
const MIN_TENANT_BYTES: usize = 4 << 10;
const MAX_TENANT_BYTES: usize = 128 << 10;
/// The size of a record apart from its texts.
const RECORD_BYTES: usize = 32;
const MAX_TEXT_BYTES: usize = 1000;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AuditLog {
    pub(crate) sections: BTreeMap<AuditOwner, Arc<AuditSection>>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct AuditSection {
    /// The records of the section, oldest first.
    pub(crate) records: Vec<Arc<AuditRecord>>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AuditRecord {
    /// The record's random id. By it, the outcome of an action replaces the record of its intent,
    /// and a repeated command adds no second record.
    pub id: u64,
    pub time: Timestamp,
    pub actor: Actor,
    pub event: AuditEvent,
    /// The outcome of the action: `None` while only the intent is known, an empty text if it has
    /// succeeded, and otherwise the error message.
    pub error: Option<String>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Actor {
    /// The name of who has acted, such as `key:operator`, `user:name@example.com` or `core/a`.
    pub name: String,
    /// The IP address of the client. It is empty if a core acts by itself.
    pub address: String,
    pub section: AuditOwner,
}

impl AuditRecord {
    pub fn outcome(&self) -> &'static str {
        match self.error.as_deref() {
            None => "started",
            Some("") => "succeeded",
            Some(_) => "failed",
        }
    }

    /// Whose share of its section this record counts against. A full section evicts from the share
    /// with the most bytes. In the section for deletes, each operator has a share of their own,
    /// since an operator may have `delete` in only one tenant.
    fn share(&self) -> (&AuditOwner, Option<&str>) {
        let owner = &self.actor.section;
        (owner, (*owner == AuditOwner::DeletesOfOperators).then_some(self.actor.name.as_str()))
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
        let mut records: Vec<_> = self
            .sections
            .values()
            .flat_map(|section| section.records.iter().rev())
            .map(|record| &**record)
            .collect();
        records.sort_by_key(|record| std::cmp::Reverse(record.time));
        records
    }

    /// Adds a record, or replaces the intent that has the same id by it. A record that has an
    /// outcome is never replaced.
    pub(crate) fn put(&mut self, mut record: AuditRecord, registry: &TenantRegistry) {
        record.error = record.error.map(shortened);
        let is_unknown = |owner: &AuditOwner| match owner {
            AuditOwner::Tenant(tenant) => !registry.has_tenant(tenant),
            _ => false,
        };
        let deleted: Vec<_> = self.sections.extract_if(.., |owner, _| is_unknown(owner)).collect();
        let records = deleted.iter().flat_map(|(_, section)| section.records.iter().cloned());
        for record in records.chain([Arc::new(record)]) {
            let owner = &record.actor.section;
            let owner = if is_unknown(owner) { AuditOwner::OtherTenants } else { owner.clone() };
            let max_bytes = match owner {
                AuditOwner::Operators => OPERATORS_BYTES,
                AuditOwner::Nodes | AuditOwner::OtherTenants => NODES_BYTES,
                _ => (ALL_TENANTS_BYTES / registry.tenants.len().max(1))
                    .clamp(MIN_TENANT_BYTES, MAX_TENANT_BYTES),
            };
            Arc::make_mut(self.sections.entry(owner).or_default()).put(record, max_bytes);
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
        while let Some(evicted) = self.next_evicted(max_bytes) {
            self.records.remove(evicted);
        }
    }

    /// If the section is too large, returns the oldest record of the share that has the most bytes.
    fn next_evicted(&self, max_bytes: usize) -> Option<usize> {
        let mut bytes = BTreeMap::<_, usize>::new();
        for record in &self.records {
            *bytes.entry(record.share()).or_default() += record.bytes();
        }
        if bytes.values().sum::<usize>() <= max_bytes {
            return None;
        }
        let most = bytes.values().max()?;
        self.records.iter().position(|record| bytes[&record.share()] == *most)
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
    use tributary_model::Tenant;

    use super::*;

    const OPERATORS: &str = "(operators)";

    fn record(id: u64, section: &str, error: Option<&str>) -> AuditRecord {
        let section = AuditOwner::from_name(section).unwrap();
        let actor = Actor { name: "key:a".into(), address: "::1".into(), section };
        let event = AuditEvent::new("series.delete", "é".repeat(5000));
        AuditRecord {
            id,
            time: Timestamp::from_ms(id as i64),
            actor,
            event,
            error: error.map(Into::into),
        }
    }

    #[test]
    fn a_tenant_evicts_only_its_own_records() {
        let tenants = ["a", "b"].map(|name| (Tenant::new(name).unwrap(), Default::default()));
        let registry = &TenantRegistry { tenants: tenants.into(), ..TenantRegistry::first() };
        let mut log = AuditLog::default();
        for (id, section) in (0..).zip([OPERATORS, "a"].into_iter().chain(["b"; 3000])) {
            log.put(record(id, section, Some("")), registry);
        }
        let ids: Vec<_> = log.records().iter().map(|record| record.id).collect();
        assert!(ids.starts_with(&[3001]) && ids.ends_with(&[1, 0]) && ids.len() < 130);

        log.put(record(4000, OPERATORS, Some("")), &TenantRegistry::first());
        assert_eq!((log.records().len(), log.sections.len()), (ids.len() + 1, 2));
    }

    #[test]
    fn a_tenant_that_only_a_proxy_knows_keeps_its_share() {
        let mut log = AuditLog::default();
        for (id, tenant) in (0..).zip(["a"].into_iter().chain(["b"; 600])) {
            log.put(record(id, tenant, Some("")), &TenantRegistry::first());
        }
        let records = log.records();
        assert!(records.len() < 600 && records.last().unwrap().id == 0);
    }

    #[test]
    fn the_deletes_of_one_operator_do_not_evict_those_of_another() {
        let mut log = AuditLog::default();
        for (id, name) in (0..).zip(["user:a"].into_iter().chain(["user:b"; 200])) {
            let mut record = record(id, "(deletes of operators)", Some(""));
            record.actor.name = name.into();
            log.put(record, &TenantRegistry::first());
        }
        let records = log.records();
        assert!(records.len() < 200 && records.last().unwrap().id == 0);
    }

    #[test]
    fn an_outcome_completes_its_intent_once() {
        let mut log = AuditLog::default();
        for error in [None, Some(""), None, Some("it exists already")] {
            log.put(record(1, OPERATORS, error), &TenantRegistry::first());
        }
        assert_eq!(log.records(), [&record(1, OPERATORS, Some(""))]);
    }
}
