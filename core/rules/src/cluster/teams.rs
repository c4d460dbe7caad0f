//! The changes that a team makes to the rules of its own tenant (decision 0121). They have limits
//! that those of an operator do not have, since all tenants share one evaluator and one Raft group.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use tributary_metadata::{DocumentChanges, MetadataCommand, Rejection, document_digest};
use tributary_model::{Limit, Tenant};
use tributary_proto::link::Levels;
use tributary_raft::ChangeError;
use tributary_runtime::off_runtime;

use super::catalogue::BUILT_IN;
use super::document::{Kind, unpack};
use super::encoding::proto::StoredFile;
use super::{FileChange, Rules, RulesError, SLO_FILE, THRESHOLDS_FILE, no_file};
use crate::definition::{RuleGroup, RulerGroup, parse_file};
use crate::slo::{self, Objectives};

/// Each evaluation of a rule group is a Raft entry.
const LEAST_INTERVAL_MS: i64 = 10_000;
/// How often a change of one rule group starts again because its file has changed on another core.
const ATTEMPTS: usize = 10;

/// Who changes rules.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Author {
    Operator,
    /// An API key or a user with the scope `rules`.
    Team,
}

impl Rules {
    /// The rule groups that the ruler API shows, by the names of their files. The built-in files and
    /// those of a configuration are left out, since a tool would try to delete them.
    pub fn namespaces(&self, tenant: &Tenant) -> BTreeMap<String, Vec<RulerGroup>> {
        let files = self.stored_files(tenant).into_iter();
        let own = files.filter(|(name, file)| !file.is_configured && !name.starts_with(BUILT_IN));
        let read =
            own.filter_map(|(name, file)| Some((name, RulerGroup::all_in(&file.text).ok()?)));
        off_runtime(|| read.filter(|(_, groups)| !groups.is_empty()).collect())
    }

    /// Adds a rule group to a file, or replaces the one with its name.
    pub async fn put_group(
        &self,
        tenant: &Tenant,
        author: Author,
        file: &str,
        group: RulerGroup,
    ) -> Result<(), RulesError> {
        let put = |groups: &mut Vec<RulerGroup>| {
            match groups.iter_mut().find(|known| known.name == group.name) {
                Some(known) => *known = group.clone(),
                None => groups.push(group.clone()),
            }
            Ok(())
        };
        self.change_groups(tenant, author, file, put).await
    }

    /// Deletes a rule group, and its file if that has no other.
    pub async fn delete_group(
        &self,
        tenant: &Tenant,
        author: Author,
        file: &str,
        group: &str,
    ) -> Result<(), RulesError> {
        let delete = |groups: &mut Vec<RulerGroup>| {
            let found = groups.iter().position(|known| known.name == group);
            groups
                .remove(found.ok_or_else(|| RulesError::NotFound("group does not exist".into()))?);
            Ok(())
        };
        self.change_groups(tenant, author, file, delete).await
    }

    async fn change_groups(
        &self,
        tenant: &Tenant,
        author: Author,
        name: &str,
        change: impl Fn(&mut Vec<RulerGroup>) -> Result<(), RulesError>,
    ) -> Result<(), RulesError> {
        self.check_level(Levels::RULES_OF_TEAMS, "changes by the ruler API")?;
        super::check_name(name)?;
        let _turn = self.turn_of(tenant).await?;
        let key = Kind::File.key(tenant, name);
        let mut attempts = 0;
        loop {
            let known = self.cluster.metadata().rule_files.get(&key).cloned();
            let unreadable = |error: String| RulesError::Unreadable(format!("{name}: {error}"));
            let stored = known.as_deref().map(unpack::<StoredFile>).transpose();
            let stored = stored.map_err(|error| unreadable(error.to_string()))?.unwrap_or_default();
            let groups = off_runtime(|| RulerGroup::all_in(&stored.text));
            let mut groups = groups.map_err(|error| unreadable(error.to_string()))?;
            change(&mut groups)?;
            let text = (!groups.is_empty()).then(|| RulerGroup::file_with(&groups));
            self.check_limits(tenant, author, &[(name, text.as_deref())])?;
            let files: DocumentChanges = match text {
                Some(text) => {
                    self.checked(tenant, vec![FileChange { name: name.into(), text }], false)?
                }
                None => [(key.clone(), None)].into(),
            };
            let expected = [(key.clone(), document_digest(known.as_ref()))].into();
            attempts += 1;
            match self.cluster.change(MetadataCommand::PutRuleFiles { files, expected }).await {
                Err(ChangeError::Refused(Rejection::RuleFileChanged)) if attempts < ATTEMPTS => {}
                changed => return Ok(changed?),
            }
        }
    }

