//! The changes that a team makes to the rules of its own tenant (decision 0121). They have limits
//! that those of an operator do not have, since all tenants share the cores and one Raft group.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use tributary_access::Limits;
use tributary_metadata::{MetadataCommand, Rejection, document_digest};
use tributary_model::{Limit, Tenant};
use tributary_proto::link::Levels;
use tributary_raft::ChangeError;
use tributary_runtime::off_runtime;
use tributary_time::Millis;

use super::changes::Change;
use super::document::{Kind, unpack};
use super::encoding::proto::StoredFile;
use super::loading::Sources;
use super::rule_file::{BUILT_IN, RuleFile};
use super::{Rules, RulesError};
use crate::definition::RulerGroup;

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
        let files = self.catalogue().sources(tenant).texts().into_iter();
        let files = files.filter_map(|(name, file)| Some((name, file.ok()?)));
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
            let file = text.map(|text| StoredFile { text, is_configured: false });
            let files = self.checked(tenant, author, &[(name.into(), file)])?;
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
}

/// Checks the names and the size of a team's changes. A change that exceeds a limit by less than
/// before is allowed.
pub(super) fn check_texts(sources: &Sources, changes: &[Change]) -> Result<(), RulesError> {
    let stored = sources.texts();
    let stored = stored.iter().filter_map(|(name, file)| Some((name, file.as_ref().ok()?)));
    let mut files: BTreeMap<_, _> = stored.collect();
    let bytes = |files: &BTreeMap<&String, &StoredFile>| {
        files.iter().map(|(name, file)| name.len() + file.text.len()).sum::<usize>()
    };
    let before = bytes(&files);
    let mut names = BTreeSet::new();
    for (name, file) in changes {
        if !names.insert(name) {
            return Err(RulesError::Invalid(format!("the rule file {name} is given twice")));
        }
        Limit::RULE_FILE_NAME_BYTES.check(name.len())?;
        if files.remove(name).is_some_and(|file| file.is_configured) {
            return Err(RulesError::Invalid(format!(
                "the rule file {name} comes from the configuration of the cluster: ask an operator to change it there"
            )));
        }
        files.extend(file.as_ref().map(|file| (name, file)));
    }
    check_growth(Limit::RULE_BYTES.set_to(sources.limits.rule_bytes), before, bytes(&files))
}

/// Checks the intervals in the files that a team has changed, and the number of all rules.
pub(super) fn check_rules(
    limits: Limits,
    before: &[RuleFile],
    after: &[RuleFile],
    changed: &BTreeSet<&str>,
) -> Result<(), RulesError> {
    for file in after.iter().filter(|file| changed.contains(&*file.name)) {
        if let Some(group) = file.groups().iter().find(|group| group.interval < LEAST_INTERVAL) {
            return Err(RulesError::Invalid(format!(
                "{}: the group {:?} has an interval below 10s, which only an operator may apply",
                file.name, group.name
            )));
        }
    }
    let [before, after] = [before, after].map(|files| files.iter().map(count).sum());
    check_growth(Limit::RULES.set_to(limits.rules), before, after)
}

fn check_growth(limit: Limit, before: usize, after: usize) -> Result<(), RulesError> {
    if after > before {
        limit.check(after)?;
    }
    Ok(())
}

/// The number of rules in a file, for the tenant's limit. A rule group or a file without rules has
/// a cost too, so it counts as one.
fn count(file: &RuleFile) -> usize {
    file.groups().iter().map(|group| group.rules.len().max(1)).sum::<usize>().max(1)
}
