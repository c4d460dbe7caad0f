//! What the cores have decided about a tenant's label sets and span names. It is in the tenant
//! registry, but apart from the tenant's file, so applying that neither conflicts nor undoes it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use tributary_span_names::ServiceTemplates;

/// The limits that edges enforce on a tenant's new label sets. The cores derive them from their
/// last count of today's label sets.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Restrictions {
    /// True if the tenant has reached its limit of label sets, so that no service gets new ones.
    pub is_full: bool,
    /// The restricted [labels](tributary_model::LimitedLabel) of each service. The edges accept a
    /// new value of such a label only if it is frequent.
    pub labels: BTreeMap<String, Vec<String>>,
    /// The services for which the edges send samples of span names.
    pub sampled_services: BTreeSet<String>,
    /// True while the edges report that many spans state a sampling probability below the tenant's
    /// `min_probability`. Its queries then warn.
    pub has_ignored_weights: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TenantTemplates {
    pub by_service: BTreeMap<String, Arc<ServiceTemplates>>,
}

/// The field `metrics.templates` of a tenant's file. Pinned templates apply in all modes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "lowercase")]
pub enum TemplateMode {
    #[default]
    Apply,
    /// Templates are learned and listed, but do not apply.
    Propose,
    /// Nothing is learned, and the edges send no samples.
    Disabled,
}

impl TenantTemplates {
    pub fn bytes(&self) -> usize {
        self.by_service.iter().map(|(service, templates)| service.len() + templates.bytes()).sum()
    }
}

impl TemplateMode {
    pub(crate) const ALL: [Self; 3] = [Self::Apply, Self::Propose, Self::Disabled];
}
