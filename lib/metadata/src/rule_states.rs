//! The evaluation progress of the rules, and the cores that evaluate them.
//!
//! Each evaluation changes a state. So the states have a Raft group of their own, in which they
//! delay no change of the cluster metadata. This crate keeps the documents without reading them.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use tributary_model::Tenant;

use crate::rejection::Rejection;

pub type Documents = BTreeMap<Arc<str>, Bytes>;
/// New documents by their keys. `None` deletes one.
pub type DocumentChanges = BTreeMap<Arc<str>, Option<Bytes>>;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RuleStates {
    /// The fencing token of all writes. It changes whenever a tenant gets another evaluator.
    pub evaluator: Evaluator,

    /// The states of rule groups and of backfills.
    pub states: Documents,

    /// The evaluator of each tenant. Before format level 3 this is `None`, and `evaluator` has all
    /// tenants.
    pub tenants: Option<Arc<TenantEvaluators>>,
}

/// A core that evaluates rules, and the epoch at which it has begun. Each new one has a higher
/// epoch, by which writes of earlier ones are rejected.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Evaluator {
    pub core: u64,
    pub epoch: u64,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TenantEvaluators {
    pub by_tenant: BTreeMap<Tenant, Evaluator>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RuleChange {
    /// Begins a new epoch. Tenants that have an evaluator of their own keep it.
    Claim(Evaluator),

    /// Writes or deletes states of rule groups and backfills. It is rejected unless `evaluator` is
    /// the current fencing token, or is `None`, which stands for an operator.
    PutStates { evaluator: Option<Evaluator>, states: DocumentChanges },

    /// Begins a new epoch, and replaces the evaluators of all tenants. It is rejected unless
    /// `replaced` is the current fencing token.
    AssignTenants { replaced: Evaluator, evaluator: Evaluator, tenants: Arc<TenantEvaluators> },
}

impl RuleStates {
    /// The evaluator of a tenant's rules, if it has one.
    pub fn evaluator_of(&self, tenant: &Tenant) -> Option<Evaluator> {
        match &self.tenants {
            Some(tenants) => tenants.by_tenant.get(tenant).copied(),
            None => (self.evaluator.epoch > 0).then_some(self.evaluator),
        }
    }

    pub(crate) fn apply(&mut self, change: RuleChange) -> Result<(), Rejection> {
        match change {
            RuleChange::Claim(claimant) if claimant.epoch > self.evaluator.epoch => {
                self.evaluator = claimant;
            }
            RuleChange::Claim(other)
            | RuleChange::PutStates { evaluator: Some(other), .. }
            | RuleChange::AssignTenants { replaced: other, .. }
                if other != self.evaluator =>
            {
                return Err(Rejection::OtherEvaluator);
            }
            RuleChange::Claim(_) => {}
            RuleChange::PutStates { states, .. } => put(&mut self.states, states),
            RuleChange::AssignTenants { evaluator, tenants, .. } => {
                self.evaluator = evaluator;
                self.tenants = Some(tenants);
            }
        }
        Ok(())
    }
}

/// The hash of a document, such as a rule file, by which a command states the content that it
/// expects to replace. It is zero for a missing document.
pub fn document_digest(document: Option<&Bytes>) -> u64 {
    document.map_or(0, |document| xxhash_rust::xxh3::xxh3_64(document))
}

pub(crate) fn put(documents: &mut Documents, changes: DocumentChanges) {
    for (key, document) in changes {
        match document {
            Some(document) => documents.insert(key, document),
            None => documents.remove(&key),
        };
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_assignment_that_has_missed_another_one_is_rejected() {
        let [first, second, third] = [1, 2, 3].map(|core| Evaluator { core, epoch: core });
        let assign = |replaced, evaluator| {
            let by_tenant = [(Tenant::default(), evaluator)].into();
            let tenants = Arc::new(TenantEvaluators { by_tenant });
            RuleChange::AssignTenants { replaced, evaluator, tenants }
        };
        let mut rules = RuleStates::default();
        rules.apply(RuleChange::Claim(first)).unwrap();
        assert_eq!(rules.evaluator_of(&Tenant::system()), Some(first));

        rules.apply(assign(first, second)).unwrap();
        assert_eq!(rules.apply(assign(first, third)), Err(Rejection::OtherEvaluator));
        rules.apply(RuleChange::Claim(third)).unwrap();
        assert_eq!(rules.evaluator_of(&Tenant::default()), Some(second));
        assert_eq!(rules.evaluator_of(&Tenant::system()), None);
    }

    #[test]
    fn only_the_newest_evaluator_changes_states() {
        let mut rules = RuleStates::default();
        let [old, rival, new] =
            [(1, 5), (2, 5), (2, 6)].map(|(core, epoch)| Evaluator { core, epoch });
        let put = |evaluator, state: &'static str| RuleChange::PutStates {
            evaluator: Some(evaluator),
            states: [("group".into(), Some(state.into()))].into(),
        };
        let changes = [
            (RuleChange::Claim(old), true),
            (RuleChange::Claim(old), true),
            (RuleChange::Claim(rival), false),
            (RuleChange::Claim(new), true),
            (put(new, "new"), true),
            (put(old, "old"), false),
            (RuleChange::Claim(old), false),
        ];
        for (change, is_accepted) in changes {
            assert_eq!(rules.apply(change.clone()).is_ok(), is_accepted, "{change:?}");
        }
        assert_eq!((rules.evaluator, &*rules.states["group"]), (new, &b"new"[..]));
    }
}
