//! Builds the catalogue from the cluster metadata. A change costs the work for the tenants that it
//! concerns, and tenants with equal files, as the default objectives are, share the parsed rules.

use std::collections::BTreeMap;
use std::sync::Arc;

use thiserror::Error;
use tracing::error;
use tributary_access::TenantRegistry;
use tributary_metadata::{ClusterMetadata, Documents};
use tributary_model::Tenant;
use tributary_query::ParsedQuery;
use tributary_runtime::off_runtime;

use super::catalogue::{Catalogue, CatalogueFile, Sources, TenantRules};
use super::document::{DocumentError, Kind, unpack};
use super::encoding::proto::StoredFile;
use super::{BUILTIN_ALERTS_FILE, Rules, SLO_FILE, THRESHOLDS_FILE};
use crate::definition::{InvalidFile, RuleGroup, parse_file};
use crate::slo::{self, InvalidObjectives, Objectives};

/// The latest catalogue, with the parts of the cluster metadata from which it was built.
#[derive(Default)]
pub(super) struct Loaded {
    from: Option<(Arc<TenantRegistry>, Arc<Documents>)>,
    catalogue: Arc<Catalogue>,
}

/// Why the rules of a stored file cannot be loaded. Another release may have accepted the file.
#[derive(Debug, Error)]
enum UnreadableFile {
    #[error(transparent)]
    Document(#[from] DocumentError),
    #[error(transparent)]
    Objectives(#[from] InvalidObjectives),
    #[error("{}", .0.mistakes.join("; "))]
    Rules(InvalidFile),
}

/// The files that are parsed already, by their names and texts.
type Parsed = BTreeMap<(String, Arc<str>), Vec<Arc<RuleGroup>>>;

impl Rules {
    pub(crate) fn catalogue(&self) -> Arc<Catalogue> {
        let mut loaded = self.catalogue.lock();
        let state = self.cluster.metadata();
        let is_current = loaded.from.as_ref().is_some_and(|(registry, files)| {
            Arc::ptr_eq(registry, &state.tenant_registry) && Arc::ptr_eq(files, &state.rule_files)
        });
        if !is_current {
            let catalogue = off_runtime(|| self.update(&loaded.catalogue, &state));
            let from = Some((state.tenant_registry.clone(), state.rule_files.clone()));
            *loaded = Loaded { from, catalogue };
        }
        loaded.catalogue.clone()
    }

    /// Builds the catalogue for the present metadata. Returns `earlier` itself if the rules of no
    /// tenant have changed.
    fn update(&self, earlier: &Arc<Catalogue>, state: &ClusterMetadata) -> Arc<Catalogue> {
        let mut parsed = None;
        let mut by_tenant = BTreeMap::new();
        for (tenant, sources) in self.sources(state) {
            let known = earlier.by_tenant.get(&tenant).filter(|known| known.sources == sources);
            let rules = known.cloned().unwrap_or_else(|| {
                let parsed = parsed.get_or_insert_with(|| parsed_files(earlier));
                let texts = self.texts(&tenant, &sources).into_iter();
                let files = texts.map(|(name, text)| load(&tenant, name, text, parsed)).collect();
                Arc::new(TenantRules::new(sources, files, &self.views(&tenant)))
            });
            by_tenant.insert(tenant, rules);
        }
        if parsed.is_none() && by_tenant.len() == earlier.by_tenant.len() {
            return earlier.clone();
        }
        Arc::new(Catalogue { by_tenant })
    }

    fn sources(&self, state: &ClusterMetadata) -> BTreeMap<Tenant, Sources> {
        let mut by_tenant = BTreeMap::<Tenant, Sources>::new();
        let with_alerts = self.options.builtin_alerts.iter().map(|(tenant, _)| tenant.clone());
        by_tenant.extend(
            with_alerts.chain([Tenant::default()]).map(|tenant| (tenant, Sources::default())),
        );
        for (tenant, spec) in &state.tenant_registry.tenants {
            by_tenant.entry(tenant.clone()).or_default().names.clone_from(&spec.metrics.names);
        }
        for (tenant, name, file) in Kind::File.all(&state.rule_files) {
            by_tenant.entry(tenant).or_default().files.insert(name.into(), file.clone());
        }
        by_tenant
    }

    /// The texts of a tenant's rule files, the built-in ones included, or why they cannot be read.
    fn texts(
        &self,
        tenant: &Tenant,
        sources: &Sources,
    ) -> BTreeMap<String, Result<String, UnreadableFile>> {
        let mut texts = BTreeMap::new();
        for (name, file) in sources.files.iter().filter(|(name, _)| *name != THRESHOLDS_FILE) {
            let file = unpack::<StoredFile>(file).map_err(UnreadableFile::Document);
            texts.insert(name.clone(), file.map(|file| file.text));
        }
        if !tenant.is_system() {
            let stored = texts.remove(SLO_FILE).unwrap_or(Ok(String::new()));
            let rules = stored.and_then(|text| {
                let thresholds = sources.files.get(THRESHOLDS_FILE);
                let thresholds = thresholds.and_then(|document| unpack(document).ok());
                let objectives =
                    Objectives::parse(&text)?.with_thresholds(thresholds.unwrap_or_default());
                Ok(slo::rule_file(&objectives, &self.options.naming))
            });
            texts.insert(SLO_FILE.into(), rules);
        }
        if let Some((owner, text)) = &self.options.builtin_alerts
            && owner == tenant
        {
            texts.insert(BUILTIN_ALERTS_FILE.into(), Ok((*text).into()));
        }
        texts
    }
}

fn parsed_files(catalogue: &Catalogue) -> Parsed {
    let mut parsed = Parsed::new();
    for file in catalogue.files().filter(|file| file.error.is_none()) {
        parsed.entry((file.name.clone(), file.text.clone())).or_insert_with(|| file.groups.clone());
    }
    parsed
}

fn load(
    tenant: &Tenant,
    name: String,
    text: Result<String, UnreadableFile>,
    parsed: &mut Parsed,
) -> Arc<CatalogueFile> {
    let mut key = (name, Arc::from(text.as_deref().unwrap_or_default()));
    let groups = text.and_then(|text| {
        if let Some((known, groups)) = parsed.get_key_value(&key) {
            key.1 = known.1.clone();
            return Ok(groups.clone());
        }
        let groups = parse(&key.0, &text).map_err(UnreadableFile::Rules)?;
        parsed.insert(key.clone(), groups.clone());
        Ok(groups)
    });
    let (name, text) = key;
    let error = groups.as_ref().err().map(|error| {
        format!(
            "the rule file {name} cannot be read, so its rules are not evaluated ({error}): apply it again, or run the release that accepted it"
        )
    });
    if let Some(error) = &error {
        error!(%tenant, "{error}");
    }
    let groups = groups.unwrap_or_default();
    Arc::new(CatalogueFile { tenant: tenant.clone(), name, text, groups, error })
}

fn parse(name: &str, text: &str) -> Result<Vec<Arc<RuleGroup>>, InvalidFile> {
    let mut groups = parse_file(name, text)?;
    if name == SLO_FILE {
        for group in &mut groups {
            group.is_silent = group.name == slo::SILENT_GROUP;
            for rule in &mut group.rules {
                rule.parsed = ParsedQuery::new(&rule.query).ok();
            }
        }
    }
    Ok(groups.into_iter().map(Arc::new).collect())
}
