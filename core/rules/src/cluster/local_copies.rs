//! The rules that the local copies of edges get from their cluster (decision 0112).

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Value, json};
use tributary_metadata::{DocumentChanges, MetadataCommand};
use tributary_model::Tenant;
use tributary_proto::EdgeId;
use tributary_proto::link::CopyRules;
use xxhash_rust::xxh3::Xxh3;

use super::document::{Kind, pack};
use super::encoding::proto::StoredFile;
use super::tenant_rules::TenantRules;
use super::{Rules, RulesError, SLO_FILE, THRESHOLDS_FILE};

const NO_OBJECTIVES: &str = "{ availability: off, latency: off }";

impl Rules {
    /// The rules that an edge's local copy evaluates for `tenants`: their objectives, and their
    /// rule groups with `on_edges`. `None` if the rules still have the `known_version`.
    pub fn for_local_copy(
        &self,
        tenants: &BTreeSet<Tenant>,
        known_version: u64,
    ) -> Option<CopyRules> {
        // The rules are read after this, so that they are not older than their version.
        let stored = self.cluster.metadata().rule_files.clone();
        let mut hasher = Xxh3::new();
        for (tenant, name, file) in
            Kind::File.all(&stored).filter(|(owner, ..)| tenants.contains(owner))
        {
            hasher.update(Kind::File.key(&tenant, name).as_bytes());
            hasher.update(file);
        }
        // A copy gets no paused rules.
        let catalogue = self.catalogue();
        for tenant in tenants {
            for (lane, _) in catalogue.pauses(tenant).of(tenant) {
                hasher.update(Kind::Pause.key(tenant, lane.name()).as_bytes());
            }
        }
        let version = hasher.digest();
        if version == known_version {
            return None;
        }
        let mut files = BTreeMap::new();
        for tenant in tenants {
            for key in [SLO_FILE, THRESHOLDS_FILE].map(|name| Kind::File.key(tenant, name)) {
                files.extend(stored.get(&key).map(|file| (key.to_string(), file.clone())));
            }
            if catalogue.pauses(tenant).slos.is_some() {
                let file = pack(&StoredFile { text: NO_OBJECTIVES.into(), is_configured: false });
                files.insert(Kind::File.key(tenant, SLO_FILE).to_string(), file);
            }
            for (name, groups) in groups_for_edges(&self.rules_of(tenant)) {
                let text = json!({ "groups": groups }).to_string();
                let file = pack(&StoredFile { text, is_configured: false });
                files.insert(Kind::File.key(tenant, name).to_string(), file);
            }
        }
        Some(CopyRules { version, files })
    }

    /// The tenants that have rule files or objectives.
    pub fn tenants_with_files(&self) -> BTreeSet<Tenant> {
        Kind::File.all(&self.cluster.metadata().rule_files).map(|(tenant, ..)| tenant).collect()
    }

    /// In an edge's local copy, replaces all rule files by those that it has got from its cluster.
    /// Rules that have crashed the copy are tried again when any file changes.
    pub async fn replace_with(&self, rules: &CopyRules) -> Result<(), RulesError> {
        let stored = self.cluster.metadata().rule_files.clone();
        let mut files: DocumentChanges = stored.keys().map(|key| (key.clone(), None)).collect();
        files.extend(rules.files.iter().map(|(key, file)| (key[..].into(), Some(file.clone()))));
        files.retain(|key, file| stored.get(key) != file.as_ref());
        let pauses = Kind::Pause.all(&stored).count();
        if files.len() == pauses {
            return Ok(());
        }
        Ok(self
            .cluster
            .change_without_record(MetadataCommand::PutRuleFiles { files, expected: [].into() })
            .await?)
    }

    /// Whether the rules of some tenants have still to be evaluated again for an outage of an edge.
    pub fn is_unhealed(&self, edge: EdgeId, tenants: &BTreeSet<Tenant>) -> bool {
        tenants.iter().any(|tenant| self.unhealed_outages(tenant).contains_key(&edge))
    }
}

/// Returns the rule groups that edges evaluate in their local copies, as JSON by file name: those
/// with `on_edges`, and the recording rules of the rule groups whose results they read.
fn groups_for_edges(rules: &TenantRules) -> BTreeMap<&str, Vec<Value>> {
    let mut inputs = BTreeSet::new();
    let mut files = BTreeMap::<_, Vec<_>>::new();
    for scheduled in rules.in_order_of_inputs().into_iter().rev() {
        if scheduled.file != SLO_FILE
            && (scheduled.group.on_edges || inputs.contains(&scheduled.key))
        {
            inputs.extend(&scheduled.inputs);
            let group = &scheduled.group;
            let own = group.rules.iter().filter(|rule| group.on_edges || rule.alerting.is_none());
            files.entry(&*scheduled.file).or_default().insert(0, group.to_json(own));
        }
    }
    files
}
