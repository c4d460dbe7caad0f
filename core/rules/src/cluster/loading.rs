//! Parses the stored documents of a tenant's rules, within its limits. A change is checked by
//! loading the rules as they would be after it, so applied and stored rules have the same limits.

use std::collections::BTreeMap;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Weak};

use bytes::Bytes;
use parking_lot::Mutex;
use tributary_access::Limits;
use tributary_model::{Limit, MetricNames, Tenant};
use tributary_query::ParsedQuery;

use super::document::unpack;
use super::encoding::proto::StoredFile;
use super::pauses::Pauses;
use super::rule_file::{BUILT_IN, ParsedFile, RuleFile, UnreadableFile};
use super::tenant_rules::TenantRules;
use super::{BUILTIN_ALERTS_FILE, Rules, SLO_FILE, THRESHOLDS_FILE};
use crate::definition::parse_within;
use crate::evaluation::Lane;
use crate::slo::{self, Objectives};

/// The defaults of two limits grow with the text of a tenant's rules, so that large ordinary files
/// stay within them: each byte allows so much memory, and each so many bytes one dependency.
const MEMORY_PER_BYTE: usize = 128;
const BYTES_PER_DEPENDENCY: usize = 8;
/// The estimated memory for generating and parsing the rules of one set of objectives.
const OBJECTIVES_BYTES: usize = 64 << 10;
/// The parsed files that are no longer in use are forgotten whenever texts of this size have been
/// parsed. That visits the files of all tenants, so it must not happen for each small file.
const CLEANUP_AFTER_BYTES: usize = 1 << 20;

/// The parts of the cluster metadata from which a tenant's rules are made.
#[derive(Clone, Default, PartialEq, Eq)]
pub(super) struct Sources {
    /// The stored files by name.
    pub(super) files: BTreeMap<String, Bytes>,
    /// The tenant's own names for span metrics, if it has any. They decide which rules read span
    /// metrics.
    pub(super) names: Option<MetricNames>,
    pub(super) limits: Limits,
    pub(super) pauses: Pauses,
}

/// The parsed files that are in use, by their texts and by whether they have SLOs.
#[derive(Default)]
pub(super) struct ParsedFiles {
    by_text: Mutex<BTreeMap<(bool, String), Weak<ParsedFile>>>,
    /// The size of the texts that were added since the last cleanup.
    added_bytes: AtomicUsize,
}

impl Sources {
    /// The texts of the stored files, or why they cannot be read.
    pub(super) fn texts(&self) -> BTreeMap<String, Result<StoredFile, UnreadableFile>> {
        let files = self.files.iter().filter(|(name, _)| *name != THRESHOLDS_FILE);
        files.map(|(name, file)| (name.clone(), unpack(file).map_err(Into::into))).collect()
    }

    /// The limit for the memory of a built-in file. An operator can raise it, but not lower it.
    fn built_in_memory(&self) -> Limit {
        let usual = Limit::RULE_MEMORY;
        usual.set_to(self.limits.rule_memory.max(Some(usual.allowed as u64)))
    }

    /// Returns a limit with the tenant's own value. Without one, the default rises to what `grown`
    /// returns for the size of the tenant's texts.
    fn limit(&self, limit: Limit, own: Option<u64>, grown: impl Fn(usize) -> usize) -> Limit {
        let texts = self.texts().into_iter().filter(|(name, _)| !name.starts_with(BUILT_IN));
        let bytes = texts.filter_map(|(_, file)| Some(file.ok()?.text.len())).sum();
        limit.set_to(own.or(Some(limit.allowed.max(grown(bytes)) as u64)))
    }
}

impl Rules {
    /// The texts of a tenant's rule files, the built-in ones included, or why they cannot be read.
    pub(super) fn texts(
        &self,
        tenant: &Tenant,
        sources: &Sources,
    ) -> BTreeMap<String, Result<String, UnreadableFile>> {
        let mut texts = BTreeMap::new();
        for (name, file) in sources.texts() {
            texts.insert(name, file.map(|file| file.text));
        }
        if !tenant.is_system() {
            let stored = texts.remove(SLO_FILE).unwrap_or(Ok(String::new()));
            let suspect = Lane::built_in(tenant).suspect();
            let rules = stored.and_then(|text| suspect.compute(|| self.slo_rules(&text, sources)));
            texts.insert(SLO_FILE.into(), rules);
        }
        if let Some((owner, text)) = &self.options.builtin_alerts
            && owner == tenant
        {
            texts.insert(BUILTIN_ALERTS_FILE.into(), Ok((*text).into()));
        }
        texts
    }

