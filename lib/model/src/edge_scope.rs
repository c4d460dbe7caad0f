//! The **scope** of an edge: the data that the cores accept from it (decision 0113).

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use crate::codec::Reader;
use crate::labels::{Labels, METRIC_NAME};
use crate::metadata::Metadata;
use crate::spans::field::Field;
use crate::spans::group::Group;
use crate::tenant::Tenant;

const MAX_TENANTS: usize = 1000;
const MAX_LABELS: usize = 16;
const MAX_LABEL_BYTES: usize = 255;
/// The lowest `max_rate` of a scope, in bytes per second. With less, the watermarks of an idle edge
/// would be delayed.
const MIN_RATE: u64 = 256 << 10;
/// The metrics that only cores have. The cluster's own alerts trust them for all nodes.
const CORE_METRICS: [&str; 13] = [
    "tributary_api_",
    "tributary_backup_",
    "tributary_cluster_",
    "tributary_core_",
    "tributary_incident",
    "tributary_notifications_",
    "tributary_raft_",
    "tributary_remote_write_out_",
    "tributary_rule",
    "tributary_store_log_",
    "tributary_tenant_cardinality_",
    "tributary_tenant_templates",
    "tributary_upgrade_",
];

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EdgeScope {
    /// The tenants for which the edge may send data. `None` stands for all tenants.
    pub tenants: Option<BTreeSet<Tenant>>,
    /// The external labels that all data of the edge must have.
    pub labels: BTreeMap<String, String>,
    /// The bytes of batches that a core accepts from the edge in a second, after decompression.
    pub max_rate: u64,
}

/// Decides which rows of a batch are in the scope of one edge.
#[derive(Clone, Copy)]
pub struct RowCheck<'a> {
    pub scope: &'a EdgeScope,
    /// The edge's name, without its role.
    pub edge: &'a str,
    /// True if all cores listen on loopback addresses. Nodes then write their own metrics to the
    /// tenant `default`.
    pub is_on_loopback: bool,
}

impl Default for EdgeScope {
    fn default() -> Self {
        EdgeScope { tenants: None, labels: BTreeMap::new(), max_rate: 16 << 20 }
    }
}

impl EdgeScope {
    pub const REGION: &str = "region";

    /// Whether the scope includes a tenant. The tenant `system` is in no scope: an edge may only
    /// write its own metrics there.
    pub fn has_tenant(&self, tenant: &str) -> bool {
        let is_system = Tenant::system().as_str() == tenant;
        !is_system && self.tenants.as_ref().is_none_or(|tenants| tenants.contains(tenant))
    }

    /// Validates a scope that an operator has given. The error says what is wrong with it.
    pub fn check(&self) -> Result<(), String> {
        let tenants = || self.tenants.iter().flatten();
        if tenants().any(Tenant::is_system) {
            return Err("the tenant system cannot be in a scope: each edge writes its own metrics there, and no others".into());
        }
        if tenants().count() > MAX_TENANTS || self.labels.len() > MAX_LABELS {
            return Err(format!(
                "a scope has at most {MAX_TENANTS} tenants and {MAX_LABELS} labels"
            ));
        }
        if self.max_rate < MIN_RATE {
            return Err(format!("the rate of a scope is at least {}KiB a second", MIN_RATE >> 10));
        }
        for (name, value) in &self.labels {
            let fits = |text: &str| (1..=MAX_LABEL_BYTES).contains(&text.len());
            if !is_external_label(name) || !fits(name) || !fits(value) {
                return Err(format!(
                    "{name:?}={value:?} is no external label: a name has letters, digits and _, begins neither with a digit nor with __, and is not le; names and values have 1 to {MAX_LABEL_BYTES} bytes"
                ));
            }
        }
        Ok(())
    }
}

impl RowCheck<'_> {
    /// Whether the tenant's rows are in the scope whatever their labels are.
    pub fn allows_all_of(&self, tenant: &Tenant) -> bool {
        self.scope.labels.is_empty() && self.scope.has_tenant(tenant.as_str())
    }

    /// Whether the edge may write an encoded group.
    pub fn allows_group(&self, tenant: &Tenant, encoded: &[u8]) -> bool {
        let mut fixed = FixedLabels::new(self.scope);
        let read = Group::read_fields(encoded, |field, value| match field {
            // Such a name would be changed into a valid one, which may be that of a fixed label.
            Field::External(name) if !is_external_label(name) => fixed.differs = true,
            Field::External(name) | Field::Label(name) => fixed.add(name, value),
            _ => {}
        });
        read.is_ok() && fixed.are_complete() && self.scope.has_tenant(tenant.as_str())
    }

    /// Whether the edge may write the series with these encoded labels.
    pub fn allows_series(&self, tenant: &Tenant, encoded: &[u8]) -> bool {
        let mut fixed = FixedLabels::new(self.scope);
        let read = Labels::read(&mut Reader::new(encoded), |name, value| fixed.add(name, value));
        if read.is_ok() && fixed.are_complete() && self.scope.has_tenant(tenant.as_str()) {
            return true;
        }
        let Ok(labels) = Labels::decode(&mut Reader::new(encoded)) else { return false };
        // Metadata has no external labels.
        let is_metadata =
            Metadata::from_labels(&labels).is_some_and(|metadata| metadata.labels() == labels);
        // An own metric about another tenant would raise the operator's alerts for that one.
        let is_about_scope = !tenant.is_system()
            || labels.get("tenant").is_none_or(|about| {
                self.scope.has_tenant(about)
                    || Tenant::new(about).is_ok_and(|tenant| tenant.is_built_in())
            });
        (is_metadata && self.scope.has_tenant(tenant.as_str()))
            || (self.is_own(tenant, &labels) && is_about_scope)
    }

    /// Whether a series is one of the edge's own metrics, or their metadata.
    pub fn is_own(&self, tenant: &Tenant, labels: &Labels) -> bool {
        let label = |name| labels.get(name).unwrap_or_default();
        let is_metadata = label(METRIC_NAME) == Metadata::SERIES;
        let metric = label(if is_metadata { Metadata::METRIC } else { METRIC_NAME });
        let is_edge_metric =
            (metric == "up" || metric.starts_with("tributary_") || metric.starts_with("process_"))
                && !CORE_METRICS.iter().any(|prefix| metric.starts_with(prefix));
        if !tenant.is_system() {
            let is_from_node = is_metadata || label("job").starts_with("tributary");
            return self.is_on_loopback && tenant.is_built_in() && is_edge_metric && is_from_node;
        }
        let host = label("instance").rsplit_once(':').map(|(host, _)| host);
        is_edge_metric && (is_metadata || (label("role") == "edge" && host == Some(self.edge)))
    }
}

