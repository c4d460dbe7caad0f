//! The rule files of a cluster, how far they are evaluated, and which core evaluates them.
//!
//! This crate keeps the documents without reading them. They are compressed, and copies of the state share them.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

/// The size of all rule files together, in bytes after compression. That is some 100,000 rules.
const MAX_FILES_BYTES: usize = 16 << 20;

pub type Documents = BTreeMap<Arc<str>, Arc<str>>;
/// New documents by their keys. `None` deletes one.
pub type DocumentChanges = BTreeMap<Arc<str>, Option<Arc<str>>>;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RuleBook {
    pub evaluator: Evaluator,
    pub files: Arc<Documents>,
    /// The states of rule groups and of backfills.
    pub states: Documents,
}

/// The core that evaluates rules. Each new one has a higher epoch, by which writes of earlier ones are refused.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Evaluator {
    pub core: u64,
    pub epoch: u64,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum RuleChange {
    Claim(Evaluator),
    PutFiles(DocumentChanges),
    /// An operator has no `evaluator`.
    PutStates {
        evaluator: Option<Evaluator>,
        states: DocumentChanges,
    },
}

impl RuleBook {
    pub(crate) fn apply(&mut self, change: RuleChange) -> Result<(), String> {
        match change {
            RuleChange::Claim(claimant) if claimant.epoch > self.evaluator.epoch => {
                self.evaluator = claimant;
            }
            RuleChange::Claim(other) | RuleChange::PutStates { evaluator: Some(other), .. }
                if other != self.evaluator =>
            {
                return Err("another core evaluates the rules".into());
            }
            RuleChange::Claim(_) => {}
            RuleChange::PutStates { states, .. } => put(&mut self.states, states),
            RuleChange::PutFiles(changes) => {
                let mut files = Documents::clone(&self.files);
                put(&mut files, changes);
                if files.iter().map(|(key, file)| key.len() + file.len()).sum::<usize>()
                    > MAX_FILES_BYTES
                {
                    return Err(format!(
                        "all rule files together may have {} MiB after compression: delete some",
                        MAX_FILES_BYTES >> 20
                    ));
                }
                self.files = Arc::new(files);
            }
        }
        Ok(())
    }
}

fn put(documents: &mut Documents, changes: DocumentChanges) {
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
    fn only_the_newest_evaluator_changes_states() {
        let mut book = RuleBook::default();
        let [old, rival, new] =
            [(1, 5), (2, 5), (2, 6)].map(|(core, epoch)| Evaluator { core, epoch });
        let put = |evaluator, state: &str| RuleChange::PutStates {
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
            assert_eq!(book.apply(change.clone()).is_ok(), is_accepted, "{change:?}");
        }
        assert_eq!((book.evaluator, &*book.states["group"]), (new, "new"));
    }
}
