//! Checks a change of a tenant's rule files, by loading its rules as they would be afterwards.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use tributary_metadata::DocumentChanges;
use tributary_model::Tenant;
use tributary_proto::link::Levels;
use tributary_runtime::off_runtime;

use super::document::{Kind, pack};
use super::encoding::proto::StoredFile;
use super::loading::Sources;
use super::rule_file::{BUILT_IN, RuleFile, UnreadableFile};
use super::teams::{self, Author};
use super::{Rules, RulesError, SLO_FILE, no_file};
use crate::definition::is_plain_file;
use crate::evaluation::Lane;

/// The name of a file with its new content, or with `None` if it is deleted.
pub(super) type Change = (String, Option<StoredFile>);

impl Rules {
    /// Returns the documents for some changes, unless they have mistakes or exceed a limit. Each
    /// check comes before the work that it bounds.
    pub(super) fn checked(
        &self,
        tenant: &Tenant,
        author: Author,
        changes: &[Change],
    ) -> Result<DocumentChanges, RulesError> {
        let check = || {
            let mut sources = self.catalogue().sources(tenant);
            if author == Author::Team {
                teams::check_texts(&sources, changes)?;
            }
            let stored = sources.files.clone();
            let mut documents = DocumentChanges::new();
            for (name, file) in changes {
                let document = file.as_ref().map(pack);
                if let Some(document) = &document {
                    sources.files.insert(name.clone(), document.clone());
                } else if sources.files.remove(name).is_none() {
                    return Err(no_file(tenant, name));
                }
                documents.insert(Kind::File.key(tenant, name), document);
            }
            let changed: BTreeSet<_> = changes.iter().map(|(name, _)| &**name).collect();
            lift_pauses(&mut sources, &stored);
            let before = self.rules_of(tenant);
            let files = self.load_files(tenant, &sources);
            check_mistakes(&before.files, &files, &changed)?;
            if author == Author::Team {
                teams::check_rules(sources.limits, &before.files, &files, &changed)?;
            }
            let after = self.connect(tenant, &sources, files);
            check_mistakes(&before.files, &after.files, &changed)?;
            self.check_levels(changes, &after.files, &changed)?;
            Ok(documents)
        };
        off_runtime(|| Lane::own(tenant).suspect().compute(check))
    }

    pub(super) fn check_level(&self, level: u32, what: &str) -> Result<(), RulesError> {
        if self.cluster.membership().level < level {
            return Err(RulesError::Invalid(format!(
                "release 0.1.0 cannot read {what}: first run 'tributary ctl upgrade finish'"
            )));
        }
        Ok(())
    }

    fn check_levels(
        &self,
        changes: &[Change],
        files: &[RuleFile],
        changed: &BTreeSet<&str>,
    ) -> Result<(), RulesError> {
        let files =
            files.iter().filter(|file| changed.contains(&*file.name) && !file.is_built_in());
        if files.flat_map(RuleFile::groups).any(|group| group.on_edges) {
            self.check_level(Levels::LOCAL_COPIES, "the field on_edges")?;
        }
        let is_plain = |(name, file): &Change| {
            name == SLO_FILE || file.as_ref().is_none_or(|file| is_plain_file(&file.text))
        };
        let what = "Kubernetes resources or several documents in a rule file";
        let checked = self.check_level(Levels::RULES_OF_TEAMS, what);
        if checked.is_err() && !changes.iter().all(is_plain) { checked } else { Ok(()) }
    }
}

/// Lets the files that differ from the `stored` ones be checked although they are paused. The other
/// paused files are left out, since they may crash the core.
fn lift_pauses(sources: &mut Sources, stored: &BTreeMap<String, Bytes>) {
    if sources.files.get(SLO_FILE) != stored.get(SLO_FILE) {
        sources.pauses.slos = None;
    }
    if sources.pauses.own.take().is_some() {
        sources
            .files
            .retain(|name, file| name.starts_with(BUILT_IN) || stored.get(name) != Some(file));
    }
}

/// Fails if a changed file cannot be loaded, or if another one no longer fits into the limits
/// beside it. A file that could not be loaded before does not stand in the way of other changes.
fn check_mistakes(
    before: &[RuleFile],
    after: &[RuleFile],
    changed: &BTreeSet<&str>,
) -> Result<(), RulesError> {
    let unreadable = before.iter().filter(|file| file.parsed.is_err());
    let unreadable: BTreeSet<_> = unreadable.map(|file| &*file.name).collect();
    let mut invalid = Vec::new();
    for file in after {
        if file.is_paused() || (!changed.contains(&*file.name) && unreadable.contains(&*file.name))
        {
            continue;
        }
        if let Err(UnreadableFile::Objectives(mistake)) = &file.parsed {
            return Err(RulesError::Invalid(mistake.to_string()));
        }
        invalid.extend(file.mistakes());
    }
    if invalid.is_empty() { Ok(()) } else { Err(RulesError::InvalidFiles(invalid)) }
}
