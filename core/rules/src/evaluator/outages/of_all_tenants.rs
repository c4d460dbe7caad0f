//! Release 0.2.0 keeps the outages of all tenants in one document. Until the cluster has format
//! level 3, either release may be the next evaluator, so both forms are kept.

use std::collections::BTreeSet;

use tributary_metadata::DocumentChanges;
use tributary_model::Tenant;

use super::earliest;
use crate::cluster::Rules;
use crate::cluster::backfill::{OUTAGES, Outages};
use crate::cluster::document::{Kind, pack, unpack};

/// Returns the changes that give each tenant the outages of the shared document. Its own may be
/// from before an evaluator of release 0.2.0.
pub(in crate::evaluator) fn divided(rules: &Rules, tenants: &BTreeSet<Tenant>) -> DocumentChanges {
    let shared = rules.outages_of_all();
    let document = (!shared.is_empty()).then(|| pack(&shared));
    let different = tenants.iter().filter(|tenant| rules.outages(tenant) != shared);
    different.map(|tenant| (Kind::Outages.key(tenant, ""), document.clone())).collect()
}

/// Returns the change that brings the shared document up to date, or that deletes it if it
/// `is_obsolete`.
pub(in crate::evaluator) fn joined(rules: &Rules, is_obsolete: bool) -> DocumentChanges {
    let book = rules.cluster.rule_states();
    let present = Kind::Outages.all(&book.states).filter(|(_, name, _)| name.is_empty());
    let by_tenant = present.filter_map(|(.., saved)| unpack(saved).ok());
    let joined = if is_obsolete { Outages::new() } else { earliest(by_tenant) };
    if joined == rules.outages_of_all() {
        return DocumentChanges::new();
    }
    [(OUTAGES.into(), (!joined.is_empty()).then(|| pack(&joined)))].into()
}