    /// Parses a tenant's rule files. The built-in ones have a budget of their own.
    pub(super) fn load_files(&self, tenant: &Tenant, sources: &Sources) -> Vec<RuleFile> {
        let own = sources.limits.rule_memory;
        let memory = sources.limit(Limit::RULE_MEMORY, own, |bytes| MEMORY_PER_BYTE * bytes);
        let mut used_bytes = 0;
        let mut files = Vec::new();
        for (name, text) in self.texts(tenant, sources) {
            let parsed = text.and_then(|text| {
                if name.starts_with(BUILT_IN) {
                    let memory = sources.built_in_memory();
                    let parse = || self.parsed_files.get(&name, text, memory, &mut 0);
                    Lane::built_in(tenant).suspect().compute(parse)
                } else if sources.pauses.own.is_some() {
                    Err(UnreadableFile::Paused)
                } else {
                    self.parsed_files.get(&name, text, memory, &mut used_bytes)
                }
            });
            files.push(RuleFile { name, parsed });
        }
        files
    }

    /// Finds the dependencies between the rules of the `files` that were loaded from `sources`.
    pub(super) fn connect(
        &self,
        tenant: &Tenant,
        sources: &Sources,
        files: Vec<RuleFile>,
    ) -> TenantRules {
        let own = sources.limits.rule_dependencies;
        let limit =
            sources.limit(Limit::RULE_DEPENDENCIES, own, |bytes| bytes / BYTES_PER_DEPENDENCY);
        TenantRules::new(tenant, files, limit, &self.views(tenant))
    }

    /// Generates the text of the rule file for the objectives in `text`.
    fn slo_rules(&self, text: &str, sources: &Sources) -> Result<String, UnreadableFile> {
        if sources.pauses.slos.is_some() {
            return Err(UnreadableFile::Paused);
        }
        let memory = sources.built_in_memory();
        let objectives = Objectives::parse(text)?;
        let different = objectives.count_different(memory.allowed / OBJECTIVES_BYTES + 1);
        memory.check(different * OBJECTIVES_BYTES).map_err(UnreadableFile::TooManyObjectives)?;
        let thresholds = sources.files.get(THRESHOLDS_FILE);
        let thresholds = thresholds.and_then(|document| unpack(document).ok());
        let objectives = objectives.with_thresholds(thresholds.unwrap_or_default());
        Ok(slo::rule_file(&objectives, &self.options.naming))
    }
}

impl ParsedFiles {
    /// Parses a text unless that was done already, and adds its memory to `used_bytes`.
    fn get(
        &self,
        name: &str,
        text: String,
        memory: Limit,
        used_bytes: &mut usize,
    ) -> Result<Arc<ParsedFile>, UnreadableFile> {
        let key = (name == SLO_FILE, text);
        let known = self.by_text.lock().get(&key).and_then(Weak::upgrade);
        if let Some(known) = known.filter(|known| *used_bytes + known.bytes <= memory.allowed) {
            *used_bytes += known.bytes;
            return Ok(known);
        }
        let before = *used_bytes;
        let groups = parse_within(name, &key.1, memory, used_bytes);
        let mut groups = groups.map_err(UnreadableFile::Rules)?;
        if name == SLO_FILE {
            for group in &mut groups {
                group.is_silent = group.name == slo::SILENT_GROUP;
                for rule in &mut group.rules {
                    rule.parsed = ParsedQuery::new(&rule.query).ok();
                }
            }
        }
        let groups = groups.into_iter().map(Arc::new).collect();
        let parsed = Arc::new(ParsedFile { groups, bytes: *used_bytes - before });
        let mut all = self.by_text.lock();
        if self.added_bytes.fetch_add(key.1.len(), Relaxed) >= CLEANUP_AFTER_BYTES {
            self.added_bytes.store(0, Relaxed);
            all.retain(|_, parsed| parsed.strong_count() > 0);
        }
        all.insert(key, Arc::downgrade(&parsed));
        Ok(parsed)
    }
}