    /// Waits until this core has all earlier changes of a tenant's rules, and makes no other.
    pub(super) async fn turn_of(&self, tenant: &Tenant) -> Result<impl Send + use<>, RulesError> {
        let lock = Arc::clone(self.turns.lock().entry(tenant.clone()).or_default());
        let turn = lock.lock_owned().await;
        self.cluster.change(MetadataCommand::Barrier).await?;
        Ok(turn)
    }

    /// Checks what a tenant would have after a team's change. `None` deletes a file. A change that
    /// exceeds a limit by less than before is allowed.
    pub(super) fn check_limits(
        &self,
        tenant: &Tenant,
        author: Author,
        changes: &[(&str, Option<&str>)],
    ) -> Result<(), RulesError> {
        if author == Author::Operator {
            return Ok(());
        }
        let limits = self.cluster.metadata().tenant_registry.limits(tenant);
        let stored = self.stored_files(tenant);
        let before = BTreeMap::from_iter(stored.iter().map(|(name, file)| (&**name, &*file.text)));
        let mut after = before.clone();
        let mut names = BTreeSet::new();
        for (name, text) in changes {
            if !names.insert(name) {
                return Err(RulesError::Invalid(format!("the rule file {name} is given twice")));
            }
            Limit::RULE_FILE_NAME_BYTES.check(name.len())?;
            if stored.get(*name).is_some_and(|file| file.is_configured) {
                return Err(RulesError::Invalid(format!(
                    "the rule file {name} comes from the configuration of the cluster: ask an operator to change it there"
                )));
            }
            match text {
                Some(text) => after.insert(name, text),
                None => Some(after.remove(name).ok_or_else(|| no_file(tenant, name))?),
            };
        }
        let check = |limit: Limit, before: usize, after: usize| {
            if after > before { limit.check(after) } else { Ok(()) }
        };
        let bytes = |files: &BTreeMap<&str, &str>| {
            files.iter().map(|(name, text)| name.len() + text.len()).sum::<usize>()
        };
        check(Limit::RULE_BYTES.set_to(limits.rule_bytes), bytes(&before), bytes(&after))?;

        let catalogue = self.catalogue();
        let own = catalogue.files_of(tenant).iter();
        let mut rules = BTreeMap::from_iter(
            own.map(|file| (&*file.name, count(file.groups.iter().map(Arc::as_ref)))),
        );
        let rules_before = rules.values().sum();
        for (name, text) in changes {
            let Some(text) = text else {
                rules.remove(name);
                continue;
            };
            let groups = off_runtime(|| self.groups_in(name, text));
            if let Some(group) = groups.iter().find(|group| group.interval_ms < LEAST_INTERVAL_MS) {
                return Err(RulesError::Invalid(format!(
                    "{name}: the group {:?} has an interval below 10s, which only an operator may apply",
                    group.name
                )));
            }
            rules.insert(name, count(groups.iter()));
        }
        Ok(check(Limit::RULES.set_to(limits.rules), rules_before, rules.values().sum())?)
    }

    /// A text with mistakes has none. The change that follows reports them.
    fn groups_in(&self, name: &str, text: &str) -> Vec<RuleGroup> {
        if name != SLO_FILE {
            return parse_file(name, text).unwrap_or_default();
        }
        let rules = Objectives::parse(text).map(|of| slo::rule_file(&of, &self.options.naming));
        parse_file(name, &rules.unwrap_or_default()).unwrap_or_default()
    }

    fn stored_files(&self, tenant: &Tenant) -> BTreeMap<String, StoredFile> {
        let files = self.cluster.metadata().rule_files.clone();
        let own =
            Kind::File.all(&files).filter(|(of, name, _)| of == tenant && *name != THRESHOLDS_FILE);
        own.filter_map(|(_, name, file)| Some((name.to_owned(), unpack(file).ok()?))).collect()
    }
}

/// A rule group or a file without rules has a cost too, so it counts as one.
fn count<'a>(groups: impl Iterator<Item = &'a RuleGroup>) -> usize {
    groups.map(|group| group.rules.len().max(1)).sum::<usize>().max(1)
}