/// Compares the labels of a row with those of a scope.
struct FixedLabels<'a> {
    wanted: &'a BTreeMap<String, String>,
    /// A bit for each of the scope's labels that was found in the group or series.
    found: u32,
    differs: bool,
}

impl<'a> FixedLabels<'a> {
    fn new(scope: &'a EdgeScope) -> Self {
        FixedLabels { wanted: &scope.labels, found: 0, differs: false }
    }

    fn add(&mut self, name: &str, value: &str) {
        let mut wanted = self.wanted.iter().enumerate();
        if let Some((position, (_, fixed))) = wanted.find(|(_, (fixed, _))| *fixed == name) {
            self.found |= 1 << position;
            self.differs |= fixed != value;
        }
    }

    fn are_complete(&self) -> bool {
        !self.differs && self.found.count_ones() as usize == self.wanted.len()
    }
}

/// Whether an external label may have this name.
pub fn is_external_label(name: &str) -> bool {
    let has_letters = name.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'_');
    let begins_well = name.bytes().next().is_some_and(|byte| !byte.is_ascii_digit());
    has_letters && begins_well && !name.starts_with("__") && name != "le"
}

/// Writes the tenants and the labels, as in `shop, pay; region=eu`.
impl fmt::Display for EdgeScope {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.tenants {
            None => f.write_str("all tenants")?,
            Some(tenants) if tenants.is_empty() => f.write_str("no tenants")?,
            Some(tenants) => {
                f.write_str(&tenants.iter().map(Tenant::as_str).collect::<Vec<_>>().join(", "))?;
            }
        }
        for (name, value) in &self.labels {
            write!(f, "; {name}={value}")?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::codec::Writer;
    use crate::spans::family::Family;

    fn scope() -> EdgeScope {
        EdgeScope {
            tenants: Some([Tenant::new("branch").unwrap()].into()),
            labels: [("site_id".into(), "a".into())].into(),
            ..EdgeScope::default()
        }
    }

    fn labels(text: &str) -> Labels {
        Labels::from_pairs(text.split_whitespace().filter_map(|pair| pair.split_once('=')))
    }

    #[test]
    fn group_needs_a_tenant_and_all_labels_of_the_scope() {
        let check = RowCheck { scope: &scope(), edge: "e", is_on_loopback: true };
        for (tenant, family, dimensions, external, expected) in [
            ("branch", Family::Spans, "", "site_id=a zone=z", true),
            ("branch", Family::Spans, "site_id=b", "site_id=a", true),
            ("branch", Family::Otlp, "site_id=a", "", true),
            ("shop", Family::Spans, "", "site_id=a", false),
            ("system", Family::Spans, "", "site_id=a", false),
            ("branch", Family::Spans, "", "site_id=b", false),
            ("branch", Family::Spans, "site_id=a", "", false),
            ("branch", Family::Spans, "", "site_id=a site~id=b", false),
            ("branch", Family::Otlp, "site_id=b", "site_id=a", false),
        ] {
            let dimensions = labels(dimensions);
            let external = labels(external);
            let group = Group { family, dimensions, external, ..Group::default() };
            let mut w = Writer::new();
            group.encode(&mut w);
            let is_allowed = check.allows_group(&Tenant::new(tenant).unwrap(), &w.into_bytes());
            assert_eq!(is_allowed, expected, "{tenant} {group:?}");
        }
    }

    #[test]
    fn edge_writes_only_its_own_metrics_outside_its_tenants() {
        let check = RowCheck { scope: &scope(), edge: "e", is_on_loopback: false };
        for (tenant, series, expected) in [
            ("branch", "__name__=up site_id=a", true),
            ("branch", "__name__=__metadata__ metric=up type=gauge", true),
            ("system", "__name__=up instance=e:8888 role=edge", true),
            ("system", "__name__=__metadata__ metric=up type=gauge", true),
            ("branch", "__name__=up", false),
            ("branch", "__name__=__metadata__ metric=up site_id=b", false),
            ("shop", "__name__=__metadata__ metric=up type=gauge", false),
            ("default", "__name__=up job=tributary", false),
            ("system", "__name__=up instance=other:8888 role=edge", false),
            ("system", "__name__=up instance=e:8888 role=core", false),
            ("system", "__name__=up instance=e:8888 role=edge tenant=shop", false),
            ("system", "__name__=ALERTS instance=e:8888 role=edge", false),
            ("system", "__name__=tributary_cluster_edge_lag_seconds instance=e:1 role=edge", false),
        ] {
            let mut w = Writer::new();
            labels(series).encode(&mut w);
            let is_allowed = check.allows_series(&Tenant::new(tenant).unwrap(), &w.into_bytes());
            assert_eq!(is_allowed, expected, "{tenant} {series}");
        }
    }
}
