//! The changes that a team makes to the rules of its own tenant (decision 0121). They have limits
//! that those of an operator do not have, since all tenants share one evaluator and one Raft group.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use tributary_metadata::{DocumentChanges, MetadataCommand, Rejection, document_digest};
use tributary_model::{Limit, Tenant};
use tributary_proto::link::Levels;
use tributary_raft::ChangeError;
use tributary_runtime::off_runtime;
use tributary_time::Millis;

use super::catalogue::BUILT_IN;
use super::document::{Kind, unpack};
use super::encoding::proto::StoredFile;
use super::{FileChange, Rules, RulesError, SLO_FILE, THRESHOLDS_FILE, no_file};
use crate::definition::{RuleGroup, RulerGroup, parse_file};
use crate::slo::{self, Objectives};

/// The shortest interval that a team may give a rule group. Each evaluation is a Raft entry.
const LEAST_INTERVAL: Millis = Millis::from_secs(10);
/// The number of attempts to change one rule group while other cores keep changing its file.
const ATTEMPTS: usize = 10;

/// Who changes rules.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Author {
    Operator,
    /// An API key or a user with the scope `rules`.
    Team,
}

impl Rules {
    /// The rule groups that the ruler API shows, by the names of their files. The built-in files
    /// and those of a configuration are left out, since a tool would try to delete them.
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
        let _guard = self.lock_changes(tenant).await?;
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

    /// Locks out other changes of a tenant's rules on this core until the guard is dropped, and
    /// waits until this core has applied all earlier changes.
    pub(super) async fn lock_changes(
        &self,
        tenant: &Tenant,
    ) -> Result<impl Send + use<>, RulesError> {
        let lock = Arc::clone(self.change_locks.lock().entry(tenant.clone()).or_default());
        let guard = lock.lock_owned().await;
        self.cluster.change(MetadataCommand::Barrier).await?;
        Ok(guard)
    }

    /// Checks a team's changes against the tenant's limits. Each change is the name of a file with
    /// its new text, or `None` to delete it. A change that exceeds a limit by less than before is
    /// allowed.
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
        let before: BTreeMap<_, _> =
            stored.iter().map(|(name, file)| (&**name, &*file.text)).collect();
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
        let mut rules: BTreeMap<_, _> =
            own.map(|file| (&*file.name, count(file.groups.iter().map(Arc::as_ref)))).collect();
        let rules_before = rules.values().sum();
        for (name, text) in changes {
            let Some(text) = text else {
                rules.remove(name);
                continue;
            };
            let groups = off_runtime(|| self.groups_in(name, text));
            if let Some(group) = groups.iter().find(|group| group.interval < LEAST_INTERVAL) {
                return Err(RulesError::Invalid(format!(
                    "{name}: the group {:?} has an interval below 10s, which only an operator may apply",
                    group.name
                )));
            }
            rules.insert(name, count(groups.iter()));
        }
        Ok(check(Limit::RULES.set_to(limits.rules), rules_before, rules.values().sum())?)
    }

    /// The rule groups in the text of a file. A text with mistakes has none, and the change that
    /// follows reports the mistakes.
    fn groups_in(&self, name: &str, text: &str) -> Vec<RuleGroup> {
        if name != SLO_FILE {
            return parse_file(name, text).unwrap_or_default();
        }
        let rules = Objectives::parse(text)
            .map(|objectives| slo::rule_file(&objectives, &self.options.naming));
        parse_file(name, &rules.unwrap_or_default()).unwrap_or_default()
    }

    fn stored_files(&self, tenant: &Tenant) -> BTreeMap<String, StoredFile> {
        let files = self.cluster.metadata().rule_files.clone();
        let own = Kind::File
            .all(&files)
            .filter(|(owner, name, _)| owner == tenant && *name != THRESHOLDS_FILE);
        own.filter_map(|(_, name, file)| Some((name.to_owned(), unpack(file).ok()?))).collect()
    }
}

/// The number of rules in a file, for the tenant's limit. A rule group or a file without rules has
/// a cost too, so it counts as one.
fn count<'a>(groups: impl Iterator<Item = &'a RuleGroup>) -> usize {
    groups.map(|group| group.rules.len().max(1)).sum::<usize>().max(1)
}
